package engine

import (
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

func TestStatus_SetByScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{}.run})
		ss.WaitStatus("running")
		ss.Send(&wire.WorkerStatusChange{Status: "paused"})
		ss.WaitStatus("paused")
		ss.Send(compute("a"))

		synctest.Wait()
		if w.stats.Load().Ready != 1 {
			t.Errorf("a paused worker: %+v", w.stats.Load())
		}

		ss.Send(&wire.WorkerStatusChange{Status: "running"})
		waitFinished(t, ss, "a")
		ss.Send(&wire.WorkerStatusChange{Status: "nonsense"}, &wire.WorkerStatusChange{Status: "closing_gracefully"})
		ss.WaitStatus("closing_gracefully")
		ss.Send(&wire.WorkerStatusChange{Status: "running"}) // cancels the retirement
		ss.WaitStatus("running")
		ss.Send(compute("b"))
		waitFinished(t, ss, "b")
		ss.Send(&wire.WorkerStatusChange{Status: "closing_gracefully"},
			&wire.WorkerStatusChange{Status: "running"}, &wire.WorkerStatusChange{Status: "paused"})

		for _, want := range []string{"closing_gracefully", "running", "paused"} {
			ss.WaitStatus(want)
		}

		w.changeDuty(func(d *duty) { d.closing = true })
		ss.Send(&wire.WorkerStatusChange{Status: "running"})

		synctest.Wait()
		if w.Status() != "closing" {
			t.Errorf("status %s", w.Status())
		}
	})
}

func TestStatus_DerivedAfterDrain(t *testing.T) {
	for _, end := range []string{statusRunning, statusPaused, statusInit} {
		synctest.Test(t, func(t *testing.T) {
			w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{}.run})
			for _, pause := range []func(bool){w.setBlocked, w.setPaused} {
				pause(true)
				ss.Send(&wire.WorkerStatusChange{Status: statusDraining}, &wire.WorkerStatusChange{Status: end})
				ss.WaitStatus(statusDraining)
				ss.WaitStatus(statusPaused)

				pause(false)
				ss.WaitStatus(statusRunning)
			}

			ss.Send(compute("a"))
			waitFinished(t, ss, "a")
		})
	}
}
