package childexit

import (
	"errors"

	"golang.org/x/sys/unix"
)

// WaitWithoutReaping blocks until the process exits. It does not reap the process, so the
// PID, which is also the process group ID, cannot be reused.
func WaitWithoutReaping(pid int) {
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}
