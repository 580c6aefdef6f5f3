package command

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// processAttributes covers the moment before the guard knows about the command.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL} }

// openPidfd fails before Linux 5.3.
var openPidfd = func(pid int) (int, error) { return unix.PidfdOpen(pid, 0) }

// awaitBriefly waits up to 2 ms for a file without telling the Go runtime that the thread is
// blocked. Handing the processor to another thread and back keeps the runtime's monitor awake,
// which costs a tenth as much as the shortest commands do.
func awaitBriefly(fd unix.PollFd) {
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
	entries, _ := os.ReadDir("/proc") // use partial results on error
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if id, err := unix.Getpgid(pid); err != nil || id != group || unix.Kill(pid, 0) != nil {
			continue
		}

		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat")
		const state, threads = 0, 17 // fields 3 and 20 in proc(5), counted from the end of the name
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) > threads && (string(fields[state]) != "Z" || string(fields[threads]) != "1") {
			return true
		}
	}

	return false
}
