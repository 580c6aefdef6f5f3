//go:build unix

package lifeline

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// New creates a lifeline. The parent keeps one end and passes the other to the child
// process. Both ends are close-on-exec, so other children do not inherit them.
func New() (parent, child *os.File, err error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("lifeline: %w", err)
	}

	unix.CloseOnExec(fds[0])
	unix.CloseOnExec(fds[1])
	return os.NewFile(uintptr(fds[0]), "lifeline"), os.NewFile(uintptr(fds[1]), "lifeline"), nil
}

// open makes fd non-blocking, so that Close interrupts a Read, and marks it close-on-exec.
func open(fd int) (*os.File, error) {
	var st syscall.Stat_t
	if err := syscall.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("lifeline: file descriptor %d: %w", fd, err)
	}

	syscall.CloseOnExec(fd)
	if err := syscall.SetNonblock(fd, true); err != nil {
		return nil, fmt.Errorf("lifeline: file descriptor %d: %w", fd, err)
	}
	return os.NewFile(uintptr(fd), "lifeline"), nil
}
