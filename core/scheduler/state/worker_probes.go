package state

import "github.com/gdask/gdask/sdk/wire"

// Dask's workers and older gdask workers do not track generations. They all answer a steal request
// with the state of its key, in order with their reports, and that is enough to detect the two cases in which
// they would confuse a key's lives.

// Stimulus IDs of these requests.
const (
	cancelledRunProbe = "probe-cancelled-run"
	claimProbe        = "probe-claim"
)

// probeCancelledRun asks whether a cancelled run is still in progress. If its key is assigned again
// meanwhile, an earlier release reports the old run's result under the new run's ID. Dask keeps the old ID.
func (s *shared) probeCancelledRun(w *worker, t *task) {
	if w.capabilities().Generations || w.isDaskWorker() || t.item() != nil {
		return
	}

	if w.cancelledRuns == nil {
		w.cancelledRuns = map[wire.Key]bool{}
	}
	w.cancelledRuns[t.key] = true
	s.output.sendToWorker(w, &wire.StealRequest{Key: t.key, StimulusID: cancelledRunProbe})
}

// probeClaim asks whether w still has scattered values, which the release of earlier ones may have deleted.
func (m *Machine) probeClaim(w *worker, keys []wire.Key) {
	for _, k := range keys {
		m.output.sendToWorker(w, &wire.StealRequest{Key: k, StimulusID: claimProbe})
	}
}

// isCancelledState reports whether a worker's state of a key means that a cancelled run is in progress.
func isCancelledState(state string) bool { return state == "cancelled" || state == "resumed" }

// handleProbe handles the response to one of these requests, and reports whether it was one.
func (m *Machine) handleProbe(w *worker, e *wire.StealResponse) bool {
	if r := m.earlier.byKey[e.Key]; r != nil && r.worker == w && r.probe == e.StimulusID {
		m.earlierRunProbed(r, e.State)
		return true
	}

	isCancelled := isCancelledState(e.State)
	if e.StimulusID == claimProbe {
		// A worker that is running the task stores the value when the run returns.
		isHeld := e.State == "memory" || e.State == "executing" || e.State == "long-running" || isCancelled
		m.answerClaim(w, e.Key, isHeld)
		return true
	}
	if e.StimulusID != cancelledRunProbe {
		return false
	}

	// The cancelled run is over, so any later report of the key belongs to a new run.
	if !isCancelled {
		delete(w.cancelledRuns, e.Key)
		return true
	}

	w.cancelledRuns[e.Key] = true
	if t := m.assignedTask(w, e.Key, 0); t != nil {
		m.placement.lastRunID++
		t.runID = m.placement.lastRunID // the coming report is then stale, and the task runs again
	}
	return true
}
