package state

import "slices"

// waitEntry is a queue's entry in a waitList, and the root of a treap of such entries in the order
// of their first tasks. Each node knows the least that any queue below it needs, so a search skips
// the queues that a worker is too small for. A nil *waitEntry is an empty tree.
type waitEntry struct {
	restrictions *restrictions  // identifies the sleeping queue
	list         *waitList      // the list that contains the entry
	priority     [3]float64     // priority of the queue's first task
	serial       uint64         // unique; breaks ties
	need         resourceVector // the least that a worker must offer for that task

	left, right *waitEntry
	least       resourceVector // minimum of need over this subtree
}

func (e *waitEntry) before(other *waitEntry) bool {
	if order := slices.Compare(e.priority[:], other.priority[:]); order != 0 {
		return order < 0
	}
	return e.serial < other.serial
}

// weight balances the tree. It is a hash, since runs must be reproducible.
func (e *waitEntry) weight() uint64 {
	h := e.serial * 0x9e3779b97f4a7c15
	return (h ^ h>>32) * 0xd6e8feb86659fd93
}

// updated recomputes e.least, and returns e.
func (e *waitEntry) updated() *waitEntry {
	e.least = e.need
	for _, child := range [...]*waitEntry{e.left, e.right} {
		if child == nil {
			continue
		}
		for field := range e.least {
			e.least[field] = min(e.least[field], child.least[field])
		}
	}
	return e
}

// insert returns the tree with a new entry added.
func (e *waitEntry) insert(added *waitEntry) *waitEntry {
	switch {
	case e == nil || added.weight() > e.weight():
		added.left, added.right = e.split(added)
		return added.updated()
	case added.before(e):
		e.left = e.left.insert(added)
	default:
		e.right = e.right.insert(added)
	}
	return e.updated()
}

// remove returns the tree without one of its entries.
func (e *waitEntry) remove(removed *waitEntry) *waitEntry {
	switch {
	case e == removed:
		return e.left.join(e.right)
	case removed.before(e):
		e.left = e.left.remove(removed)
	default:
		e.right = e.right.remove(removed)
	}
	return e.updated()
}

// split divides the tree into the entries before and after pivot.
func (e *waitEntry) split(pivot *waitEntry) (before, after *waitEntry) {
	if e == nil {
		return nil, nil
	}

	if e.before(pivot) {
		e.right, after = e.right.split(pivot)
		return e.updated(), after
	}

	before, e.left = e.left.split(pivot)
	return before, e.updated()
}

// join combines the tree with one whose entries all come later.
func (e *waitEntry) join(later *waitEntry) *waitEntry {
	switch {
	case e == nil:
		return later
	case later == nil:
		return e
	case e.weight() > later.weight():
		e.right = e.right.join(later)
		return e.updated()
	}

	later.left = e.join(later.left)
	return later.updated()
}

// firstCoveredBy returns the first entry whose need is covered, or nil.
func (e *waitEntry) firstCoveredBy(has *resourceVector) *waitEntry {
	if e == nil || !has.covers(&e.least) {
		return nil
	}

	if first := e.left.firstCoveredBy(has); first != nil {
		return first
	}
	if has.covers(&e.need) {
		return e
	}
	return e.right.firstCoveredBy(has)
}

func (e *waitEntry) size() int {
	if e == nil {
		return 0
	}
	return e.left.size() + 1 + e.right.size()
}
