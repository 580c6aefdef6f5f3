package engine

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/state"
)

// withTimeout returns a compute-task message with the given timeout.
func withTimeout(key string, seconds float64) *wire.ComputeTask {
	m := compute(key)
	m.Timeout = seconds
	return m
}

// waitTimedOut waits for a task failure that errors.Is identifies as a timeout.
func waitTimedOut(t *testing.T, ss *fakescheduler.Session, key string) *wire.TaskErred {
	t.Helper()

	m := waitFailed(t, ss, key)
	if err := errors.Join(knownerrors.Decode(m.KnownErrors)...); !errors.Is(err, context.DeadlineExceeded) ||
		!strings.HasPrefix(m.ExceptionText, "timeout of ") {
		t.Errorf("%s fails with %q, %v", key, m.ExceptionText, err)
	}
	return m
}

// The function keeps the only slot for a second and returns much later.
func TestTimeout_FailsWhileFunctionRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
			"deaf": func(context.Context, *exec.Run) (any, error) {
				<-release
				return "late", nil
			},
		}.run})

		start := time.Now()
		ss.Send(withTimeout("deaf", 0.2), compute("next"))

		waitTimedOut(t, ss, "deaf")
		if took := time.Since(start); took > time.Second {
			t.Errorf("the failure comes after %v", took)
		}
		if list := w.heartbeatMetrics().Extra[wire.OverdueFunctions]; list != "deaf (for 0s)" {
			t.Errorf("the heartbeat names %v", list)
		}

		waitFinished(t, ss, "next")
		if took := time.Since(start); took < time.Second || took > 2*time.Second {
			t.Errorf("the next task has waited for %v", took)
		}

		close(release)
		synctest.Wait()
		if s := w.stats.Load(); s.Executing != 0 || s.InMemory != 1 || w.heartbeatMetrics().Extra != nil {
			t.Errorf("after the function has returned, the worker has %+v", s)
		}
		runTasks(t, ss, "last")
	})
}

func TestTimeout_DiscardsLateResult(t *testing.T) {
	for name, end := range map[string]func() (any, error){
		"a value":    func() (any, error) { return 1, nil },
		"an error":   func() (any, error) { return nil, errors.New("connection refused") },
		"reschedule": func() (any, error) { return nil, task.ErrReschedule },
		"a panic":    func() (any, error) { panic("too late") },
		"goexit": func() (any, error) {
			runtime.Goexit()
			return nil, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
					"soon": func(ctx context.Context, _ *exec.Run) (any, error) {
						<-ctx.Done()
						return end()
					},
					"late": func(context.Context, *exec.Run) (any, error) {
						<-time.After(5 * time.Second)
						return end()
					},
				}.run})

				for _, k := range []string{"soon", "late"} {
					ss.Send(withTimeout(k, 2))
					waitTimedOut(t, ss, k)
				}

				<-time.After(10 * time.Second)
				runTasks(t, ss, "next") // nothing else was reported
			})
		})
	}
}

// Both runs have the same key.
func TestTimeout_RetryOverlapsOverdueRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := make(chan func(r *exec.Run), 1)
		second := make(chan struct{})
		runs := 0
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"x": func(ctx context.Context, r *exec.Run) (any, error) {
			runs++
			if runs == 1 {
				r.Secede()
				(<-first)(r)
				return "first", nil
			}

			<-second
			return "second", nil
		}}.run})
		ss.Send(withTimeout("x", 1))
		waitTimedOut(t, ss, "x")
		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("x")}}, withTimeout("x", 3600))
		synctest.Wait()

		first <- func(r *exec.Run) {
			r.Secede()
			if err := r.Rejoin(context.Background()); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("it rejoins with %v", err)
			}
		}

		synctest.Wait()
		if s := w.stats.Load(); s.Executing != 1 || s.LongRunning != 0 {
			t.Errorf("the end of the first run has changed the second: %+v", s)
		}

		close(second)
		waitFinished(t, ss, "x")

		w.inbox.Do(func(s *taskState) {
			if x := s.machine.Task(wire.StrKey("x")); x.State != state.Memory || x.Data != "second" {
				t.Errorf("the result is %v", x.Data)
			}
		})
	})
}

func TestTimeout_WorkerAbandonsOverdueRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)

		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
			"deaf": func(context.Context, *exec.Run) (any, error) {
				<-release
				return 1, nil
			},
		}.run})
		ss.Send(withTimeout("deaf", 1))
		waitTimedOut(t, ss, "deaf")
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		if err := w.Stop(ctx, "test"); err != nil || time.Since(start) > 10*time.Second {
			t.Errorf("it has ended after %v: %v", time.Since(start), err)
		}
	})
}
