package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file decides what a drain with Retire.Restarts, or of a frozen process, may give up.

// mustKeep returns the unsaved results that the drain may not lose. It modifies its argument.
func (r *retireOperation) mustKeep(q *operationQueue, unsaved []wire.Key) []wire.Key {
	if !r.Restarts {
		return unsaved
	}

	search := recomputation{isAvailable: func(t *task) bool { return t.activeReplicas() > 0 }, known: map[*task]bool{}}
	unsaved = slices.DeleteFunc(unsaved, func(k wire.Key) bool { return search.canObtain(q.tasks.Get(k)) })
	q.budget -= len(search.known)
	return unsaved
}

// givenUp returns a test for the results that the drain does not try to copy, because a stuck run holds the GIL. Inputs
// in memory count as available, since the drain either saves them or finds that they can be recomputed too.
func (r *retireOperation) givenUp() func(*task) bool {
	search := recomputation{isAvailable: func(t *task) bool { return t.state == Memory }, known: map[*task]bool{}}
	return func(t *task) bool { return r.worker.python.switching.isFrozen() && search.canRecompute(t) }
}

// recomputation finds the results that can be computed again from the available ones.
type recomputation struct {
	isAvailable func(*task) bool
	known       map[*task]bool // answers of canRecompute, since results share dependencies
}

func (r recomputation) canObtain(t *task) bool { return r.isAvailable(t) || r.canRecompute(t) }

func (r recomputation) canRecompute(t *task) bool {
	if can, ok := r.known[t]; ok {
		return can
	}

	isLost := func(e edge) bool { return !r.canObtain(e.task) }
	r.known[t] = t.hasRunSpec() && !t.is(flagActor|flagLostDependencies) && !slices.ContainsFunc(t.dependencies, isLost)
	return r.known[t]
}

// remainingWork returns what w would take with it if it exited now.
func (w *worker) remainingWork() (work status.InterruptedWork) {
	for _, t := range w.processing {
		work.Tasks = append(work.Tasks, t.key.String())
	}

	for _, t := range w.hasWhat {
		if t.is(flagActor) {
			work.Actors = append(work.Actors, t.key.String())
		} else if t.activeReplicas() == 0 {
			work.Results++
		}
	}
	return work
}

// ExpectRestart reports that a worker's nanny has been asked to start it again.
type ExpectRestart struct{ Address string }

func (e ExpectRestart) apply(m *Machine) {
	if w := m.workers.byAddress[e.Address]; w != nil {
		m.expectRestart(w)
	}
}

func (s *shared) expectRestart(w *worker) {
	if s.workers.restarting == nil {
		s.workers.restarting = map[string]clock.Time{}
	}

	maps.DeleteFunc(s.workers.restarting, func(_ string, until clock.Time) bool { return s.event.now.After(until) })
	s.workers.restarting[w.registration.Nanny] = s.event.now.Add(restartTime)
}

// expectsWorker reports whether a worker is starting, or a nanny is about to start one again.
func (s *shared) expectsWorker() bool {
	for _, until := range s.workers.restarting {
		if s.event.now.Before(until) {
			return true
		}
	}
	return slices.ContainsFunc(s.workers.list, func(w *worker) bool { return w.duty == Starting })
}
