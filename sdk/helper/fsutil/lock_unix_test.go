//go:build unix

package fsutil

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func openPath(t *testing.T, path string) *os.File {
	t.Helper()

	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// Released versions call flock directly.
func TestTryLock_ConflictsWithFlock(t *testing.T) {
	path := t.TempDir()
	ours := openPath(t, path)
	theirs := int(openPath(t, path).Fd())

	if err := unix.Flock(theirs, unix.LOCK_SH|unix.LOCK_NB); err != nil {
		t.Fatal(err)
	}
	if err := TryLock(ours, Exclusive); !errors.Is(err, ErrLocked) {
		t.Errorf("our exclusive lock: %v", err)
	}

	if err := TryLock(ours, Shared); err != nil {
		t.Errorf("our shared lock: %v", err)
	}
	if err := unix.Flock(theirs, unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
		t.Errorf("their exclusive lock: %v", err)
	}

	Unlock(ours)
	if err := unix.Flock(theirs, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		t.Errorf("their exclusive lock after Unlock: %v", err)
	}
}

func TestTryLock_ClassifiesErrors(t *testing.T) {
	t.Cleanup(func() { Flock = unix.Flock })

	for code, want := range map[unix.Errno]error{
		unix.EWOULDBLOCK: ErrLocked,
		unix.EACCES:      ErrLocked,
		unix.ENOSYS:      ErrLockUnsupported,
		unix.ENOLCK:      ErrLockUnsupported,
		524:              ErrLockUnsupported,
	} {
		results := make(chan error, 2)
		results <- unix.EINTR
		results <- code
		Flock = func(int, int) error { return <-results }

		if err := TryLockFD(-1, Shared); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", code, err, want)
		}
	}
}
