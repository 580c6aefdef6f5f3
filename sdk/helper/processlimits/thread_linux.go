package processlimits

import (
	"errors"
	"runtime"
	"syscall"

	"github.com/gdask/gdask/sdk/internal/childexit"
)

// forkFromThread forks from a thread with its own umask and niceness, which is much cheaper than a shell.
// It returns errors.ErrUnsupported for other limits, and in containers that forbid unshare.
func (l Limits) forkFromThread(path string, args []string, attributes *syscall.ProcAttr) (pid int, err error) {
	for name := range l {
		if name != Umask && name != Nice {
			return 0, errors.ErrUnsupported
		}
	}

	forked := make(chan struct{})
	go func() { // lasts as long as the child, which would otherwise get its parent-death signal
		runtime.LockOSThread() // discards the thread afterward

		switch {
		case syscall.Gettid() == syscall.Getpid(): // the main thread cannot be discarded, so occupy it and try another
			pid, err = l.forkFromThread(path, args, attributes)
			runtime.UnlockOSThread()
		case l.applyToThread() != nil:
			err = errors.ErrUnsupported
		default:
			pid, err = syscall.ForkExec(path, args, attributes)
			if err == nil {
				defer childexit.WaitWithoutReaping(pid)
			}
		}
		close(forked)
	}()

	<-forked
	return pid, err
}

func (l Limits) applyToThread() error {
	if umask, ok := l[Umask]; ok {
		if err := syscall.Unshare(syscall.CLONE_FS); err != nil {
			return err
		}
		syscall.Umask(int(umask))
	}

	if nice, ok := l[Nice]; ok {
		return syscall.Setpriority(syscall.PRIO_PROCESS, 0, int(nice))
	}
	return nil
}
