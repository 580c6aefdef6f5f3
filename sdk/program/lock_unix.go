//go:build unix

package program

import (
	"os"

	"golang.org/x/sys/unix"
)

// lockShared tries to take a shared lock on f, without blocking. The lock is held until f
// and all duplicates of its descriptor are closed.
func lockShared(f *os.File) bool { return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil }

// lockExclusive is like lockShared but takes an exclusive lock.
func lockExclusive(f *os.File) bool {
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
}
