package plugins

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// lockOnHost takes the named lock until unlock is called or the process exits, or returns
// errLocked. The lock is an abstract socket address that accepts no connections. Unlike a
// file, it is shared by logins and batch jobs that have different temporary directories,
// is safe from cleaners of old files, and leaves nothing behind.
func lockOnHost(name string) (unlock func(), err error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}

	unlock = func() { _ = unix.Close(fd) }
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: "@gdask/" + name}); err != nil {
		unlock()
		if errors.Is(err, unix.EADDRINUSE) {
			return nil, errLocked
		}
		return nil, os.NewSyscallError("bind", err)
	}
	return unlock, nil
}
