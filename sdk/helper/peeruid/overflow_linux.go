package peeruid

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

const (
	defaultOverflowUID = 65534
	allUsers           = 1<<32 - 1 // number of valid UIDs; the maximum value is reserved
)

// isOverflowUID reports whether uid may be the overflow UID, which the kernel reports for
// all users that are not mapped in this process's namespace. See user_namespaces(7).
func isOverflowUID(uid int) bool {
	overflow := defaultOverflowUID
	if text, err := os.ReadFile("/proc/sys/kernel/overflowuid"); err == nil {
		if n, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			overflow = n
		}
	}

	if uid != overflow {
		return false
	}

	users, err := os.ReadFile("/proc/self/uid_map")
	if errors.Is(err, fs.ErrNotExist) { // the kernel has no user namespaces
		return false
	}
	return !mapsAllUsers(string(users))
}

// mapsAllUsers reports whether a uid_map maps every user, as in the initial namespace.
// Each line holds the first UID inside the namespace, the first UID outside it, and the
// length of the range.
func mapsAllUsers(users string) bool {
	mapped := 0
	for line := range strings.Lines(users) {
		if fields := strings.Fields(line); len(fields) == 3 {
			n, _ := strconv.Atoi(fields[2])
			mapped += n
		}
	}
	return mapped >= allUsers
}
