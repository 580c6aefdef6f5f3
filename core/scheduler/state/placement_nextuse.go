package state

import "github.com/gdask/gdask/sdk/wire"

// A worker knows only its assigned tasks, so by itself it can only spill the least recently used value. In a graph, that
// is often the one that is needed next. Each assignment therefore says when the task's result and inputs are read again.

const (
	// maxComparedReaders limits the dependents that are searched for the next one. A value with more is read again soon.
	maxComparedReaders = 32

	// minPlannedBytes is the size of results and inputs below which Go tasks are too short to pay for the search.
	minPlannedBytes = 32 << 10
)

// nextUses returns the forecasts for t, which has been assigned to w, or nil if w has no use for them.
func nextUses(t *task, w *worker) *wire.NextUses {
	isIndependent := len(t.dependents) == 0 && len(t.dependencies) == 0
	if isIndependent || w.registration.MemoryLimit <= 0 || w.isDaskWorker() || !t.mayHandleLargeValues() {
		return nil
	}

	uses := &wire.NextUses{Result: t.nextUseAfter(t), Inputs: make([]int64, len(t.dependencies))}
	for i := range t.dependencies {
		uses.Inputs[i] = t.dependencies[i].task.nextUseAfter(t)
	}
	return uses
}

// mayHandleLargeValues reports whether t's result or inputs may be worth spilling. In Dask's graphs, a prefix such as
// getitem says nothing about that.
func (t *task) mayHandleLargeValues() bool {
	if t.restrictions.runtime == pythonRuntime || t.prefix.meanBytes >= minPlannedBytes {
		return true
	}

	for i := range t.dependencies {
		if t.dependencies[i].task.nbytes >= minPlannedBytes {
			return true
		}
	}
	return false
}

// nextUseAfter returns how far after the assigned task t's result is read again. It ignores the readers that the
// worker already has.
func (t *task) nextUseAfter(assigned *task) int64 {
	if len(t.dependents) > maxComparedReaders {
		return 1
	}

	var next *task
	for i := range t.dependents {
		reader := t.dependents[i].task
		isPending := reader.state.active() && reader.processingOn != assigned.processingOn
		if isPending && (next == nil || comparePriority(reader, next) < 0) {
			next = reader
		}
	}

	switch {
	case next == nil && t.whoWants.len() == 0:
		return wire.NoNextUse
	case next == nil || next.priority[0] != assigned.priority[0] || next.priority[1] != assigned.priority[1]:
		return wire.UnknownNextUse // positions in different graphs cannot be compared
	}
	return max(int64(next.priority[2]-assigned.priority[2]), 1)
}
