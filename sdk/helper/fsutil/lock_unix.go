//go:build unix

package fsutil

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Flock is the system call behind all locks. Tests replace it to imitate network file systems.
//
// Released versions and the Python packages use flock too, and on a local disk it does not
// conflict with fcntl locks. Those are no fallback either: where flock is missing, they may
// cover only one host, so that files in use on other hosts would look abandoned.
var Flock = unix.Flock

// TryLockFD is like [TryLock] for a file descriptor.
func TryLockFD(fd int, mode LockMode) error {
	how := unix.LOCK_SH
	if mode == Exclusive {
		how = unix.LOCK_EX
	}

	for {
		err := Flock(fd, how|unix.LOCK_NB)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EWOULDBLOCK), errors.Is(err, unix.EACCES): // SMB reports conflicts as EACCES
			return ErrLocked
		default:
			// The code varies: ENOSYS on Lustre, 524 on Cray DVS, ENOLCK on NFS without a lock daemon.
			return fmt.Errorf("%w: %w", ErrLockUnsupported, err)
		}
	}
}

// UnlockFD is like [Unlock] for a file descriptor.
func UnlockFD(fd int) {
	_ = Flock(fd, unix.LOCK_UN) // cannot fail for a lock that is held
}
