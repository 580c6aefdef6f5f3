package command

import (
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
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

// hasLiveMember reports whether a group that can be signalled has more than zombies, which
// remain forever in a container without an init process. It searches /proc, but is called
// only for commands that were cancelled or left processes behind.
func hasLiveMember(group int) bool {
	for _, pid := range procfs.PIDs() {
		if id, err := unix.Getpgid(pid); err != nil || id != group || unix.Kill(pid, 0) != nil {
			continue
		}

		stat, err := procfs.Process(pid).Stat()
		if err == nil && !stat.Exited() {
			return true
		}
	}
	return false
}
