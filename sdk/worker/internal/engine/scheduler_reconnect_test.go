package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// outage is a worker that is running task "a" for a scheduler with epoch 2.
type outage struct {
	scheduler
	worker  *Worker
	outcome chan error // ends a run
	runs    atomic.Int32
}

func startOutage(t *testing.T, settings Settings) *outage {
	t.Helper()

	o := &outage{scheduler: newScheduler(t, memoryTransport(t)), outcome: make(chan error)}
	o.OnRegister = func(*wire.RegisterWorker) any { return accept("c", 2) }

	settings.Execute = func(ctx context.Context, _ *exec.Run) (any, error) {
		o.runs.Add(1)
		select {
		case err := <-o.outcome:
			return 1, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	var ss *fakescheduler.Session
	o.worker, ss = o.start(settings)
	ss.Send(compute("a"))
	synctest.Wait()
	return o
}

func accept(cluster string, number int64) any {
	return &wire.RegisterWorkerReply{Status: "OK", HeartbeatInterval: 0.5, Epoch: wire.Epoch{Cluster: cluster, Number: number}}
}

// restart disconnects the worker and handles its next registrations with register.
func (o *outage) restart(register func(*wire.RegisterWorker) any) {
	o.Configure(func() { o.OnRegister = register })
	o.CloseConns()
}

func TestReconnect_OutcomeDuringRegistration(t *testing.T) {
	for want, outcome := range map[string]error{
		"task-finished": nil,
		"task-erred":    errors.New("ordinary"),
		"reschedule":    fmt.Errorf("no client: %w", knownerrors.ErrSchedulerLost),
	} {
		synctest.Test(t, func(t *testing.T) {
			o := startOutage(t, Settings{})
			o.restart(func(*wire.RegisterWorker) any {
				o.outcome <- outcome
				synctest.Wait()
				return accept("c", 3)
			})

			ss := o.NextSession()
			if r := ss.Registration.Running; len(r) != 1 || r[0] != (wire.RunningTask{Key: wire.StrKey("a"), RunID: 1}) {
				t.Errorf("running %+v", r)
			}

			ss.WaitFor(want, func(m wire.Msg) bool { return m.Op() == want })
			if n := o.runs.Load(); n != 1 {
				t.Errorf("%d runs", n)
			}
		})
	}
}

func TestReconnect_RejectsOlderScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := startOutage(t, Settings{})
		o.restart(func(m *wire.RegisterWorker) any {
			if len(m.Running) == 0 {
				return accept("c", 3)
			}
			o.outcome <- nil
			synctest.Wait()
			return accept("c", 1)
		})

		if sent := o.NextSession().WaitClosed(); len(sent) > 0 {
			t.Errorf("the older scheduler got %v", fakescheduler.OpsOf(sent))
		}
		if held := o.NextSession().Registration.Held; len(held) != 1 {
			t.Errorf("held %v", held)
		}
	})
}

func TestReconnect_OtherClusterGetsNoState(t *testing.T) {
	for _, next := range []any{accept("other", 9), accept("", 0)} {
		synctest.Test(t, func(t *testing.T) {
			o := startOutage(t, Settings{})
			o.outcome <- nil
			synctest.Wait()
			o.restart(func(*wire.RegisterWorker) any { return next })

			ss := o.NextSession()
			ss.Send(compute("a"))
			o.outcome <- nil

			waitFinished(t, ss, "a")
			if o.runs.Load() != 2 {
				t.Errorf("%d runs", o.runs.Load())
			}
		})
	}
}

func TestDeathTimeout_StartsAfterLastTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := Settings{Rejoin: time.Minute}
		settings.Tuning.ProfileInterval = time.Minute // by default, the task would be sampled 6,000 times
		o := startOutage(t, settings)
		o.restart(func(*wire.RegisterWorker) any { return fakescheduler.NeverReply{} })
		<-time.After(10 * time.Minute)
		o.outcome <- nil
		finished := time.Now()

		waitStopped(t, o.worker)
		if waited := time.Since(finished); waited < time.Minute || !errors.Is(o.worker.Err(), knownerrors.ErrSchedulerLost) {
			t.Errorf("exited after %v with %v", waited, o.worker.Err())
		}
	})
}

func TestReconnect_RereadsSchedulerFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var settings Settings
		settings.SchedulerFile = filepath.Join(t.TempDir(), "scheduler.json")
		o := startOutage(t, settings)
		next := newScheduler(t, o.set)
		next.OnRegister = func(*wire.RegisterWorker) any { return accept("c", 3) }
		o.restart(func(*wire.RegisterWorker) any { return fakescheduler.NeverReply{} })

		if err := os.WriteFile(settings.SchedulerFile, fmt.Appendf(nil, `{"address": %q}`, next.Address), 0o600); err != nil {
			t.Fatal(err)
		}

		ss := next.NextSession()
		next.NextHeartbeat()
		o.outcome <- nil
		waitFinished(t, ss, "a")
	})
}

func TestReconnect_ReportsWithdrawnRuntime(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, _ := onDemand(errors.New("no interpreter"))
	_, session := s.start(settings)
	session.Send(pythonTask("a"))
	fakescheduler.Receive[*wire.Reschedule](session)
	s.CloseConns()

	withdrawn, _ := s.NextSession().Registration.Extra.Field("gdask_withdrawn")
	if reason, _ := withdrawn.Field("python"); !strings.Contains(reason.Text(), "no interpreter") {
		t.Errorf("reason %q", reason.Text())
	}
}

// interruptStream disconnects a worker, and later answers its request to resume with status.
// The worker has finished "a" since, and "b" is queued.
func interruptStream(t *testing.T, status string) *outage {
	t.Helper()

	o := startOutage(t, Settings{})
	o.restart(func(*wire.RegisterWorker) any {
		return &wire.RegisterWorkerReply{Status: "OK", Grace: 28, Epoch: wire.Epoch{Cluster: "c", Number: 3}}
	})
	o.NextSession().Send(compute("b"))
	synctest.Wait()

	o.Configure(func() { o.Replies = map[string]any{"gdask-resume-worker": fakescheduler.NeverReply{}} })
	o.CloseConns()
	synctest.Wait()

	o.outcome <- nil
	synctest.Wait()
	if n := o.runs.Load(); n != 1 {
		t.Fatalf("%d runs while disconnected, want 1", n)
	}

	o.Configure(func() { o.Replies["gdask-resume-worker"] = &wire.RegisterWorkerReply{Status: status} })
	o.CloseConns()
	return o
}

func TestResume_KeepsQueuedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := interruptStream(t, "OK")
		select {
		case o.outcome <- nil:
		case <-time.After(fakescheduler.Timeout):
			t.Error("the queued task did not start")
		}
	})
}

func TestResume_RegistersIfUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := interruptStream(t, "missing").NextSession().Registration
		if len(m.Held) != 1 || len(m.Running) != 0 {
			t.Errorf("held %v, running %v", m.Held, m.Running)
		}
	})
}

func TestResume_ExitsIfRetired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := interruptStream(t, "closed").worker
		waitStopped(t, w)
		if err := w.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestResume_InterruptedDrainKeepsResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := interruptStream(t, "missing")
		o.NextSession().Send(&wire.WorkerStatusChange{Status: "closing_gracefully"})
		synctest.Wait()

		o.CloseConns()
		o.NextSession()
		synctest.Wait()
		if status := o.worker.Status(); status != "running" {
			t.Errorf("the status is %s, want running", status)
		}
	})
}
