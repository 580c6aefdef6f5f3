//go:build unix

package plugins

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

// limit is the timeout for every wait in these tests.
var limit = testprofile.WaitTimeout()

// fixture provides the external class "mycustom", whose executable is this test binary.
type fixture struct {
	*WorkerClasses
	reports  chan worker.ExitReport // unexpected exits
	expected chan worker.ExitReport
	base     string // where WorkerClasses keeps its files
}

// newFixture creates a fixture that is closed and checked for leftovers when the test
// finishes. change may modify its settings.
func newFixture(t *testing.T, change func(s *Settings, class *ClassSettings)) *fixture {
	t.Helper()

	runtime, err := os.MkdirTemp("/tmp", "gh") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(runtime) })

	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	f := &fixture{
		reports:  make(chan worker.ExitReport, 100),
		expected: make(chan worker.ExitReport, 100),
		base:     filepath.Join(runtime, "gdask"),
	}

	s := Settings{
		Builtins: []*worker.Class{worker.New[struct{}](worker.Threadpool, nil)},
		Environ:  append(os.Environ(), "XDG_RUNTIME_DIR="+runtime, "XDG_DATA_HOME="+runtime),
		OnExit: func(e worker.ExitReport) {
			if e.Expected {
				f.expected <- e
			} else {
				f.reports <- e
			}
		},
		Logger: hclog.NewNullLogger(),
	}

	class := ClassSettings{Command: exe, MTLS: "off", Restart: supervise.Policy{FirstDelay: 10 * time.Millisecond}}
	if change != nil {
		change(&s, &class)
	}
	s.Classes = map[string]ClassSettings{"mycustom": class}

	if f.WorkerClasses, err = NewWorkerClasses(s); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.end(t) })
	return f
}

// end closes the fixture and checks that its directory is empty.
func (f *fixture) end(t *testing.T) {
	t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	if err := f.Close(ctx); err != nil {
		t.Errorf("close: %v", err)
	}
	f.checkCleanedUp(t)
}

func (f *fixture) checkCleanedUp(t *testing.T) {
	t.Helper()
	if left, _ := os.ReadDir(f.base); len(left) > 0 {
		t.Errorf("left %v behind", left)
	}
}

// start starts a worker. The name selects its behavior; see package fakeclass.
func (f *fixture) start(t *testing.T, class, name string) worker.Handle {
	t.Helper()
	w, err := f.try(t, class, name)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func (f *fixture) try(t *testing.T, class, name string) (worker.Handle, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	return f.StartWorker(ctx, class, false, options(name))
}

func options(name string) worker.StartOptions {
	return worker.StartOptions{Scheduler: "tcp://127.0.0.1:1", Name: name, NThreads: 1}
}

// report waits for the next report of an unexpected exit.
func (f *fixture) report(t *testing.T) worker.ExitReport {
	t.Helper()

	select {
	case e := <-f.reports:
		return e
	case <-time.After(limit):
		t.Fatal("no exit was reported")
		return worker.ExitReport{}
	}
}

func done(t *testing.T, w worker.Handle) {
	t.Helper()
	select {
	case <-w.Done():
	case <-time.After(limit):
		t.Fatalf("worker %s has not ended within %v", w.Name(), limit)
	}
}

// freeze sends SIGSTOP and waits until the process has stopped.
func freeze(t *testing.T, pid int) {
	t.Helper()

	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	var status unix.WaitStatus
	if _, err := unix.Wait4(pid, &status, unix.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("process %d is not stopped: %v", pid, err)
	}
}

// gone fails the test if the process still exists.
func gone(t *testing.T, pid int) {
	t.Helper()
	if syscall.Kill(pid, 0) == nil {
		t.Errorf("process %d is still there", pid)
	}
}
