package state

import (
	"math/bits"
	"slices"
	"time"
)

const (
	// passDelay is how long a task keeps the memory that it waits for to itself. Tasks that
	// take short turns thus stay in priority order, which keeps few results in memory.
	passDelay = 500 * time.Millisecond

	// maxHeldQueues limits the work of looking for a task that fits.
	maxHeldQueues = 64
)

// A heldQueue holds ready tasks that did not fit and have similar needs, so that trying
// the first stands for trying them all.
type heldQueue struct {
	prefix    string
	sizeClass int // of the inputs
	queue     taskQueue
	tried     bool // in the current Schedule
}

// passing lets tasks that fit start ahead of the blocked task, which is the most urgent one
// that waits for running tasks.
//
// The blocked task cannot starve. Tasks with a significant need pass it only while the runs
// that did not pass it would block it anyway, so it waits for at most one more round of tasks.
type passing struct {
	blocked       Priority // identifies the blocked task; zero if there is none
	since         time.Duration
	need          int64
	waitsForTasks bool // it waits for a probe or to run alone, however much memory is free

	held        []*heldQueue
	open        bool  // the current Schedule has gone past the blocked task
	mostPassing int64 // most that passing runs may have held since the last collection
}

// A passKind says how a run started relative to the blocked task.
type passKind uint8

const (
	notPassed  passKind = iota
	passed              // while other runs blocked it
	passedLate          // while only passing runs blocked it
)

// firstReady returns the most urgent task in state Ready that has not been refused in the
// current Schedule, or nil.
func (m *Machine) firstReady() *Task {
	first := m.slots.ready.first()
	for _, h := range m.passing.held {
		t := h.queue.first()
		if t != nil && !h.tried && (first == nil || t.priority.less(&first.priority)) {
			first = t
		}
	}
	return first
}

// reset prepares for a Schedule.
func (p *passing) reset() {
	p.open = false
	if len(p.held) == 0 {
		return
	}

	p.held = slices.DeleteFunc(p.held, func(h *heldQueue) bool { return h.queue.len() == 0 })
	for _, h := range p.held {
		h.tried = false
	}
}

// lookPast sets aside a task that admit has refused, and reports whether to try less urgent ones.
func (m *Machine) lookPast(t *Task) bool {
	mem := &m.memory
	if m.freeSlots() <= 0 || mem.alone > 0 || mem.stall.expired || !mem.holding {
		return false
	}

	r := m.planRun(t)
	if !m.passing.open && !m.block(&r) {
		return false
	}

	if t.State == Ready {
		h := m.passing.heldQueueFor(&r)
		if h == nil {
			return false
		}

		h.tried = true
		if t.queue != &h.queue {
			t.queue.remove(t)
			h.queue.push(t)
		}
	}

	m.passing.open = true
	return true
}

// block makes r's task the blocked task, and reports whether others may pass it.
func (m *Machine) block(r *run) bool {
	mem := &m.memory
	if m.passing.blocked != r.task.priority {
		m.unblock()
		m.passing.blocked = r.task.priority
		m.passing.since = mem.now
		m.passing.mostPassing = 0
	}

	m.passing.need = r.need
	m.passing.waitsForTasks = r.alone || (r.probe && r.estimate.probing)

	switch _, _, hard := m.thresholds(); {
	case m.passing.waitsForTasks:
		hasEarlierRuns := slices.ContainsFunc(mem.runs, func(r run) bool { return r.passed == notPassed })
		return hasEarlierRuns && m.hasWaitedLong() // most probes end sooner
	case mem.writingBytes > 0 || mem.collecting:
		// If that is all it waits for, the results of passing tasks could keep it waiting forever.
		return m.expected()-m.resident()-m.garbage()+r.need > hard
	}
	return true
}

func (m *Machine) hasWaitedLong() bool { return m.memory.now-m.passing.since >= passDelay }

// unblock forgets the blocked task, and which runs passed it.
func (m *Machine) unblock() {
	if m.passing.blocked == (Priority{}) {
		return
	}

	m.passing.blocked = Priority{}
	for i := range m.memory.runs {
		m.memory.runs[i].passed = notPassed
	}
}

// heldQueueFor returns the queue for r's task, or nil if there are too many.
func (p *passing) heldQueueFor(r *run) *heldQueue {
	prefix := r.task.Key.Prefix()
	sizeClass := bits.Len64(uint64(r.inputs / large))
	for _, h := range p.held {
		if h.prefix == prefix && h.sizeClass == sizeClass {
			return h
		}
	}

	if len(p.held) >= maxHeldQueues {
		return nil
	}

	h := &heldQueue{prefix: prefix, sizeClass: sizeClass, queue: newTaskQueue()}
	p.held = append(p.held, h)
	return h
}

// mayPass reports whether r may go ahead of the blocked task, provided that it fits.
func (m *Machine) mayPass(r *run) bool {
	mem := &m.memory
	if r.alone || m.freeSlots() <= 0 {
		return false
	}

	r.passed = passed
	if !m.isBlockedWithoutPassing() {
		r.passed = passedLate
	}

	if r.probe && !m.probeMayPass(r) {
		return false
	}

	switch {
	case r.need < large:
		return true
	case r.passed == passedLate:
		return false
	case m.hasWaitedLong():
		return true
	}

	_, _, hard := m.thresholds()
	afterOthers := mem.unmanagedBeforeRuns() + m.resident() + mem.passingNeed()
	return afterOthers+r.need+m.passing.need <= hard
}

// probeMayPass reports whether a task with an unknown need may pass. It must be the only one
// that grows, so that it can be measured, and the only one that could delay the blocked task.
func (m *Machine) probeMayPass(r *run) bool {
	mem := &m.memory
	for i := range mem.runs {
		switch other := &mem.runs[i]; {
		case other.probe && other.passed != notPassed:
			return false
		case r.passed == passedLate && other.passed == passedLate && other.estimate.finished == 0:
			return false
		case !m.hasWaitedLong() && (other.probe || (other.need >= large && other.reached == 0)):
			return false
		}
	}
	return true
}

// measurePassing measures the runs that passed. A probe is charged all growth since its start.
// Otherwise unused reservations would hide its need, and its siblings would pass too.
func (m *Machine) measurePassing(peak int64) {
	mem := &m.memory
	for i := range mem.runs {
		r := &mem.runs[i]
		growth := peak - r.start - (mem.arrived - r.arrived)
		if r.probe && r.passed != notPassed && growth >= r.need+large {
			r.estimate.need = max(r.estimate.need, growth)
			r.estimate.inputs = max(r.estimate.inputs, r.inputs)
			r.proven = growth
			mem.reserve(r, growth)
		}
	}

	m.passing.mostPassing = max(m.passing.mostPassing, mem.passingNeed())
}

// passingNeed returns the reservations of the runs that passed the blocked task.
func (n *needs) passingNeed() (need int64) {
	for i := range n.runs {
		if r := &n.runs[i]; r.passed != notPassed {
			need += r.need
		}
	}
	return need
}

// isPassing reports whether a run that passed the blocked task is in progress.
func (n *needs) isPassing() bool {
	return slices.ContainsFunc(n.runs, func(r run) bool { return r.passed != notPassed })
}

// isBlockedWithoutPassing reports whether the blocked task would have to wait even if no
// run had passed it.
func (m *Machine) isBlockedWithoutPassing() bool {
	mem := &m.memory
	if m.passing.waitsForTasks {
		return true
	}

	var upcoming int64
	for i := range mem.runs {
		if r := &mem.runs[i]; r.passed == notPassed && r.expectsPeak(mem.now) {
			upcoming += r.need
		}
	}

	// Other reservations may be high only because passing runs keep them from falling, so
	// they count only as far as they are in use.
	before := mem.unmanagedBeforeRuns()
	passingNeed := mem.passingNeed()
	inUse := min(mem.reserved-passingNeed, mem.unmanaged-before-max(passingNeed, m.passing.mostPassing))
	held := max(upcoming, inUse)

	_, _, hard := m.thresholds()
	return held >= m.config.Memory.Limit/runningShare && before+held+m.passing.need > hard
}

// fetchMayPass reports whether to fetch d for a task that could then pass the blocked task.
func (m *Machine) fetchMayPass(d *Task) bool {
	if !m.passing.open || m.freeSlots() <= 0 || !m.hasWaitedLong() {
		return false
	}

	_, _, hard := m.thresholds()
	if m.copies.inFlightBytes >= large || m.expected()-m.resident()+d.Nbytes > hard {
		return false
	}

	// Inputs for a prefix that is held back would just be spilled.
	isUseful := func(w waiter) bool {
		prefix := w.task.Key.Prefix()
		return !w.outdated() && !slices.ContainsFunc(m.passing.held, func(h *heldQueue) bool { return h.prefix == prefix })
	}
	return slices.ContainsFunc(d.waiters, isUseful) && (d.Nbytes < large || m.isBlockedWithoutPassing())
}
