package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A run is stuck if it continues for Config.InterruptGrace after an interrupt, as in a C call. Only the exit of its process
// ends it, so its worker switches to the environment that it already has (python_switches.go). The other tasks finish,
// the results move, and nothing counts as a crash.
//
// A stuck run that holds the GIL has frozen its process: no other Python task can finish, and no result can leave. The
// switch then gives up whatever can be computed again.
//
// With Config.ReplaceAfterInterrupt, an interrupt taints its worker, which is replaced in the same way; see worker_interrupts.go.
// It starts no more Python tasks, so it stays cordoned even if the replacement fails.

// cancelledRunGrace is how long a switch of environments, or a task of the same key, waits for a run that nothing stops.
const cancelledRunGrace = time.Minute

func (w *worker) isTainted() bool { return w.abandoned.taintedBy != "" }

// mayFinish reports whether a replacement must wait for r, because nobody has asked to stop it, or it may be cleaning up.
func (s *shared) mayFinish(r abandonedRun) bool {
	if r.Interrupted {
		return !s.isStuck(r)
	}
	return !r.TimedOut
}

// isStuck reports whether r has ignored an interrupt for too long.
func (s *shared) isStuck(r abandonedRun) bool {
	return r.Interrupted && !r.Held && s.event.now.Sub(r.since) >= s.config.InterruptGrace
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
	isStuck := slices.ContainsFunc(w.abandoned.runs, m.isStuck)

	// The drain may have begun before the GIL was known to be held. The copies that it has requested would never arrive.
	if s.requested() && !s.frozen && isStuck && w.isFrozen() {
		s.frozen = true
		m.replicas.cancelWhere(func(p *pendingReplica) bool { return slices.Contains(m.operations.retirements[w.address], p.operation) })
		m.operations.scheduleRetirementCheck(w)
	}

	if s.requested() || m.recovery != nil { // during a recovery, its actors are not known yet
		return
	}
	if !w.isStaying() {
		if w.holdsInterrupts() && w.actors == 0 {
			m.releaseInterruptsIfDue(w)
		}
		return
	}

	obstacle := m.obstacleToStopping(w)
	if obstacle != "" {
		m.warnOfObstacle(w, obstacle)
	}

	isHeld := w.holdsInterrupts() && obstacle == ""
	if !w.isTainted() && !isHeld && (!isStuck || obstacle != "" || m.awaitsNeighbors(w)) {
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
	s.frozen = isStuck && w.isFrozen()
	if isHeld || w.isTainted() { // a task that got past an expired cordon would be displaced or returned
		s.deadline = m.event.now.Add(minCordonTime)
	}
	if isHeld {
		m.releaseInterruptsIfDue(w)
	}
	m.requestSwitchIfIdle(s)
}

// awaitsNeighbors reports whether w has runs that will take so long that its free threads should keep working meanwhile.
func (m *Machine) awaitsNeighbors(w *worker) bool {
	if w.isFrozen() {
		return false
	}

	// A cancellation without an interrupt lets a run finish.
	if slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool { return !r.Interrupted && m.mayFinish(r) }) {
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
	case m.shuffles.includes(w) && !w.isOccupied() && !w.isFrozen() && !w.isTainted(): // otherwise the shuffle could never finish
		return "replacing it would restart a shuffle; wait for that to finish"
	case w.backsOff(m.event.now):
		return "it could not be replaced: " + w.python.failure
	}
	return ""
}

// awaitsAbandonedRuns reports whether a switch must wait for runs that the scheduler has forgotten, and if so says why.
func (m *Machine) awaitsAbandonedRuns(s *environmentSwitch) bool {
	w := s.worker
	if w.isTainted() && m.obstacleToStopping(w) != "" {
		return true
	}

	i := slices.IndexFunc(w.abandoned.runs, m.mayFinish)
	if i < 0 || s.frozen {
		return false
	}

	if s.stopsRuns || w.abandoned.runs[i].Interrupted {
		return true
	}

	// A cancelled run may never end, and no other worker may be able to take the waiting tasks.
	if w.abandoned.cutOff == 0 {
		w.abandoned.cutOff = m.event.now.Add(cancelledRunGrace)
	}
	waits := m.event.now.Before(w.abandoned.cutOff)
	m.warnOfCancelledRuns(s, waits)
	return waits
}
