package process

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// LeaveFirstProcess should be called first thing by programs that may run as PID 1 in a
// container. Linux reparents orphaned processes to PID 1, and each one that is not reaped
// permanently counts against the container's process limit.
//
// As PID 1, LeaveFirstProcess re-executes the program as a child and never returns. It
// acts as init: it reaps orphans, forwards signals to the child, and exits with the
// child's exit code. In any other process, such as one started by a real init, it returns
// immediately.
//
// Reaping in the program itself would steal the exit status of children that the program
// or its dependencies are waiting for.
//
// LeaveFirstProcess also returns if the program already holds sockets or file locks,
// since a second process could not acquire them.
func LeaveFirstProcess() {
	if os.Getpid() != 1 {
		return
	}

	files, unique := inheritedFiles()
	if unique {
		return
	}

	signals := catchAllSignals()
	child, err := reexec(files)
	if err != nil {
		signal.Reset()
		_, _ = fmt.Fprintf(os.Stderr, "gdask: failed to re-execute PID 1, "+
			"so orphaned processes will remain as zombies: %v; "+
			"run the container with an init process, such as docker run --init\n", withLimit(err))
		return
	}

	for _, fd := range files[3:] { // so that peers see EOF when the child closes them
		if fd != noFile {
			_ = unix.Close(int(fd))
		}
	}

	go func() {
		for s := range signals {
			_ = unix.Kill(child, s.(syscall.Signal)) // the child may have exited
		}
	}()

	debug.FreeOSMemory()
	os.Exit(reapUntilExit(child)) //nolint:forbidigo // the real program runs in the child
}

// noFile marks a descriptor that the new process does not inherit.
const noFile = ^uintptr(0)

// inheritedFiles returns the descriptors that PID 1 inherited, indexed by number. unique
// reports whether the program has since opened something that only one process can hold.
func inheritedFiles() (files []uintptr, unique bool) {
	files = []uintptr{0, 1, 2}
	fds, err := procfs.Self.FDs()
	if err != nil {
		return files, false
	}

	for _, fd := range fds {
		if fd <= 2 {
			continue
		}

		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		switch {
		case err != nil: // the descriptor used to read the directory
		case flags&unix.FD_CLOEXEC != 0: // opened by Go, which always sets this flag
			unique = unique || isUnique(fd)
		default:
			for len(files) <= fd {
				files = append(files, noFile)
			}
			files[fd] = uintptr(fd)
		}
	}

	return files, unique
}

// isUnique reports whether a descriptor is a socket or a locked file.
func isUnique(fd int) bool {
	return strings.HasPrefix(procfs.Self.FDTarget(fd), "socket:") || procfs.Self.FDHasLock(fd)
}

// catchAllSignals returns a channel of the signals to forward to the child. Signals that
// were ignored at startup stay ignored.
func catchAllSignals() <-chan os.Signal {
	// These are runtime signals, faults, and job control, which reaches the child directly.
	notForwarded := []syscall.Signal{
		unix.SIGCHLD, unix.SIGURG, unix.SIGPIPE, unix.SIGPROF, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU,
		unix.SIGSEGV, unix.SIGBUS, unix.SIGFPE, unix.SIGILL, unix.SIGTRAP, unix.SIGSYS,
	}

	const last = 64
	signals := make(chan os.Signal, last)
	for s := syscall.Signal(1); s <= last; s++ {
		if !slices.Contains(notForwarded, s) && !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	return signals
}

// reexec re-executes this program as a child with the same descriptors. The child
// stays in this process group, so that the terminal treats both alike.
func reexec(files []uintptr) (pid int, err error) {
	exe, err := ownExecutable()
	if err != nil {
		return 0, err
	}
	return syscall.ForkExec(exe.path, os.Args, &syscall.ProcAttr{Env: os.Environ(), Files: files})
}

// reapUntilExit reaps processes until child exits, and returns its exit code as a shell
// would report it.
func reapUntilExit(child int) int {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, unix.EINTR) || (err == nil && pid != child):
		case err != nil:
			return 1
		case status.Signaled():
			return 128 + int(status.Signal())
		default:
			return status.ExitStatus()
		}
	}
}
