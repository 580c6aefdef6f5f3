//go:build unix

package plugins

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

// ownScheduler returns options for a pool that no concurrent test run shares.
func ownScheduler(t *testing.T, address string) worker.StartOptions {
	t.Helper()
	return worker.StartOptions{Scheduler: address, NThreads: 1, Pool: fmt.Sprint(t.Name(), os.Getpid())}
}

func TestWorkerIndex_LowestFreeOnHost(t *testing.T) {
	one, other := newFixture(t, nil), newFixture(t, nil) // they share nothing but the host, not even a run directory
	o := ownScheduler(t, "tcp://127.0.0.1:1")
	start := func(f *fixture, class string, o worker.StartOptions, want int) reportingWorker {
		t.Helper()
		w := f.startReporting(t, class, o)
		if got := w.reported(t).Index; got != want {
			t.Errorf("%s worker of %s in pool %s has index %d, want %d", class, o.Scheduler, o.Pool, got, want)
		}
		return w
	}

	first := start(one, "mycustom", o, 0)
	refused := o
	refused.Name = fakeclass.Refuse

	if _, err := one.StartWorker(t.Context(), "mycustom", false, refused); err == nil {
		t.Fatal("the worker started")
	}
	second := start(other, "mycustom", ownScheduler(t, "localhost:1"), 1)

	start(one, worker.Subprocess, o, 0)
	start(one, "mycustom", ownScheduler(t, "tcp://127.0.0.1:2"), 0)
	otherPool := o
	otherPool.Pool += "b"
	start(one, "mycustom", otherPool, 0)

	if err := first.Stop(t.Context(), "test"); err != nil {
		t.Fatal(err)
	}
	done(t, first)
	pid := second.Pid()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testprofile.Eventually(t, "the restart", func() bool { return second.Pid() != pid })
	if got := second.reported(t).Index; got != 1 {
		t.Errorf("the restarted worker has index %d, want 1", got)
	}
	start(one, "mycustom", o, 0)
	start(one, "mycustom", o, 2)
}

// indexInSetup is an executor whose Setup fails with the worker's index.
type indexInSetup struct{}

func (*indexInSetup) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.Run(ctx)
}

func (*indexInSetup) Setup(ctx context.Context) error { return indexError(worker.InfoFrom(ctx).Index) }

type indexError int

func (e indexError) Error() string { return fmt.Sprint("index ", int(e)) }

func TestWorkerIndex_InProcess(t *testing.T) {
	f := newFixture(t, func(s *Settings, _ *ClassSettings) {
		s.Builtins = []*worker.Class{worker.New(worker.Threadpool, func(*struct{}) (worker.Executor, error) {
			return &indexInSetup{}, nil
		})}
	})

	o := ownScheduler(t, "tcp://127.0.0.1:1")
	taken, err := f.indexes.take(t.Context(), "", worker.Threadpool, o)
	if err != nil {
		t.Fatal(err)
	}
	defer taken.release()

	if _, err := f.StartWorker(t.Context(), worker.Threadpool, true, o); !errors.Is(err, indexError(1)) {
		t.Errorf("got %v, want index 1", err)
	}
}
