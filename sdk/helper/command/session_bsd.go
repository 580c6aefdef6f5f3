//go:build unix && !linux

package command

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const psTimeout = 10 * time.Second

// mayHaveMembers checks only the command's own group, because listMembers starts a process.
func mayHaveMembers(session int, _ time.Duration) bool { return unix.Kill(-session, 0) == nil }

// listMembers returns a session's processes by ID, without zombies.
func listMembers(session int) map[int]member {
	ctx, cancel := context.WithTimeout(context.Background(), psTimeout)
	defer cancel()

	table, err := exec.CommandContext(ctx, "/bin/ps", "-A", "-o", "pid,state,ppid,comm").Output()
	if err != nil && mayHaveMembers(session, 0) {
		return map[int]member{session: {name: fmt.Sprint("process group ", session)}}
	}

	members := map[int]member{}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[1][0] == 'Z' {
			continue
		}

		pid, err := strconv.Atoi(fields[0])
		if err != nil || !inSession(pid, session) {
			continue
		}

		parent, _ := strconv.Atoi(fields[2])
		members[pid] = member{name: filepath.Base(strings.Join(fields[3:], " ")), parent: parent}
	}
	return members
}

// openPipes finds none without /proc, so all processes get only the grace period.
func openPipes(int) map[string]bool { return nil }
