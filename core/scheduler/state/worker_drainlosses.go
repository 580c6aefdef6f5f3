package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file decides what a drain with Retire.Restarts, or of a frozen process, may give up.

// mustKeep returns the unsaved results that the drain may not lose. It modifies its argument.
func (r *retireOperation) mustKeep(q *operationQueue, unsaved []wire.Key) []wire.Key {
	if !r.Restarts {
		return unsaved
	}

	known := map[*task]bool{}
	unsaved = slices.DeleteFunc(unsaved, func(k wire.Key) bool { return q.tasks.Get(k).survivesDrains(known) })
	q.budget -= len(known)
	return unsaved
}

// survivesDrains reports whether t's result is on a worker that stays, or can be recomputed from such results. It keeps
// its answers in known, since results share dependencies.
func (t *task) survivesDrains(known map[*task]bool) bool {
	if t.activeReplicas() > 0 {
		return true
	}
	if survives, ok := known[t]; ok {
		return survives
	}

	isLost := func(e edge) bool { return !e.task.survivesDrains(known) }
	known[t] = t.canRunAgain() && !slices.ContainsFunc(t.dependencies, isLost)
	return known[t]
}

func (t *task) canRunAgain() bool { return t.hasRunSpec() && !t.is(flagActor|flagLostDependencies) }

// givenUp returns a test for the results that the drain does not try to copy, because a stuck run holds the GIL.
func (r *retireOperation) givenUp() func(*task) bool {
	known := map[*task]bool{}
	return func(t *task) bool { return r.worker.python.switching.isFrozen() && t.canBeRecomputed(known) }
}

// canBeRecomputed reports whether t can run again, provided that the results in memory are saved or recomputed too. It
// keeps its answers in known, since results share dependencies.
func (t *task) canBeRecomputed(known map[*task]bool) bool {
	if can, ok := known[t]; ok {
		return can
	}

	isLost := func(e edge) bool { return e.task.state != Memory && !e.task.canBeRecomputed(known) }
	known[t] = t.canRunAgain() && !slices.ContainsFunc(t.dependencies, isLost)
	return known[t]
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
