package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// A run is stuck if it continues for Config.InterruptGrace after an interrupt, as in a C call. Only the exit of its process
// ends it, so its worker switches to the environment that it already has (python_switches.go). The other tasks finish,
// the results move, and nothing counts as a crash.
//
// A stuck run that holds the GIL has frozen its process: no other Python task can finish, and no result can leave. The
// switch then gives up whatever can be computed again.

// isStuck reports whether r has ignored an interrupt for too long.
func (s *shared) isStuck(r abandonedRun) bool {
	return r.Interrupted && s.event.now.Sub(r.since) >= s.config.InterruptGrace
}

// isFrozen reports whether an interrupted run holds the GIL. If another task is using a CPU, that may be the one.
func (w *worker) isFrozen() bool {
	if !w.silentPython {
		return false
	}

	for key := range strings.Lines(w.metrics.ExtraText(wire.BusyPythonTasks)) {
		if !slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool { return r.Interrupted && r.Key.Short()+"\n" == key }) {
			return false
		}
	}
	return slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool { return r.Interrupted })
}

// hasTasksToFinish reports whether w has tasks that can finish before it leaves.
func (w *worker) hasTasksToFinish() bool {
	isFrozen := w.python.switching.isFrozen()
	return slices.ContainsFunc(w.processing, func(t *task) bool { return !t.awaitsAbandoned(w) && !(isFrozen && t.usesPython()) })
}

// isFrozen reports whether s, which may be nil, replaces a frozen process.
func (s *environmentSwitch) isFrozen() bool { return s != nil && s.frozen }

// replaceIfStuck begins, continues or abandons the replacement of a worker with abandoned runs.
func (m *Machine) replaceIfStuck(w *worker) {
	s := w.python.switching
	if s.requested() || !w.isStaying() || m.recovery != nil { // during a recovery, its actors are not known yet
		return
	}

	isStuck := slices.ContainsFunc(w.abandoned.runs, m.isStuck)
	if obstacle := m.obstacleToStopping(w); isStuck && obstacle != "" {
		m.warnOfStuckRuns(w)
		isStuck = false
	}

	if !isStuck || m.awaitsNeighbors(w) {
		if s != nil && s.stopsRuns {
			m.placement.environments.endSwitch(s)
			m.placement.workersChanged()
		}
		return
	}

	if s == nil {
		m.cordon(w, m.placement.environments.get(cmp.Or(w.registration.Binding, wire.OwnEnvironment)))
		s = w.python.switching
	}
	s.stopsRuns = true
	s.takesNested = true
	s.frozen = w.isFrozen()
	m.requestSwitchIfIdle(s)
}

// awaitsNeighbors reports whether w has runs that will take so long that its free threads should keep working meanwhile.
func (m *Machine) awaitsNeighbors(w *worker) bool {
	if w.isFrozen() {
		return false
	}

	// A cancellation without an interrupt lets a run finish.
	mayFinish := func(r abandonedRun) bool { return !r.Interrupted && !r.TimedOut }
	if slices.ContainsFunc(w.abandoned.runs, mayFinish) {
		return true
	}

	isLong := func(run KeyDuration) bool {
		return m.assignedTask(w, run.Key, 0) != nil && run.Seconds > minCordonTime.Seconds()
	}
	return w.hasTasksToFinish() && (m.event.now.Before(w.python.nextCordon) || slices.ContainsFunc(w.executing, isLong))
}

// obstacleToStopping says why w cannot be replaced, and what the user can do. It returns "" if it can.
func (m *Machine) obstacleToStopping(w *worker) string {
	switch {
	case w.registration.Nanny == "":
		return "it has no nanny that could replace it; restart its process"
	case w.actors > 0:
		return "replacing it would lose its actors; release their futures"
	case m.shuffles.includes(w) && !w.isOccupied() && !w.isFrozen(): // otherwise the shuffle could never finish
		return "replacing it would restart a shuffle; wait for that to finish"
	case w.backsOff(m.event.now):
		return "it could not be replaced: " + w.python.failure
	}
	return ""
}

// warnOfStuckRuns tells the clients that asked to stop w's runs why they continue.
func (m *Machine) warnOfStuckRuns(w *worker) {
	for _, r := range w.abandoned.runs {
		if !m.isStuck(r) {
			continue
		}

		text := fmt.Sprintf("task %s did not stop and is still running on worker %s, because %s",
			r.Key.Short(), w.registration.Name, m.obstacleToStopping(w))
		for _, i := range w.abandoned.interrupters {
			if slices.Contains(i.keys, r.Key) {
				m.warnClient(i.client, text)
			}
		}
	}
}
