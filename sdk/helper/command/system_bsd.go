//go:build unix && !linux

package command

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

var openPidfd = func(int) (int, error) { return -1, errors.ErrUnsupported }

func rawPoll(unix.PollFd) {}

func newPipe(ends []int) error {
	syscall.ForkLock.RLock() // another command must not inherit the pipe
	defer syscall.ForkLock.RUnlock()

	err := syscall.Pipe(ends)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	return err
}

func anonymousFile() (*os.File, error) { return unlinkedFile() }
