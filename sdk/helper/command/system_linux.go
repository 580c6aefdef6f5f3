package command

import (
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// processAttributes covers the moment before the guard knows about the command.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL} }

// openPidfd fails before Linux 5.3.
var openPidfd = func(pid int) (int, error) { return unix.PidfdOpen(pid, 0) }

// rawPoll waits up to 2 ms for a file without telling the Go runtime that the thread is
// blocked. Handing the processor to another thread and back keeps the runtime's monitor awake,
// which costs a tenth as much as the shortest commands do.
func rawPoll(fd unix.PollFd) {
	timeout := unix.NsecToTimespec(2e6)
	_, _, _ = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fd)), 1,
		uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
}

func newPipe(ends []int) error { return unix.Pipe2(ends, unix.O_CLOEXEC) }

func anonymousFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("gdask-commands", unix.MFD_CLOEXEC)
	if err != nil {
		return unlinkedFile()
	}
	return os.NewFile(uintptr(fd), "gdask-commands"), nil
}
