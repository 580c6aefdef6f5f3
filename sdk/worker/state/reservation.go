package state

import "time"

const (
	// settleTime is how long a run must stay far below its peak before its reservation
	// falls. The unused part then halves once per settleTime, so the more the worker would
	// be overcommitted by another peak, the longer it waits.
	settleTime = 2 * time.Second

	// minLeadTime is how long a reservation is kept for a peak that has yet to come.
	minLeadTime = 10 * time.Second

	// peakTimeFactor multiplies the times that the runs of a prefix took to reach a peak.
	peakTimeFactor = 3
)

// peakTimes records when the runs of a prefix reach their peaks.
type peakTimes struct {
	lead time.Duration // longest time from the start of a run to its highest peak
	gap  time.Duration // longest time between two peaks of a run
}

// usage compares a run's reservation with the memory that it uses.
type usage struct {
	requested int64 // the reservation never falls below this; see wire.ComputeTask.Memory
	former    int64 // the reservation before it fell, or 0 if it has not fallen
	reached   int64 // highest peak so far, or 0 before the first
	recent    int64 // most that all runs used together since the last peak or fall
	neighbors int64 // most that the other runs reserved since the last collection
	dipped    bool  // use has been far below the reservation since the last peak

	startedAt time.Duration
	peakedAt  time.Duration // last time at a peak
	loweredAt time.Duration
}

// isNear reports whether use is close enough to level to count as a peak.
func isNear(use, level int64) bool { return use >= level-level/4 }

// unmanagedBeforeRuns returns the unmanaged memory that does not belong to running tasks.
func (mem *memory) unmanagedBeforeRuns() int64 {
	before := mem.unmanaged
	for i := range mem.runs {
		before = min(before, mem.runs[i].unmanaged)
	}
	return before
}

// ownUse returns the part of used, the memory of all runs, that the reservations of the
// runs other than r do not explain.
func (n *needs) ownUse(r *run, used int64) int64 { return used - (n.reserved - r.need) }

// certainUse is like ownUse, but also discounts what finished runs may have left behind.
func (n *needs) certainUse(r *run, used int64) int64 {
	r.neighbors = max(r.neighbors, n.reserved-r.need)
	return used - r.neighbors
}

// forgetFinishedRuns is called after a collection, which has released what they left behind.
func (m *Machine) forgetFinishedRuns() {
	m.passing.mostPassing = 0
	for i := range m.memory.runs {
		m.memory.runs[i].neighbors = 0
	}
}

// expectsPeak reports whether r is at a peak or may soon reach one.
func (r *run) expectsPeak(now time.Duration) bool {
	switch {
	case !r.measured:
		return true
	case r.reached == 0:
		return now-r.startedAt < max(minLeadTime, peakTimeFactor*r.estimate.lead)
	}
	return now-r.peakedAt < max(settleTime, peakTimeFactor*r.estimate.gap)
}

// hasUnknownNeighbor reports whether growth could be due to a run that started after r's
// last peak, and whose prefix has yet to show its whole need.
func (n *needs) hasUnknownNeighbor(r *run) bool {
	for i := range n.runs {
		other := &n.runs[i]
		isNew := !other.measured || other.startedAt > r.peakedAt
		if other != r && isNew && other.estimate.finished == 0 && other.former == 0 {
			return true
		}
	}
	return false
}

// raiseReservation raises r's reservation to the need that the growth of the process
// suggests, as far as running tasks use that memory. The results of other tasks also make
// the process grow during a long run.
func (n *needs) raiseReservation(r *run, need, used int64) {
	if need < large || r.former > 0 {
		return
	}

	n.reserve(r, max(r.need, min(need, n.ownUse(r, used))))
	r.proven = max(r.proven, min(need, r.need))
}

// restoreReservations raises the fallen reservations of runs that grow again.
func (m *Machine) restoreReservations(used int64) {
	mem := &m.memory
	for i := range mem.runs {
		r := &mem.runs[i]
		own := mem.certainUse(r, used)
		if r.former == 0 || own < r.need+large || mem.hasUnknownNeighbor(r) {
			continue
		}

		if isNear(own, r.former) {
			own = r.former
			r.former = 0
		}
		r.proven = own
		mem.reserve(r, own)
	}
}

// lowerReservations lowers the reservations of runs that have stayed far below them.
// Processes are measured as a whole, so those runs together keep as much as all runs used.
func (m *Machine) lowerReservations(used int64) {
	mem := &m.memory
	var settled int64 // reservations of the runs that expect no peak
	for i := range mem.runs {
		r := &mem.runs[i]
		m.observeUse(r, used)
		if !r.expectsPeak(mem.now) {
			settled += r.need
		}
	}

	for i := range mem.runs {
		r := &mem.runs[i]
		if r.need <= r.requested || r.expectsPeak(mem.now) || mem.now-r.loweredAt < settleTime {
			continue
		}

		if !isNear(r.recent, settled) || (r.former > 0 && r.recent < settled) {
			unused := float64(r.need) * (1 - float64(r.recent)/float64(settled))
			r.former = max(r.former, r.need)
			mem.reserve(r, max(r.need-int64(unused/2), r.requested))
			r.proven = min(r.proven, r.need)
		}

		r.loweredAt = mem.now
		r.recent = 0
	}
}

// observeUse records whether r is at a peak, and how long it took to get there.
func (m *Machine) observeUse(r *run, used int64) {
	mem := &m.memory
	e := r.estimate

	// The task may still be waiting for its process, or for a thread if it was prefetched.
	mayBeWaiting := r.reached == 0 && (mem.starting || m.slots.executing > m.config.NThreads)
	if !r.measured || mayBeWaiting {
		r.startedAt = mem.now
	}

	level := max(r.need, r.former)
	own := mem.certainUse(r, used)
	if own < large || !isNear(own, level) {
		r.recent = max(r.recent, used)
		r.dipped = r.dipped || (r.reached > 0 && !isNear(used, level))
		return
	}

	if r.dipped && !mem.hasUnknownNeighbor(r) {
		e.gap = max(e.gap, mem.now-r.peakedAt)
	}
	if height := min(own, level); !isNear(r.reached, height) {
		e.lead = max(e.lead, mem.now-r.startedAt)
		r.reached = height
	}

	r.peakedAt = mem.now
	r.dipped = false
	r.recent = 0
}
