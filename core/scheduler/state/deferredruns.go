package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// A deferredRun is a recovered task that is still running on a worker, but uses an actor whose
// home has not reconnected yet. It cannot be adopted until then, and running it again would
// repeat its calls to the actor.
type deferredRun struct {
	worker *worker
	task   *task
	wire.RunningTask
}

// deferRun reports whether a run has to wait for an actor, and keeps it if so.
func (m *Machine) deferRun(w *worker, t *task, run wire.RunningTask) bool {
	r := m.recovery
	if r == nil || t.state != Released || !t.is(flagRecovering) {
		return false
	}
	if !slices.ContainsFunc(t.dependencies, func(e edge) bool { return r.actorHomes[e.task] != "" }) {
		return false
	}

	r.runs = append(r.runs, deferredRun{worker: w, task: t, RunningTask: run})
	return true
}

// takeDeferredRun removes and returns w's deferred run of a task, if it has one.
func (m *Machine) takeDeferredRun(w *worker, key wire.Key) (run deferredRun, ok bool) {
	if m.recovery == nil {
		return run, false
	}

	runs := m.recovery.runs
	i := slices.IndexFunc(runs, func(r deferredRun) bool { return r.worker == w && r.Key == key })
	if i < 0 {
		return run, false
	}

	run = runs[i]
	m.recovery.runs = slices.Delete(runs, i, i+1)
	return run, m.tasks.Get(key) == run.task
}

// settleDeferredRuns adopts the runs whose actors are back. The others are deferred again, or
// stopped if the recovery is over.
func (m *Machine) settleDeferredRuns(r *recovery) {
	runs := r.runs
	r.runs = nil

	for _, run := range runs {
		switch {
		case !run.worker.isRegistered():
		case m.tasks.Get(run.Key) != run.task:
			m.freeKey(run.worker, run.Key)
		default:
			m.adoptRun(run.worker, run.RunningTask)
		}
	}
}
