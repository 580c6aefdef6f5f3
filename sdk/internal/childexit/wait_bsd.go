//go:build darwin || freebsd || netbsd || openbsd || dragonfly

package childexit

import (
	"errors"

	"golang.org/x/sys/unix"
)

// WaitWithoutReaping blocks until the process exits. It does not reap the process, so the
// PID, which is also the process group ID, cannot be reused.
func WaitWithoutReaping(pid int) {
	kq, err := unix.Kqueue()
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(kq) }()

	var ev [1]unix.Kevent_t
	unix.SetKevent(&ev[0], pid, unix.EVFILT_PROC, unix.EV_ADD|unix.EV_ONESHOT)
	ev[0].Fflags = unix.NOTE_EXIT

	for {
		_, err := unix.Kevent(kq, ev[:], ev[:], nil)
		if !errors.Is(err, unix.EINTR) {
			return // exited, possibly before this call
		}
	}
}
