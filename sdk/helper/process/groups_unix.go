//go:build unix

package process

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// trustsGroup reports whether every member of a group is trusted. Many systems give each
// user a private group and make new files writable by it.
func (t trust) trustsGroup(gid int) bool {
	if runtime.GOOS == "darwin" { // macOS does not list users in /etc/passwd
		return hasOnlyMembers(gid, os.Getuid(), t.users, "", "")
	}
	passwd, _ := os.ReadFile("/etc/passwd") // if the files are missing, only IDs are compared
	group, _ := os.ReadFile("/etc/group")
	return hasOnlyMembers(gid, os.Getuid(), t.users, string(passwd), string(group))
}

// hasOnlyMembers reports whether every member of group gid is in users. passwd and group
// are the contents of /etc/passwd and /etc/group. If the current user or the group is not
// listed there, either membership comes from a directory service or the process runs in a
// container without user names. In that case, the group is trusted only if gid equals one
// of the trusted UIDs.
func hasOnlyMembers(gid, uid int, users []int, passwd, group string) bool {
	if gid == 0 { // root's group, even if it includes system accounts
		return true
	}

	var names []string
	userListed := false
	groupListed := false

	for line := range strings.Lines(passwd) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) < 4 {
			continue
		}

		id, err := strconv.Atoi(fields[2])
		trusted := err == nil && slices.Contains(users, id)
		if !trusted && fields[3] == strconv.Itoa(gid) {
			return false
		}
		if trusted {
			names = append(names, fields[0])
		}
		userListed = userListed || (err == nil && id == uid)
	}

	for line := range strings.Lines(group) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) < 4 || fields[2] != strconv.Itoa(gid) {
			continue
		}

		groupListed = true
		for member := range strings.SplitSeq(fields[3], ",") {
			if member != "" && !slices.Contains(names, member) {
				return false
			}
		}
	}

	return slices.Contains(users, gid) || (userListed && groupListed)
}
