package state

import "github.com/gdask/gdask/sdk/helper/heap"

// orderedSize is the size in bytes from which a value's place in the spill order depends on
// the tasks that need it. For smaller values, that would cost more than it saves.
const orderedSize = 32 << 10

// spillOrder holds the spillable values. They are spilled in this order:
//
//  1. Values that no task is known to need, least recently used first.
//  2. Inputs of tasks that are not assigned yet, starting with the one that is read last.
//  3. Inputs of assigned tasks that have not started, starting with the least urgent task.
//  4. Results and inputs of the tasks that finished last, since the scheduler is about to
//     free them or to assign their dependents.
//
// Inputs of running tasks are not spilled, because that would free nothing.
type spillOrder struct {
	// head and tail are the ends of the list of values that are in neither heap. It is linked
	// through their tasks, most recently used first.
	head, tail *Task

	planned  heap.Heap[*Task] // last to be read first
	expiring []*Task          // added by expectRelease, and cleared by each periodic sample
	needed   heap.Heap[*Task] // least urgent first
	finished uint32           // number of runs; see Task.usedAt
}

func newSpillOrder() spillOrder {
	setIndex := func(t *Task, index int) { t.index = index }
	return spillOrder{
		planned: heap.NewIndexed(isReadLater, setIndex),
		needed:  heap.NewIndexed(func(a, b *Task) bool { return b.priority.less(&a.priority) }, setIndex),
	}
}

func (o *spillOrder) hasSpillable() bool {
	return o.tail != nil || o.planned.Len() > 0 || o.needed.Len() > 0
}

// isNeeded reports whether t's value belongs in spillOrder.needed.
func (t *Task) isNeeded() bool { return t.dependents > 0 && t.Nbytes >= orderedSize }

func (m *Machine) addToSpillList(t *Task) {
	t.location = spillable
	t.needed = t.isNeeded()
	if t.needed {
		m.memory.needed.Push(t)
		return
	}

	// A small value without a next use is about to be read or freed, so it must not be the first to go.
	t.planned = t.nextUse.planned || (t.nextUse.never && t.Nbytes < orderedSize)
	if t.planned {
		m.memory.planned.Push(t)
		return
	}

	t.older = m.memory.head
	t.newer = nil

	if t.older != nil {
		t.older.newer = t
	} else {
		m.memory.tail = t
	}
	m.memory.head = t
}

func (m *Machine) removeFromSpillList(t *Task) {
	if t.needed {
		t.needed = false
		m.memory.needed.Remove(t.index)
		return
	}

	if t.planned {
		t.planned = false
		m.memory.planned.Remove(t.index)
		return
	}

	if t.newer != nil {
		t.newer.older = t.older
	} else {
		m.memory.head = t.older
	}

	if t.older != nil {
		t.older.newer = t.newer
	} else {
		m.memory.tail = t.newer
	}

	t.older = nil
	t.newer = nil
}

// markNeeded records that a task with the given priority was assigned that needs d's value.
func (m *Machine) markNeeded(d *Task, priority *Priority, next nextUse) {
	if d.Nbytes < orderedSize && next == d.nextUse {
		return
	}

	listed := d.location == spillable
	if listed {
		m.removeFromSpillList(d)
	}

	d.nextUse = next
	if d.dependents == 1 || priority.less(&d.priority) {
		d.priority = *priority
	}

	if listed {
		m.addToSpillList(d)
	}
}

// markUnneeded records that no assigned task needs d's value anymore.
func (m *Machine) markUnneeded(d *Task) {
	if d.needed {
		m.removeFromSpillList(d)
		m.addToSpillList(d)
		d.usedAt = m.memory.finished
	}
	if d.nextUse.never {
		m.expectRelease(d)
	}
}

// isFresh reports whether t was produced or used by one of the tasks that finished last.
func (m *Machine) isFresh(t *Task) bool {
	return t.usedAt != 0 && m.memory.finished-t.usedAt < 2*uint32(m.config.NThreads)
}

// spillBytes spills values until they total need bytes. It spares the inputs of next, which
// is about to start and may be nil.
func (m *Machine) spillBytes(need int64, next *Task) {
	mem := &m.memory
	spill := func(t *Task) {
		need -= max(t.Nbytes, 1)
		m.spill(t)
	}

	spillUnneeded := func(includeFresh bool) {
		for t := mem.tail; t != nil && need > 0 && m.canWrite() && (includeFresh || !m.isFresh(t)); {
			newer := t.newer
			if t.pins == 0 {
				spill(t)
			}
			t = newer
		}
	}

	spillFrom := func(values *heap.Heap[*Task], spare func(*Task) bool) {
		var spared []*Task
		for need > 0 && values.Len() > 0 && m.canWrite() {
			if t := values.First(); t.pins > 0 || spare(t) {
				spared = append(spared, values.Pop())
			} else {
				spill(t)
			}
		}

		for _, t := range spared {
			values.Push(t)
		}
	}

	spillUnneeded(false)
	spillFrom(&mem.planned, m.isFresh)

	if need > 0 && mem.needed.Len() > 0 {
		inUse := m.inputsInUse(next)
		spillFrom(&mem.needed, func(t *Task) bool { return inUse[t] })
	}

	spillFrom(&mem.planned, func(*Task) bool { return false })
	spillUnneeded(true)
}

// inputsInUse returns the spillable inputs of the running tasks and of next, which may be nil.
func (m *Machine) inputsInUse(next *Task) map[*Task]bool {
	inUse := make(map[*Task]bool)
	add := func(t *Task) {
		for _, d := range t.Deps {
			if d.needed {
				inUse[d] = true
			}
		}
	}
	for i := range m.memory.runs {
		add(m.memory.runs[i].task)
	}

	if next != nil {
		add(next)
	}
	return inUse
}
