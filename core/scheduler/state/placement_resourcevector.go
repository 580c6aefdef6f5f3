package state

import (
	"math"

	"github.com/gdask/gdask/sdk/wire"
)

// This file summarizes workers and tasks as vectors of numbers, so that a search can rule out many workers with one
// comparison.

// resourceVector summarizes what a worker offers, or the most that any of several workers offers. The same type
// expresses the least that a task needs. It only rules workers out: one whose vector covers a need may still reject the
// task.
type resourceVector [dimCount]float32

// Dimensions of a resourceVector.
const (
	dimLevel      = iota // a loadLevel
	dimUnreserved        // 1 or 0
	dimMemory
	dimFreeMemory
	dimThreads
	dimFreeThreads
	dimResource // the resource that defines the set of workers, if one does
	dimFreeResource
	dimDeadline // when the worker stops, in seconds after the first registration
	dimCount
)

// loadLevel ranks workers by how readily they take another task.
type loadLevel int

const (
	levelNoWorker loadLevel = iota // an unused leaf of a resourceTree
	levelStopped                   // it accepts no tasks
	levelFull                      // it is running, but has no room
	levelReserved                  // it has room, but only for tasks that cannot delay another
	levelPipelineRoom
	levelFreeSlot
	levelIdleThread
)

// listLevel returns the level of the unreserved workers in one of the lists of workerIndex.available.
func listLevel(list int8) loadLevel { return levelIdleThread - loadLevel(list) }

// loadLevel returns w's current level.
func (w *worker) loadLevel() loadLevel {
	switch {
	case !w.acceptsTasks():
		return levelStopped
	case w.availability.list < 0:
		return levelFull
	case w.reservedFor != nil:
		return levelReserved
	}
	return listLevel(w.availability.list)
}

// offeredBy returns what w offers as a member of the set that s selects.
func (ix *workerIndex) offeredBy(w *worker, s selector) (has resourceVector) {
	set := func(field int, amount float64) {
		if amount > 0 { // NaN would spread through a tree
			has[field] = float32(amount)
		}
	}

	set(dimLevel, float64(w.loadLevel()))
	set(dimMemory, w.offers(wire.MemoryResource))
	set(dimFreeMemory, w.offers(wire.MemoryResource)-w.usedResources[wire.MemoryResource])
	set(dimThreads, w.offers(wire.ThreadsResource))
	set(dimFreeThreads, float64(w.nthreads-w.usedSlots()))

	if w.reservedFor == nil {
		has[dimUnreserved] = 1
	}
	if s.kind == hasResource {
		set(dimResource, w.offers(s.value))
		set(dimFreeResource, w.offers(s.value)-w.usedResources[s.value])
	}
	if s.kind == hasResource && has[dimFreeResource] == 0 { // the rest is of no use to the set's tasks
		has[dimFreeMemory] = 0
		has[dimFreeThreads] = 0
	}

	deadline := math.Inf(1)
	if left := w.registration.TimeLeft; left > 0 {
		deadline = w.registeredAt.Add(left).Sub(ix.sets.start).Seconds()
	}
	set(dimDeadline, deadline)
	return has
}

// needOf returns the least that a member of the set that s selects must offer to match a query.
func (ix *workerIndex) needOf(q *workerQuery, s selector) (need resourceVector) {
	// The margin covers the tolerance and rounding of the exact checks.
	set := func(field int, amount float64) { need[field] = float32(amount*(1-1e-6) - 2e-9) }

	rs := q.restrictions
	need[dimLevel] = float32(max(q.level, levelStopped))
	set(dimMemory, rs.resources[wire.MemoryResource])
	set(dimThreads, float64(rs.threads))

	if q.unreserved {
		need[dimUnreserved] = 1
	}
	if s.kind == hasResource {
		set(dimResource, rs.resources[s.value])
	}
	if rs.timeLimit > 0 && !q.onlySelects {
		set(dimDeadline, max(ix.timeLeftAt.Sub(ix.sets.start), 0).Seconds()+rs.timeLimit-1e-3)
	}
	if q.free == inUseOrFree {
		return need
	}

	set(dimFreeMemory, rs.resources[wire.MemoryResource])
	if rs.threads > 1 {
		set(dimFreeThreads, float64(rs.threads))
	}

	switch {
	case s.kind != hasResource:
	case rs.weighted || q.free == allFree:
		set(dimFreeResource, rs.resources[s.value])
	default:
		need[dimFreeResource] = 5e-10 // any free amount will do, as in hasResourcesLeft
	}
	return need
}

// covers reports whether v is at least need in every dimension.
func (v *resourceVector) covers(need *resourceVector) bool {
	for i := range v {
		if v[i] < need[i] {
			return false
		}
	}
	return true
}

// resourceTree finds the workers whose vector covers a need without visiting the others. It is a complete binary tree
// with its root at index 1. The second half holds the leaves, and every other node holds the maximum of its children.
type resourceTree []resourceVector

func (t resourceTree) leaves() int { return len(t) / 2 }

// set replaces a leaf, and updates its ancestors until one is unchanged.
func (t resourceTree) set(leaf int, value resourceVector) {
	for i := t.leaves() + leaf; t[i] != value; i /= 2 {
		t[i] = value
		if i == 1 {
			return
		}

		sibling := &t[i^1]
		for field := range value {
			value[field] = max(value[field], sibling[field])
		}
	}
}

// next returns the first leaf from the given one on that covers need, or -1.
func (t resourceTree) next(leaf int, need *resourceVector) int {
	if leaf >= t.leaves() {
		return -1
	}

	for i := t.leaves() + leaf; ; {
		switch {
		case !t[i].covers(need):
			// Skip this subtree: climb while it is a right child, and then move to the right sibling.
			for i%2 == 1 {
				i /= 2
			}
			if i == 0 {
				return -1
			}
			i++
		case i >= t.leaves():
			return i - t.leaves()
		default: // descend to the left child
			i *= 2
		}
	}
}
