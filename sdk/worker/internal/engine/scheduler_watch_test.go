package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// startWatching starts a worker whose scheduler announces a grace period.
func startWatching(t *testing.T, onHeartbeat func(*wire.HeartbeatWorker) any) (*Worker, *schedulerWatch) {
	t.Helper()

	s := newScheduler(t, memoryTransport(t))
	s.OnRegister = func(*wire.RegisterWorker) any { return &wire.RegisterWorkerReply{Status: "OK", Grace: 28} }
	s.OnHeartbeat = onHeartbeat

	w, _ := s.start(Settings{})
	synctest.Wait()
	return w, w.session.watch.Load()
}

func TestSchedulerWatch_WaitsForPausedScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		heartbeats := make(chan struct{}, 1000)
		w, watch := startWatching(t, func(*wire.HeartbeatWorker) any {
			heartbeats <- struct{}{}
			return fakescheduler.NeverReply{}
		})

		<-time.After(2 * time.Minute)
		if w.session.watch.Load() != watch {
			t.Error("the worker disconnected during the pause")
		}
		if n := len(heartbeats); n > 10 {
			t.Errorf("the worker opened %d connections", n)
		}

		<-time.After(w.pauseLimit())
		if w.session.watch.Load() == watch {
			t.Error("the worker waits without limit")
		}
	})
}

func TestSchedulerWatch_PauseCountsTowardDeathTimeout(t *testing.T) {
	for _, pauseTimeout := range []time.Duration{0, 5 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := newScheduler(t, memoryTransport(t))
			s.OnRegister = func(*wire.RegisterWorker) any { return &wire.RegisterWorkerReply{Status: "OK", Grace: 28} }
			s.OnHeartbeat = func(*wire.HeartbeatWorker) any { return fakescheduler.NeverReply{} }
			s.Replies = map[string]any{"gdask-resume-worker": fakescheduler.NeverReply{}}

			settings := Settings{Rejoin: 2 * time.Minute}
			settings.PauseTimeout = pauseTimeout
			w, _ := s.start(settings)

			begin := time.Now()
			<-w.Done()
			want := max(settings.Rejoin, pauseTimeout) + heartbeatTimeout
			if waited := time.Since(begin); waited < want || waited > want+heartbeatTimeout {
				t.Errorf("the worker exited after %v, want %v", waited, want)
			}
		})
	}
}

func TestSchedulerWatch_ReplacesStalledStream(t *testing.T) {
	for _, stalled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w, original := startWatching(t, nil)
			watch := &schedulerWatch{worker: w, conn: original.conn, stream: original.stream}
			watch.receivedData = func() bool { return watch.pinged && !stalled }
			for range pingAfter + pingTimeout/time.Second {
				watch.recordReply(time.Second)
			}

			synctest.Wait()
			if replaced := w.session.watch.Load() != original; replaced != stalled {
				t.Errorf("stalled = %v, replaced = %v", stalled, replaced)
			}
		})
	}
}
