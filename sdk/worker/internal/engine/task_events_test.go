package engine

import (
	"context"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/state"
)

func TestInterrupt_TaintedWorkerReturnsPrefetchedRuns(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	s.OnRegister = func(*wire.RegisterWorker) any {
		return &wire.RegisterWorkerReply{Status: "OK", HeartbeatInterval: 0.5, ReplacesInterrupted: true}
	}

	started := make(chan struct{})
	settings := withPython()
	settings.NThreads = 1
	settings.Runtimes = append(settings.Runtimes, exec.Runtime{Name: "block", Call: func(context.Context, *exec.Run) (any, error) {
		close(started)
		<-t.Context().Done()
		return 0, nil
	}})
	w, session := s.start(settings)

	running := compute("running")
	running.Runtime = "block"
	session.Send(running)
	<-started

	prefetched := pythonTask("prefetched")
	w.post(state.SetPrefetch{Tasks: 1})
	w.post([]wire.Msg{prefetched})
	w.inbox.Do(func(*taskState) {}) // later events are in another batch
	w.inbox.Do(func(s *taskState) {
		if runOf(s, prefetched.Key) == nil {
			t.Error("the task was not prefetched")
		}
	})

	w.post(state.Interrupted{Key: running.Key})
	if m := fakescheduler.Receive[*wire.Reschedule](session); m.Key != prefetched.Key {
		t.Errorf("task %s was returned, want %s", m.Key, prefetched.Key)
	}
}
