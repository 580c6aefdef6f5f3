package command

import (
	"fmt"
	"sync"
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

		status, _ := proc.Status()
		members[pid] = member{name: stat.Name, parent: stat.Parent, peakMemory: status.Bytes("VmHWM")}
	}
	return members
}

// workerPipes are not the command's, although it inherits those that the worker itself inherited.
var workerPipes = sync.OnceValue(func() map[string]bool { return listPipes(procfs.Self, nil) })

// openPipes returns the pipes and FIFOs that a process has open, and for each whether it can write to it.
func openPipes(pid int) map[string]bool { return listPipes(procfs.Process(pid), workerPipes()) }

func listPipes(proc procfs.Proc, except map[string]bool) map[string]bool {
	pipes := map[string]bool{}
	fds, _ := proc.FDs()
	for _, fd := range fds {
		var file, link unix.Stat_t // the link's permissions are the descriptor's access mode
		if unix.Stat(proc.FDPath(fd), &file) != nil || file.Mode&unix.S_IFMT != unix.S_IFIFO || unix.Lstat(proc.FDPath(fd), &link) != nil {
			continue
		}

		id := fmt.Sprint(file.Dev, file.Ino)
		if _, excluded := except[id]; !excluded {
			pipes[id] = pipes[id] || link.Mode&unix.S_IWUSR != 0
		}
	}
	return pipes
}
