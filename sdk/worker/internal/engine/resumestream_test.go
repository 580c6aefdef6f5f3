package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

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

func TestResume_RetiringWorkerDoesNotRegister(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := interruptStream(t, "missing")
		o.NextSession().Send(&wire.WorkerStatusChange{Status: "closing_gracefully"})
		synctest.Wait()

		o.CloseConns()
		waitStopped(t, o.worker)
	})
}
