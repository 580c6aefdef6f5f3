package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Check returns an error that lists every violated invariant. Tests call it after
// applying events.
func (m *Machine) Check() error {
	var errs []error
	report := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	dependents := make(map[*Task]int)
	var slots, extra, longRunning, fetching, missing, memory int
	var managed int64
	var held valueCounts
	for t := range m.tasks.All() {
		if m.tasks.Get(t.Key) != t {
			report("task %q is stored under the wrong key", t.Key)
		}

		for _, d := range t.Deps {
			dependents[d]++
		}

		if t.hasSlot {
			slots++
			extra += int(t.extraSlots)
		}

		switch t.State {
		case Fetch:
			fetching++
		case Missing:
			missing++
		case Memory:
			memory++
			managed += t.Nbytes
			held.add(t)
		case LongRunning:
			longRunning++
		case Cancelled, Resumed:
			if t.previous == LongRunning {
				longRunning++
			}
		}

		if err := m.checkTask(t); err != nil {
			errs = append(errs, err)
		}
	}

	for _, o := range m.slots.overdue {
		if o.hasSlot {
			slots++
			extra += int(o.extraSlots)
		}
	}

	if extra != m.slots.extra || (extra > 0 && m.freeSlots() < 0) {
		report("extra slots %d/%d, %d slots free", extra, m.slots.extra, m.freeSlots())
	}

	for t := range m.tasks.All() {
		if dependents[t] != int(t.dependents) {
			report("task %q has %d dependents, but its counter is %d", t.Key, dependents[t], t.dependents)
		}
	}

	if slots != m.slots.executing || longRunning != m.slots.longRunning ||
		fetching != m.copies.fetching || missing != m.copies.missing {
		report("slots %d/%d, long-running %d/%d, fetch %d/%d, missing %d/%d",
			slots, m.slots.executing, longRunning, m.slots.longRunning,
			fetching, m.copies.fetching, missing, m.copies.missing)
	}

	if memory != m.stats.InMemory || managed != m.stats.Managed {
		report("in memory %d/%d, bytes %d/%d", memory, m.stats.InMemory, managed, m.stats.Managed)
	}
	if err := m.checkPeers(); err != nil {
		errs = append(errs, err)
	}
	if err := m.checkMemory(held); err != nil {
		errs = append(errs, err)
	}

	m.checkResources(report)
	m.checkRuns(report)
	return errors.Join(errs...)
}

// checkResources verifies that free and used resources add up to the worker's total.
func (m *Machine) checkResources(report func(format string, args ...any)) {
	total := make(map[string]float64)
	maps.Copy(total, m.config.Resources)
	total[wire.MemoryResource] = float64(m.config.ReservableMemory)

	free := maps.Clone(total)
	use := func(used wire.Resources) {
		for name, n := range used {
			free[name] -= n
		}
	}
	for t := range m.tasks.All() {
		use(t.usedResources)
	}
	for _, o := range m.slots.overdue {
		use(o.usedResources)
	}

	for name, n := range m.slots.freeResources {
		if d := free[name] - n; d > 1e-9 || d < -1e-9 {
			report("resource %s: %v recorded as free, but %v unused", name, n, free[name])
		}
		if n < 0 || n > total[name] {
			report("resource %s: %v free of %v", name, n, total[name])
		}
	}
}

// checkRuns verifies the reservations, and that work is held back only while something that
// can end the wait is in progress.
func (m *Machine) checkRuns(report func(format string, args ...any)) {
	mem := &m.memory
	var want needs
	running := make(map[*estimate]int)
	probing := make(map[*estimate]bool)
	for i := range mem.runs {
		r := &mem.runs[i]
		if int(r.task.run) != i+1 || !r.task.hasSlot || r.need < 0 || (r.probe && probing[r.estimate]) {
			report("task %q, %s: invalid reservation of %d bytes", r.task.Key, r.task.State, r.need)
		}

		want.reserved += r.need
		running[r.estimate]++
		if r.alone {
			want.alone++
		}
		probing[r.estimate] = probing[r.estimate] || r.probe
	}

	if want.reserved != mem.reserved || want.alone != mem.alone {
		report("reserved bytes %d/%d, tasks that run alone %d/%d", want.reserved, mem.reserved, want.alone, mem.alone)
	}

	for prefix, e := range mem.estimates {
		if e.running != running[e] || e.probing != probing[e] || e.need < 0 || e.inputs < 0 {
			report("prefix %s: %d runs, but its estimate is %+v", prefix, running[e], *e)
		}
	}

	isFreeing := mem.writingBytes > 0 || mem.collecting || len(mem.expiring) > 0
	if mem.holding && m.slots.executing == 0 && m.copies.inFlight == 0 && !isFreeing {
		report("work is held back, but nothing is in progress that could free memory")
	}
}

// checkPeers verifies each peer's value count and the consistency of the peer list.
func (m *Machine) checkPeers() error {
	values := make(map[*peer]int)
	inFlight := 0
	inFlightBytes := int64(0)
	for t := range m.tasks.All() {
		for _, p := range t.whoHas {
			values[p]++
		}
	}

	for _, p := range m.copies.peerList {
		if m.copies.peers[p.address] != p || values[p] != p.values {
			return fmt.Errorf("peer %s holds %d values, but its counter is %d", p.address, values[p], p.values)
		}

		if p.inFlight {
			inFlight++
			inFlightBytes += p.inFlightBytes
		}
		delete(values, p)
	}

	if len(values) > 0 || len(m.copies.peers) != len(m.copies.peerList) {
		return fmt.Errorf("%d forgotten peers still hold values; %d/%d peers are listed",
			len(values), len(m.copies.peerList), len(m.copies.peers))
	}
	if inFlight != m.copies.inFlight || inFlightBytes != m.copies.inFlightBytes {
		return fmt.Errorf("in-flight peers %d/%d, bytes %d/%d",
			inFlight, m.copies.inFlight, inFlightBytes, m.copies.inFlightBytes)
	}

	return nil
}

// checkTask verifies the invariants for t's current state.
func (m *Machine) checkTask(t *Task) error {
	problem := ""
	switch t.State {
	case Released:
		if t.dependents == 0 {
			problem = "released but has no dependents"
		}
	case Waiting:
		if t.missingInputs <= 0 || t.Msg == nil || t.queue != nil {
			problem = "has no missing inputs, has no compute message, or is queued"
		} else if n := t.countMissingInputs(); n != int(t.missingInputs) {
			problem = fmt.Sprintf("waiting for %d inputs, but %d are missing", t.missingInputs, n)
		} else if slices.ContainsFunc(t.Deps, func(d *Task) bool { return d.State == Released && t.waitsFor(d) }) {
			problem = "waiting for an input that is not being fetched"
		}
	case Ready, Constrained:
		if t.queue == nil || t.queue.tasks.Items()[t.index] != t || t.Msg == nil {
			problem = "not in any queue"
		}
	case Fetch:
		if len(t.whoHas) == 0 || (t.dependents == 0 && !t.replicaWanted) {
			problem = "has no holders or is not needed"
		}
	case Flight:
		if t.source == nil || (t.dependents == 0 && !t.replicaWanted) {
			problem = "in flight but not needed"
		}
	case Missing:
		if t.dependents == 0 && !t.replicaWanted {
			problem = "being located but not needed"
		}
	case Resumed:
		if t.next == Fetch && t.dependents == 0 && !t.replicaWanted {
			problem = "will be fetched after its run but is not needed"
		}
	case Executing:
		if !t.hasSlot || t.Msg == nil {
			problem = "has no slot"
		}
	case Memory, Error:
		if t.hasSlot || len(t.Deps) > 0 || t.queue != nil {
			problem = "still has a slot or inputs after its run"
		}
	case Rescheduled, Forgotten:
		problem = "left in a transient state"
	}

	if problem == "" && t.Hosted && (t.State != Memory || t.location == onDisk) {
		problem = "marked as hosted but has no value in a program host"
	}
	if problem == "" && t.Actor && t.location != noValue {
		problem = "actor is eligible for spilling"
	}
	if problem == "" && len(t.whoHas) > 0 && !t.mayBeCopied() {
		problem = "has holders but is not being fetched"
	}
	if problem == "" && t.hasSlot && !t.Running() {
		problem = "occupies a slot but is not running"
	}

	if problem == "" {
		return nil
	}

	return fmt.Errorf("task %q, %s: %s", t.Key, t.State, problem)
}

// mayBeCopied reports whether t is in a state in which its holders may be tracked.
func (t *Task) mayBeCopied() bool {
	switch t.State {
	case Fetch, Flight, Missing, Cancelled, Resumed:
		return true
	}
	return false
}

// countMissingInputs returns the number of inputs that a waiting task still needs.
func (t *Task) countMissingInputs() int {
	n := 0
	for _, d := range t.Deps {
		if d.State != Memory && t.waitsFor(d) {
			n++
		}
	}
	return n
}

// waitsFor reports whether t is registered as a waiter on d.
func (t *Task) waitsFor(d *Task) bool {
	return slices.ContainsFunc(d.waiters, func(w waiter) bool { return w.task == t && w.epoch == t.epoch })
}

// valueCounts holds per-location totals, recomputed from scratch.
type valueCounts struct {
	spillable     int
	onDisk        int
	writingBytes  int64
	spilledMemory int64
	files         int64
}

func (c *valueCounts) add(t *Task) {
	switch t.location {
	case spillable:
		c.spillable++
	case beingWritten:
		c.writingBytes += t.Nbytes
	case onDisk:
		c.onDisk++
		c.spilledMemory += t.Nbytes
		c.files += t.diskBytes
	}
}

// checkMemory verifies the spill list and the size totals.
func (m *Machine) checkMemory(want valueCounts) error {
	n := 0
	var newer *Task
	for t := m.memory.head; t != nil; t = t.older {
		n++
		if t.location != spillable || t.newer != newer || t.State != Memory || t.needed || t.planned || t.isNeeded() {
			return fmt.Errorf("task %q, %s: invalid spill list entry", t.Key, t.State)
		}
		newer = t
	}

	for i, t := range m.memory.needed.Items() {
		n++
		if t.location != spillable || t.index != i || t.State != Memory || !t.needed || !t.isNeeded() {
			return fmt.Errorf("task %q, %s: invalid entry among the needed values", t.Key, t.State)
		}
	}

	for i, t := range m.memory.planned.Items() {
		n++
		if t.location != spillable || t.index != i || t.State != Memory || !t.planned || t.isNeeded() {
			return fmt.Errorf("task %q, %s: invalid entry among the planned values", t.Key, t.State)
		}
	}

	if m.memory.tail != newer || n != want.spillable {
		return fmt.Errorf("spill list has %d values, expected %d", n, want.spillable)
	}

	s := &m.stats
	if want.writingBytes != m.memory.writingBytes || want.onDisk != s.OnDisk ||
		want.spilledMemory != s.SpilledMemory || want.files != s.SpilledDisk {
		return fmt.Errorf("bytes being written %d/%d, values on disk %d/%d, spilled bytes %d/%d, file bytes %d/%d",
			want.writingBytes, m.memory.writingBytes, want.onDisk, s.OnDisk,
			want.spilledMemory, s.SpilledMemory, want.files, s.SpilledDisk)
	}

	return nil
}
