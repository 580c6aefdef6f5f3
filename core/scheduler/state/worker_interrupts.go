package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// The exception that stops a Python task can leave the state of its process half changed. With Config.ReplaceAfterInterrupt,
// a worker therefore holds its interrupts until the scheduler gives that process up. The scheduler does so once the worker can
// be replaced and its other Python runs, the neighbors, have finished. The worker is then tainted; see worker_stuck.go.
//
// A neighbor may be waiting for the very run that should stop, as for its lock. So the wait has a limit, at which the
// neighbors are interrupted too, and run again elsewhere.

func (w *worker) holdsInterrupts() bool {
	return slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool { return r.Held })
}

// releaseInterruptsIfDue lets w stop its runs, unless their neighbors may still finish.
func (m *Machine) releaseInterruptsIfDue(w *worker) {
	// The list of runs precedes the failure of a timeout, which would be discarded if its task were taken back.
	a := &w.abandoned
	if slices.ContainsFunc(a.runs, func(r abandonedRun) bool { return r.TimedOut && m.assignedTask(w, r.Key, 0) != nil }) {
		return
	}

	neighbors := slices.DeleteFunc(slices.Clone(w.processing), func(t *task) bool { return !t.usesPython() || t.awaitsAbandoned(w) })
	hasCancelled := slices.ContainsFunc(a.runs, func(r abandonedRun) bool { return !r.Interrupted && !r.TimedOut })
	if a.isReleased || ((len(neighbors) > 0 || hasCancelled) && !w.isFrozen() && !m.hasWaitedFor(w, neighbors)) {
		return
	}

	// A task that has not started may still do so before the order arrives, so all are taken back.
	var keys []wire.Key
	for _, t := range slices.Clone(w.processing) {
		if t.usesPython() {
			keys = append(keys, t.key)
			m.displace(t, w, slices.Contains(neighbors, t))
		}
	}
	for _, r := range a.runs {
		keys = append(keys, r.Key)
	}

	a.isReleased = true
	m.runTransitions() // a worker interrupts only the runs that it has been told to free
	m.output.sendToWorker(w, &wire.InterruptRuns{Keys: keys, Release: true})
}

// hasWaitedFor reports whether some held interrupt has reached its limit.
func (m *Machine) hasWaitedFor(w *worker, neighbors []*task) bool {
	// Otherwise a long task would never finish among others that keep timing out.
	displaced := 0
	for _, t := range neighbors {
		if t.rare != nil {
			displaced = max(displaced, min(t.rare.displaced, 8))
		}
	}

	return slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool {
		limit, ok := m.holdLimit(w, r)
		return r.Held && (ok || len(neighbors) == 0) && m.event.now.Sub(r.since) >= limit<<(2*displaced)
	})
}

// holdLimit returns how long r's interrupt waits for its neighbors, and whether it may then displace those that are wanted.
func (m *Machine) holdLimit(w *worker, r abandonedRun) (limit time.Duration, mayDisplace bool) {
	if r.TimedOut && !w.wasAskedToStop(r.Key) {
		return max(cancelledRunGrace, w.abandoned.expectedWait), true
	}

	earlier := m.earlier.byKey[r.Key]
	return m.config.InterruptGrace, earlier == nil || !earlier.isOverdue || w.wasAskedToStop(r.Key)
}

// wasAskedToStop reports whether a user has recently interrupted a run of the key.
func (w *worker) wasAskedToStop(k wire.Key) bool {
	return slices.ContainsFunc(w.abandoned.interrupters, func(i interrupter) bool { return slices.Contains(i.keys, k) })
}

// displace takes t from w. It runs again once its run there, if any, has stopped.
func (m *Machine) displace(t *task, w *worker, isNeighbor bool) {
	if isNeighbor {
		t.rareFields().displaced++
	}
	if isNeighbor && t.is(flagStarted|flagRunning) {
		m.warnClient(submitterOf(t), fmt.Sprintf("a %s task is stopped and runs again, because it shares the process of worker %s with a task "+
			"that had to be interrupted; to avoid that, give each worker one thread", t.key.Prefix(), w.registration.Name))
	}

	m.earlier.add(t.key, w, m.event.now)
	m.transitions.recommend(t, Released)
}
