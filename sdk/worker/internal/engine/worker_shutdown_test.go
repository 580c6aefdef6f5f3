package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
	"github.com/gdask/gdask/sdk/worker/state"
)

func TestDrain_MovesDataBeforeExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		dir := t.TempDir()
		w, ss := s.start(Settings{
			StartOptions: options.StartOptions{Options: options.Options{LocalDirectory: dir}},
			Execute:      taskFuncs{}.run,
		})
		ss.Send(compute("a"))
		waitFinished(t, ss, "a")

		handed := ""
		s.Configure(func() {
			s.OnRetire = func(m wire.Opaque) any {
				handed = w.Status()
				for name, want := range map[string]any{"close_workers": false, "remove": false, "timeout": "90.000 s"} {
					if got := field(t, m, name); got != want {
						t.Errorf("retire_workers: %s is %v, want %v", name, got, want)
					}
				}
				if got := fmt.Sprint(field(t, m, "workers")); got != fmt.Sprintf("[%s]", w.Address()) {
					t.Errorf("retire_workers: workers %s", got)
				}
				return map[string]any{}
			}
		})

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
		defer cancel()

		if err := w.Drain(ctx); err != nil {
			t.Fatal(err)
		}
		if handed != "closing_gracefully" || w.Status() != "closed" || w.Err() != nil {
			t.Errorf("handed on while %q, now %s, %v", handed, w.Status(), w.Err())
		}
		if said := ss.WaitClosed(); !hasOp(said, "close-stream") {
			t.Errorf("left without a word: %v", fakescheduler.OpsOf(said))
		}
		if !isEmpty(t, dir) {
			t.Error("the local directory was left behind")
		}

		dctx, dcancel := context.WithTimeout(t.Context(), time.Second)
		defer dcancel()

		if _, err := s.set.Dial(dctx, w.Address()); err == nil {
			t.Error("still listening")
		}

		cancel() // an exited worker does not need a live context
		if err := errors.Join(w.Drain(ctx), w.Stop(ctx, "again")); err != nil {
			t.Errorf("ending twice: %v", err)
		}
		if len(s.RetireRequests) != 1 {
			t.Errorf("retired %d times", len(s.RetireRequests))
		}
	})
}

func TestRetire_FinishesTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		w, ss := s.start(Settings{Execute: taskFuncs{}.run})
		over := make(chan struct{})
		drained := make(chan error)

		s.Configure(func() {
			s.OnRetire = func(wire.Opaque) any { return fakescheduler.Delayed{Until: over, Reply: map[string]any{}} }
		})

		go func() { drained <- w.Drain(t.Context()) }()
		ss.WaitStatus("closing_gracefully")
		ss.Send(compute("last"))
		waitFinished(t, ss, "last")

		close(over)
		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

func TestDrain_RejectionStopsWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		w, _ := s.start(Settings{})
		s.Configure(func() { s.OnRetire = func(wire.Opaque) any { return wire.FailureOf(errors.New("nobody to take it")) } })
		err := w.Drain(t.Context())
		if err == nil || !strings.Contains(err.Error(), "nobody to take it") || !strings.Contains(err.Error(), w.Address()) {
			t.Errorf("got %v", err)
		}
		waitStopped(t, w)
	})
}

func TestDrain_ReportsLossIfUnregistered(t *testing.T) {
	for name, c := range map[string]struct{ unregistered, holdsData, wantLoss bool }{
		"holding data":    {unregistered: true, holdsData: true, wantLoss: true},
		"empty":           {unregistered: true},
		"already retired": {holdsData: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				w, ss := s.start(Settings{Execute: taskFuncs{}.run})
				if c.holdsData {
					ss.Send(compute("a"))
					waitFinished(t, ss, "a")
					synctest.Wait()
				}

				report := map[string]any{"retired": map[string]any{}, "kept": map[string]any{}}
				if c.unregistered {
					report["unregistered"] = true
				}
				s.Configure(func() { s.OnRetire = func(wire.Opaque) any { return report } })

				if err := w.Drain(t.Context()); (err != nil) != c.wantLoss {
					t.Errorf("Drain returned %v; want an error: %t", err, c.wantLoss)
				}
			})
		})
	}
}

// A worker spends at most half of the timeout handing off its data.
func TestStop_MeetsDeadline(t *testing.T) {
	for name, holds := range map[string]bool{"holding data": true, "empty": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				w, ss := s.start(Settings{Execute: taskFuncs{}.run})
				if holds {
					ss.Send(compute("a"))
					waitFinished(t, ss, "a")
				}
				s.Configure(func() { s.OnRetire = func(wire.Opaque) any { return fakescheduler.NeverReply{} } })

				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()

				start := time.Now()
				if err := w.Stop(ctx, "test"); err != nil {
					t.Error(err)
				}

				took := time.Since(start)
				if (holds && took != 10*time.Second) || (!holds && took > closeStreamTimeout) {
					t.Errorf("took %v of 20 s", took)
				}
			})
		})
	}
}

func TestStop_DuringDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		w, ss := s.start(Settings{Execute: taskFuncs{}.run})
		ss.Send(compute("a"))
		waitFinished(t, ss, "a")
		s.Configure(func() { s.OnRetire = func(wire.Opaque) any { return fakescheduler.NeverReply{} } })

		drained := make(chan error)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			drained <- w.Drain(ctx)
		}()

		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()

		start := time.Now()
		if err := w.Stop(ctx, "impatient"); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took > 8*time.Second {
			t.Errorf("stop took %v, its context 8 s", took)
		}

		<-drained
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the drain went on for %v behind a worker that ended", took)
		}
	})
}

// The worker exits later, once the task returns.
func TestStop_ReportsHungTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		startTime := make(chan struct{})
		dir := t.TempDir()
		inDir := options.StartOptions{Options: options.Options{LocalDirectory: dir}}
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{StartOptions: inDir, Execute: taskFuncs{
			"deaf": func(context.Context, *exec.Run) (any, error) {
				close(startTime)
				<-release
				return 1, nil
			},
		}.run})
		ss.Send(compute("deaf"))
		<-startTime
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		start := time.Now()
		err := w.Stop(ctx, "test")
		if err == nil || !strings.Contains(err.Error(), "tasks that ignore cancellation") || time.Since(start) != 5*time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}

		ss.WaitClosed() // even though the task is still running
		close(release)

		waitStopped(t, w)
		if !isEmpty(t, dir) {
			t.Error("the local directory was left behind")
		}
	})
}

func TestStop_ByScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		w, ss := s.start(Settings{Execute: taskFuncs{
			"long": func(ctx context.Context, _ *exec.Run) (any, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			},
		}.run})
		ss.Send(compute("long"), &wire.CloseWorker{Reason: "scaled down"})

		waitStopped(t, w)
		if w.Err() != nil {
			t.Errorf("asked to end, yet %v", w.Err())
		}
	})
}

// The connection closes immediately after the shutdown request.
func TestStop_NoRejoinAfterSchedulerShutdown(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			var warnings strings.Builder
			s := newScheduler(t, memoryTransport(t))
			w, ss := s.start(Settings{
				Execute: taskFuncs{}.run,
				Logger:  hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: &warnings}),
			})
			ss.Send(&wire.CloseWorker{Reason: "the scheduler ends"})
			s.CloseConns()

			waitStopped(t, w)
			if w.Err() != nil || warnings.Len() > 0 {
				t.Errorf("asked to end, yet %v, %s", w.Err(), &warnings)
			}
		})
	}
}

func TestStop_TerminateRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newScheduler(t, memoryTransport(t)).start(Settings{})
		if _, err := request(t, w, "terminate", map[string]any{"gdask_scheduler": "other"}); err == nil || w.leaving.Load() {
			t.Errorf("obeyed a request for a nanny: %v", err)
		}

		_, _ = request(t, w, "terminate", nil) // shutdown may cut off the response
		waitStopped(t, w)
		if w.Err() != nil {
			t.Errorf("asked to end, yet %v", w.Err())
		}
	})
}

// The scheduler reruns such tasks elsewhere once the worker is gone.
func TestStop_CancelledTasksDoNotFail(t *testing.T) {
	failed := errors.New("failed by itself")
	startTime := make(chan struct{})
	w := newWorker(Settings{
		StartOptions: options.StartOptions{NThreads: 1, Options: options.Options{Memory: &options.Memory{}}},
		Transports:   memoryTransport(t),
		Logger:       hclog.NewNullLogger(),
		Execute: func(ctx context.Context, r *exec.Run) (any, error) {
			if r.Key() == wire.StrKey("bad") {
				return nil, failed
			}
			close(startTime)
			<-ctx.Done()
			return nil, ctx.Err()
		},
	})
	defer w.cancel(nil)

	w.openTasks(t.TempDir())
	compute := func(k string) wire.Msg {
		return &wire.ComputeTask{Key: wire.StrKey(k), RunID: 1, Priority: wire.Priority{0, 0, 0}}
	}
	w.post([]wire.Msg{compute("bad"), compute("running")})
	<-startTime // the only slot has finished the first task
	<-w.executor.Close(context.Canceled)

	w.inbox.Do(func(ts *taskState) {
		if s := ts.machine.Task(wire.StrKey("running")).State; s != state.Executing {
			t.Errorf("the cancelled task is %v", s)
		}
		if s := ts.machine.Task(wire.StrKey("bad")).State; s != state.Error {
			t.Errorf("the failed task is %v", s)
		}
	})
}

// orderingLogger injects the scheduler's shutdown request just as the worker starts its
// own shutdown.
type orderingLogger struct {
	hclog.Logger
	order func()
}

func (l *orderingLogger) Named(string) hclog.Logger { return l }

func (l *orderingLogger) Log(_ hclog.Level, msg string, args ...any) {
	if msg == "status changed" && args[len(args)-1] == "closing" {
		l.order()
	}
}

func TestStop_ConcurrentCloseRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		l := &orderingLogger{Logger: hclog.NewNullLogger()}
		ordered := false
		w, _ := s.start(Settings{Logger: l, Execute: taskFuncs{}.run})
		l.order = func() {
			ordered = true
			w.post([]wire.Msg{&wire.CloseWorker{}})
		}

		if err := w.Stop(t.Context(), "test"); err != nil || !ordered || w.Status() != "closed" {
			t.Errorf("ordered to close: %t; ended with %v as %s", ordered, err, w.Status())
		}
	})
}
