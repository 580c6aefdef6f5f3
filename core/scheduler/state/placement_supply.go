package state

import (
	"math"

	"github.com/gdask/gdask/sdk/wire"
)

// supply summarizes what a worker offers, or the most that any of several workers offers. The same
// type expresses the least that a task needs. It only rules workers out: one whose supply covers a
// need may still reject the task.
type supply [supplyFields]float32

// Indexes into supply.
const (
	supplyLevel      = iota // a loadLevel
	supplyUnreserved        // 1 or 0
	supplyMemory
	supplyFreeMemory
	supplyThreads
	supplyFreeThreads
	supplyResource // the resource that defines the set of workers, if one does
	supplyFreeResource
	supplyDeadline // when the worker stops, in seconds after the first registration
	supplyFields
)

// loadLevel ranks workers by how readily they take another task.
type loadLevel int

const (
	levelNoWorker loadLevel = iota // an unused leaf of a supplyTree
	levelStopped
	levelFull
	levelReserved // it has room, but only for tasks that cannot delay another
	levelPipelineRoom
	levelFreeSlot
	levelIdleThread
)

// listLevel returns the level of the unreserved workers in one of the lists of workerIndex.available.
func listLevel(list int8) loadLevel { return levelIdleThread - loadLevel(list) }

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

// supplyOf returns what w offers as a member of the set that s selects.
func (ix *workerIndex) supplyOf(w *worker, s selector) (has supply) {
	set := func(field int, amount float64) {
		if amount > 0 { // NaN would spread through a tree
			has[field] = float32(amount)
		}
	}

	set(supplyLevel, float64(w.loadLevel()))
	set(supplyMemory, w.offers(wire.MemoryResource))
	set(supplyFreeMemory, w.offers(wire.MemoryResource)-w.usedResources[wire.MemoryResource])
	set(supplyThreads, w.offers(wire.ThreadsResource))
	set(supplyFreeThreads, float64(w.nthreads-w.usedSlots()))

	if w.reservedFor == nil {
		has[supplyUnreserved] = 1
	}
	if s.kind == hasResource {
		set(supplyResource, w.offers(s.value))
		set(supplyFreeResource, w.offers(s.value)-w.usedResources[s.value])
	}
	if s.kind == hasResource && has[supplyFreeResource] == 0 { // the rest is of no use to the set's tasks
		has[supplyFreeMemory] = 0
		has[supplyFreeThreads] = 0
	}

	deadline := math.Inf(1)
	if left := w.registration.TimeLeft; left > 0 {
		deadline = w.registeredAt.Add(left).Sub(ix.sets.start).Seconds()
	}
	set(supplyDeadline, deadline)
	return has
}

// needOf returns the least supply with which a member of the set that s selects can match a query.
func (ix *workerIndex) needOf(q *workerQuery, s selector) (need supply) {
	// The margin covers the tolerance and rounding of the exact checks.
	set := func(field int, amount float64) { need[field] = float32(amount*(1-1e-6) - 2e-9) }

	l := q.restrictions
	need[supplyLevel] = float32(max(q.level, levelStopped))
	set(supplyMemory, l.resources[wire.MemoryResource])
	set(supplyThreads, float64(l.threads))

	if q.unreserved {
		need[supplyUnreserved] = 1
	}
	if s.kind == hasResource {
		set(supplyResource, l.resources[s.value])
	}
	if l.seconds > 0 && !q.onlySelects {
		set(supplyDeadline, max(ix.timeLeftAt.Sub(ix.sets.start), 0).Seconds()+l.seconds-1e-3)
	}
	if q.free == inUseOrFree {
		return need
	}

	set(supplyFreeMemory, l.resources[wire.MemoryResource])
	if l.threads > 1 {
		set(supplyFreeThreads, float64(l.threads))
	}

	switch {
	case s.kind != hasResource:
	case l.weighted || q.free == allFree:
		set(supplyFreeResource, l.resources[s.value])
	default:
		need[supplyFreeResource] = 5e-10 // see hasResourcesLeft
	}
	return need
}

func (s *supply) covers(need *supply) bool {
	for i := range s {
		if s[i] < need[i] {
			return false
		}
	}
	return true
}

// supplyTree finds the workers whose supply covers a need without visiting the others. It is a
// complete binary tree with its root at index 1. The second half holds the leaves, and every other
// node holds the maximum of its children.
type supplyTree []supply

func (t supplyTree) leaves() int { return len(t) / 2 }

func (t supplyTree) set(leaf int, value supply) {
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
func (t supplyTree) next(leaf int, need *supply) int {
	if leaf >= t.leaves() {
		return -1
	}

	for i := t.leaves() + leaf; ; {
		switch {
		case !t[i].covers(need):
			for i%2 == 1 {
				i /= 2
			}
			if i == 0 {
				return -1
			}
			i++
		case i >= t.leaves():
			return i - t.leaves()
		default:
			i *= 2
		}
	}
}
