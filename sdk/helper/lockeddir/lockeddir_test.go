//go:build unix

package lockeddir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

func entries(t *testing.T, dir string) (names []string) {
	t.Helper()

	found, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	for _, e := range found {
		names = append(names, e.Name())
	}
	return names
}

func makeDir(t *testing.T, parent string) *Dir {
	t.Helper()
	d, err := Make(parent, "x-", ".lock")
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestCleanup_OnlyAbandoned(t *testing.T) {
	parent := t.TempDir()
	alive := makeDir(t, parent)
	dead := makeDir(t, parent)
	killedEarly := makeDir(t, parent)

	if err := os.MkdirAll(filepath.Join(dead.Path(), "storage", "1"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(killedEarly.Path()); err != nil { // simulate a crash during Make or Close
		t.Fatal(err)
	}

	for _, d := range []*Dir{dead, killedEarly} {
		if err := d.lock.Close(); err != nil { // simulate process exit
			t.Fatal(err)
		}
	}

	for _, other := range []string{"x-scheduler.lock", "y-abcdef.lock", "x-abcdef.pid"} {
		if err := os.WriteFile(filepath.Join(parent, other), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := RemoveAbandoned(parent, "x-", ".lock"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(alive.Path()); err != nil {
		t.Error(err)
	}

	for range 2 {
		if err := alive.Close(); err != nil {
			t.Error(err)
		}
	}
	if left := entries(t, parent); len(left) != 3 {
		t.Errorf("left %q, want the three files of others", left)
	}
}

func TestCleanup_ConcurrentCreate(t *testing.T) {
	parent := t.TempDir()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 50 {
				if err := RemoveAbandoned(parent, "x-", ".lock"); err != nil {
					t.Error(err)
				}

				d, err := Make(parent, "x-", ".lock")
				if err != nil {
					t.Error(err)
					return
				}
				if _, err := os.Stat(d.Path()); err != nil {
					t.Errorf("the directory of a living process was removed: %v", err)
				}
				if err := d.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}

	wg.Wait()
	if left := entries(t, parent); len(left) > 0 {
		t.Errorf("left %q", left)
	}
}

// Locking a file that was unlinked after it was opened excludes no other process.
func TestLock_RemovedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	for _, replace := range []func() error{
		func() error { return os.Remove(path) },
		func() error { return os.WriteFile(path, nil, 0o600) },
	} {
		if err := replace(); err != nil {
			t.Fatal(err)
		}
		if err := lock(f); !errors.Is(err, fsutil.ErrLocked) {
			t.Errorf("got %v", err)
		}
	}
}

// In a shared directory, another user can plant a symlink as a lock file. It must not be
// followed, because opening some files, such as devices, has side effects.
func TestLock_RejectsSymlink(t *testing.T) {
	parent := t.TempDir()
	target := filepath.Join(t.TempDir(), "target")
	link := filepath.Join(parent, "x-abcdef.lock")
	if err := errors.Join(os.WriteFile(target, nil, 0o600), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	if _, err := lockFile(link, 0); !errors.Is(err, syscall.ELOOP) && !errors.Is(err, syscall.EMLINK) { // FreeBSD returns EMLINK
		t.Errorf("got %v", err)
	}
}

func TestLock_Exclusive(t *testing.T) {
	path := filepath.Join(t.TempDir(), "private", "lock")
	unlock, err := Lock(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}

	done, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Lock(done, path); !errors.Is(err, fsutil.ErrLocked) || !errors.Is(err, context.Canceled) {
		t.Errorf("a second lock: %v", err)
	}

	unlock()
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file of the lock is left: %v", err)
	}
	if unlock, err = Lock(done, path); err != nil {
		t.Fatalf("after unlock: %v", err)
	}
	unlock()
}

// systemd-tmpfiles skips a directory on which it cannot take an exclusive lock.
func TestLock_HeldUntilClose(t *testing.T) {
	d := makeDir(t, t.TempDir())
	cleaner, err := os.Open(d.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer cleaner.Close()

	if err := syscall.Flock(int(cleaner.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("locking a directory in use: got %v, want EWOULDBLOCK", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}

	// This blocks, because a child that another test is starting may briefly share the lock.
	if err := syscall.Flock(int(cleaner.Fd()), syscall.LOCK_EX); err != nil {
		t.Errorf("locking a closed directory: %v", err)
	}
}
