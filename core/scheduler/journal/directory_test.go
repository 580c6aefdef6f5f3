//go:build unix

package journal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// logLines passes log lines to a test.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func newOptions(t *testing.T) (Options, logLines) {
	t.Helper()
	lines := make(logLines, 100)
	return Options{
		Directory: filepath.Join(t.TempDir(), "schedulers", "a.journal"),
		Log:       hclog.New(&hclog.LoggerOptions{Output: lines}),
	}, lines
}

// session opens a journal that must have n steps, adds one, and closes it.
func session(t *testing.T, o Options, n int) {
	t.Helper()

	j, r, err := Open(t.Context(), o)
	must(t, err)
	if steps(t, r) != n || r.Found != (n > 0) || r.Clean != r.Found || r.Last.IsZero() == r.Found {
		t.Errorf("want %d steps, got %+v", n, r)
	}

	j.Begin()
	j.Append(step(n))
	must(t, j.Close(t.Context()))
}

// onFakeClock runs a test whose real I/O takes no time, so a busy machine cannot look like a disk that hangs.
func onFakeClock(t *testing.T, test func(t *testing.T, o Options, log logLines)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		o, log := newOptions(t)
		test(t, o, log)
	})
}

func TestDirectory_WaitsForLock(t *testing.T) {
	onFakeClock(t, func(t *testing.T, o Options, log logLines) {
		first, _, err := Open(t.Context(), o)
		must(t, err)
		epoch := first.Begin()
		save(first, step(0)...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		holder := fmt.Sprintf("process %d", os.Getpid())
		if _, _, err := Open(ctx, o); err == nil || !strings.Contains(err.Error(), holder) ||
			!strings.Contains(<-log, holder) || !IsLocked(o.Directory) {
			t.Fatal(err)
		}

		closed := make(chan error, 1)
		go func() {
			<-log
			first.Append(step(1))
			closed <- first.Close(t.Context())
		}()

		second, r, err := Open(t.Context(), o)
		must(t, errors.Join(err, <-closed))
		if next := second.Begin(); steps(t, r) != 2 || epoch.Number != 1 || next.Number != 2 || next.Cluster != epoch.Cluster {
			t.Errorf("%+v after %+v, %+v", next, epoch, r)
		}

		go func() {
			<-log
			closed <- second.Remove(t.Context())
		}()

		third, r, err := Open(t.Context(), o)
		must(t, errors.Join(err, <-closed))
		if next := third.Begin(); r.Found || next.Number != 1 || next.Cluster == epoch.Cluster {
			t.Errorf("%+v after %+v, %+v", next, epoch, r)
		}

		must(t, third.Close(t.Context()))
		if left, err := os.ReadDir(filepath.Dir(o.Directory)); len(left) > 0 || err != nil || IsLocked(o.Directory) {
			t.Errorf("an unused journal left %v, %v", left, err)
		}
	})
}

func TestDirectory_RevokesGroupAccess(t *testing.T) {
	onFakeClock(t, func(t *testing.T, o Options, log logLines) {
		session(t, o, 0)
		each := func(fn func(path string, mode fs.FileMode)) {
			must(t, filepath.Walk(filepath.Dir(o.Directory), func(path string, info fs.FileInfo, err error) error {
				fn(path, info.Mode())
				return err
			}))
		}
		each(func(path string, mode fs.FileMode) { must(t, os.Chmod(path, mode|mode.Perm()>>3|fs.ModeSetgid)) })
		session(t, o, 1)

		each(func(path string, mode fs.FileMode) {
			if mode.Perm()&0o077 != 0 {
				t.Errorf("%s: %s", path, mode)
			}
		})
		if line := <-log; !strings.Contains(line, "removed the access") {
			t.Error(line)
		}
	})
}

func TestDirectory_RejectsWritableByOthers(t *testing.T) {
	onFakeClock(t, func(t *testing.T, o Options, _ logLines) {
		session(t, o, 0)
		logs, _ := filepath.Glob(filepath.Join(o.Directory, "*."+closedLog))

		refused := func(path, reason string) {
			if _, _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), path+" "+reason) {
				t.Fatalf("want %s %s, got %v", path, reason, err)
			}
		}

		for _, path := range []string{logs[0], o.Directory, filepath.Dir(o.Directory)} {
			must(t, os.Chmod(path, 0o702))
			refused(path, "is writable by all users (mode 0702)")
			must(t, errors.Join(os.Chmod(path, 0o700), os.Rename(path, path+"x"), os.Symlink(path+"x", path)))
			refused(path, "is a symbolic link")
			must(t, errors.Join(os.Remove(path), os.Rename(path+"x", path)))

			if os.Getuid() == 0 && os.Chown(path, 12345, -1) == nil {
				refused(path, "is owned by another user")
				must(t, os.Chown(path, 0, -1))
			}
		}

		session(t, o, 1)
	})
}

func TestDirectory_RewritesDeletedJournal(t *testing.T) {
	onFakeClock(t, func(t *testing.T, o Options, _ logLines) {
		session(t, o, 0)
		j, _, err := Open(t.Context(), o)
		must(t, err)
		j.Begin()
		save(j, step(1)...)
		must(t, os.RemoveAll(filepath.Dir(o.Directory)))

		pass(2 * maintenanceInterval)
		if !IsLocked(o.Directory) || j.Status().Problem != "" {
			t.Errorf("%+v", j.Status())
		}

		must(t, j.Close(t.Context()))
		session(t, o, 2)
	})
}

func TestDirectory_RetriesCreation(t *testing.T) {
	onFakeClock(t, func(t *testing.T, o Options, log logLines) {
		obstacle := filepath.Join(t.TempDir(), "file")
		must(t, os.WriteFile(obstacle, nil, 0o600))
		o.Directory = filepath.Join(obstacle, "schedulers", "a.journal")

		j, _, err := Open(t.Context(), o)
		must(t, err)
		j.Begin()
		save(j, step(0)...)

		pass(time.Minute)
		if len(log) != 1 || !strings.Contains(j.Status().Problem, "not a directory") {
			t.Errorf("%d log lines, %+v", len(log), j.Status())
		}

		must(t, errors.Join(os.Remove(obstacle), j.Close(t.Context())))
		session(t, o, 1)
	})
}
