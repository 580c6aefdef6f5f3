package command

import (
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// Limits for probing the PIDs that follow a command's. They cannot all be used up in so short a time.
const (
	maxProbedPIDs = 2000
	maxProbedAge  = time.Second
)

// mayHaveMembers reports whether a session whose leader was reaped needs a search of /proc. For a
// short command, it is much cheaper to probe the few processes that were created since.
func mayHaveMembers(session int, age time.Duration) bool {
	if age > maxProbedAge || unix.Kill(-session, 0) == nil {
		return true
	}

	// Repeat until there are no new processes, since a member may fork and exit meanwhile.
	for pid := session; ; {
		last := procfs.LastPID()
		if last == pid {
			return false
		}
		if last < pid || last > session+maxProbedPIDs {
			return true
		}

		for pid < last {
			pid++
			if inSession(pid, session) {
				return true
			}
		}
	}
}

// listMembers returns a session's processes by ID. It omits zombies, which remain forever in a
// container without an init process.
func listMembers(session int) map[int]member {
	members := map[int]member{}
	for _, pid := range procfs.PIDs() {
		if !inSession(pid, session) {
			continue
		}

		proc := procfs.Process(pid)
		stat, err := proc.Stat()
		if err != nil || stat.Exited() {
			continue
		}

		inputPipe := proc.FDTarget(0)
		if !strings.HasPrefix(inputPipe, "pipe:") {
			inputPipe = ""
		}

		status, _ := proc.Status()
		members[pid] = member{
			name:       stat.Name,
			runnable:   stat.State == "R" || stat.State == "D",
			cpuTime:    stat.CPUTime,
			written:    proc.BytesWritten(),
			peakMemory: status.Bytes("VmHWM"),
			inputPipe:  inputPipe,
			stdout:     proc.FDTarget(1),
			stderr:     proc.FDTarget(2),
		}
	}
	return members
}
