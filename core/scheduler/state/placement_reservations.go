package state

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// A task is weighted if it needs several threads or reserves memory. It stays in its queue until a worker has room for
// it, so it never waits behind a long task on one worker while another is free. Smaller tasks would take that room as
// soon as it appears, so a weighted task that is first in its queue reserves one worker, which then accepts only tasks
// that cannot delay it.

// SecondsResource is the entry in a task's resources that holds its time limit in seconds.
// It keeps the task from workers that will stop sooner. It is never consumed, and never
// sent to a worker.
const SecondsResource = "gdask-seconds"

// setNeeds sets rs's requirements from a task's positive resources.
func (rs *restrictions) setNeeds(needs wire.Resources) {
	rs.requested = maps.Clone(needs)
	rs.timeLimit = needs[SecondsResource]
	rs.threads = 1
	rs.resources = without(needs, SecondsResource)
	if n := needs[wire.ThreadsResource]; n > 1 {
		rs.threads = int(min(math.Ceil(n), math.MaxInt32))
	}
	rs.resourceSelectors = resourceSelectors(rs.resources)
	rs.weighted = rs.threads > 1 || needs[wire.MemoryResource] > 0
}

// without returns a copy of r without the named entries, or nil if none are left.
func without(r wire.Resources, names ...string) wire.Resources {
	r = maps.Clone(r)
	for _, name := range names {
		delete(r, name)
	}

	if len(r) == 0 {
		return nil
	}
	return r
}

// userResources returns r without the entries that users know as threads and memory.
func userResources(r wire.Resources) wire.Resources {
	return without(r, wire.ThreadsResource, wire.MemoryResource)
}

// amount returns how much of a resource one task needs.
func (rs *restrictions) amount(name string) float64 {
	if name == wire.ThreadsResource {
		return float64(rs.threads)
	}
	return rs.resources[name]
}

// offers returns how much of a resource w has in total.
func (w *worker) offers(name string) float64 {
	switch name {
	case wire.MemoryResource:
		return float64(w.registration.ReservableMemory)
	case wire.ThreadsResource:
		// A worker that cannot reserve memory cannot set aside threads either.
		if w.registration.ReservableMemory == 0 {
			return 1
		}
		return float64(w.registration.NThreads)
	case SecondsResource:
		return w.secondsLeft
	}
	return w.registration.Resources[name]
}

// hasResources reports whether w has the required resources, whether or not they are in use.
func (rs *restrictions) hasResources(w *worker) bool {
	if len(rs.resources) == 0 { // the common case; ranging over an empty map still sets up an iterator
		return true
	}

	for r, n := range rs.resources {
		if !(w.offers(r) >= n) || math.IsInf(n, 0) { // negated so that NaN is rejected
			return false
		}
	}
	return true
}

// hasResourcesFree reports whether the required resources are currently free on w.
func (rs *restrictions) hasResourcesFree(w *worker) bool {
	for r, n := range rs.resources {
		if r != wire.ThreadsResource && w.usedResources[r]+n > w.offers(r)+1e-9 {
			return false
		}
	}
	return rs.threads == 1 || w.usedSlots()+rs.threads <= w.nthreads
}

// hasResourcesLeft reports whether w can be assigned another task that needs these
// resources. One task that is not weighted may wait on the worker for resources; any more
// would be prevented from running on another worker.
func (rs *restrictions) hasResourcesLeft(w *worker) bool {
	if 2*rs.timeLimit > w.secondsLeft && w.usedSlots() >= w.nthreads { // it might start too late
		return false
	}
	if rs.weighted {
		return rs.hasResourcesFree(w)
	}

	for r := range rs.resources {
		if w.usedResources[r] > w.offers(r)-1e-9 {
			return false
		}
	}
	return true
}

// accepts reports whether w's resources, reservation, switch and abandoned runs permit assigning t.
func (w *worker) accepts(t *task) bool {
	return (len(t.restrictions.requested) == 0 || t.restrictions.hasResourcesLeft(w)) &&
		(w.reservedFor == nil || w.canBackfill(t)) && !w.isCordonedFor(t) && t.restrictions.fitsBesideAbandoned(w)
}

// canBackfill reports whether t may go to w ahead of the task that has reserved it. That is harmless
// if t can start now, and the other task still fits as soon as the tasks that are at least as
// large as itself have finished.
func (w *worker) canBackfill(t *task) bool {
	rs := w.reservedFor.restrictions

	// The reservation does not hold back its own queue or more urgent tasks, and is void while seceded tasks block it.
	if t.restrictions == rs || t.priority[0] < w.reservedFor.priority[0] || !w.canDrainFor(rs) {
		return true
	}

	// The tasks that may stay are the smaller ones, whose end alone would not make room, and those that have seceded.
	return w.usedSlots() < w.nthreads && w.fitsWith(rs, t, func(other *task) bool {
		for name, n := range rs.resources {
			if other.restrictions.amount(name) < n {
				return true
			}
		}
		return other.is(flagSeceded)
	})
}

// canDrainFor reports whether w can make room for rs without waiting for seceded tasks, which
// may themselves be waiting for tasks that a reservation holds back.
func (w *worker) canDrainFor(rs *restrictions) bool {
	return w.seceded == 0 || w.fitsWith(rs, nil, func(t *task) bool { return t.is(flagSeceded) })
}

// fitsWith reports whether w has room for a task of rs, for added unless it is nil, and for
// the assigned tasks that stay.
func (w *worker) fitsWith(rs *restrictions, added *task, stays func(*task) bool) bool {
	fits := func(name string) bool {
		sum := rs.amount(name)
		if added != nil {
			sum += added.restrictions.amount(name)
		}

		for _, t := range w.processing {
			if stays(t) && (name != wire.ThreadsResource || !t.is(flagSeceded)) {
				sum += t.restrictions.amount(name)
			}
		}
		return sum <= w.offers(name)+1e-9
	}

	for name := range rs.resources {
		if !fits(name) {
			return false
		}
	}
	return fits(wire.ThreadsResource)
}

// needsReservation reports whether the tasks are weighted and have not reserved a worker yet.
func (rs *restrictions) needsReservation() bool { return rs.weighted && rs.reserved == nil }

// reserve reserves the least busy worker for the queued task t, unless its queue already has one.
// The more urgent tasks in ahead are waiting too, and keep the workers that they can use.
func (p *placement) reserve(t *task, ahead []*task) {
	if !t.restrictions.needsReservation() {
		return
	}
	if w := p.workerToReserve(t, ahead, math.Inf(1)); w != nil {
		p.setReservation(w, t)
	}
}

// workerToReserve returns the worker with the least work per thread, if that is below limit. In a large
// cluster, it compares a sample and the worker that just finished a task.
func (p *placement) workerToReserve(t *task, ahead []*task, limit float64) (best *worker) {
	consider := func(w *worker) {
		seconds := w.occupancy / float64(w.nthreads)
		if seconds >= limit || (w.reservedFor != nil && t.priority[0] >= w.reservedFor.priority[0]) ||
			!w.mayBeReservedFor(t.restrictions) {
			return
		}

		wantedAhead := slices.ContainsFunc(ahead, func(a *task) bool {
			return a.restrictions.prefers(w) && a.restrictions.hasResourcesLeft(w)
		})
		if !wantedAhead {
			best = w
			limit = seconds
		}
	}

	// A more urgent task can take over a reservation, which is rare, so one reserved worker is enough.
	for _, q := range [...]workerQuery{{unreserved: true, limit: maxComparedIdle}, {limit: 1}} {
		q.restrictions = t.restrictions
		q.level = levelFull
		q.rotates = true

		for w := range p.workers.search(q) {
			consider(w)
		}
		if p.workers.isSmall() {
			return best
		}
	}

	if p.lastFreed != nil {
		consider(p.lastFreed)
	}
	return best
}

// mayBeReservedFor reports whether w could run the tasks once enough of its own have finished.
func (w *worker) mayBeReservedFor(rs *restrictions) bool {
	return w.acceptsTasks() && rs.prefers(w) && w.canDrainFor(rs) && rs.fitsBesideAbandoned(w)
}

// setReservation replaces w's reservation. t may be nil.
func (p *placement) setReservation(w *worker, t *task) {
	if w.reservedFor == t {
		return
	}

	if old := w.reservedFor; old != nil {
		old.restrictions.reserved = nil
		p.sleeping.wake(old.restrictions)
		p.reservations--
	}

	w.reservedFor = t
	if t != nil {
		t.restrictions.reserved = w
		p.reservations++
	}
	p.workers.markChanged(w)
}

// moveReservations moves each reservation whose worker has become unsuitable or is stuck with
// a long task. A move discards the progress made so far, so the other worker must be much better.
func (p *placement) moveReservations() {
	for _, rs := range p.queues {
		w := rs.reserved
		if w == nil {
			continue
		}

		t := w.reservedFor
		limit := math.Inf(1)
		suitable := w.mayBeReservedFor(rs)
		if suitable {
			limit = w.occupancy / float64(w.nthreads) / 2
		}

		better := p.workerToReserve(t, nil, limit)
		if better != nil || !suitable {
			p.setReservation(w, nil)
		}
		if better != nil {
			p.setReservation(better, t)
		}
	}
}

// checkReservations verifies that workers and queues agree on the reservations.
func (p *placement) checkReservations(report reportFunc) {
	for _, w := range p.workers.list {
		if t := w.reservedFor; t != nil && (t.state != Queued || t.restrictions.reserved != w) {
			report("stale reservation of "+w.address, t.key)
		}
	}

	for _, rs := range p.restrictions {
		if w := rs.reserved; w != nil && (!w.acceptsTasks() || w.reservedFor == nil || w.reservedFor.restrictions != rs) {
			report("stale reservation for restrictions "+rs.id, "")
		}
	}
}

// updateTimeLeft updates the time that each worker has left.
func (ix *workerIndex) updateTimeLeft(now time.Time) {
	ix.timeLeftAt = now
	for _, w := range ix.list {
		if left := w.registration.TimeLeft; left > 0 {
			w.secondsLeft = max(left-now.Sub(w.registeredAt), 0).Seconds()
			ix.version++
		}
	}
}

// describeNeeds describes each requirement.
func (rs *restrictions) describeNeeds() (parts []string) {
	for _, r := range slices.Sorted(maps.Keys(rs.requested)) {
		if text := describeReserved(r, rs.requested[r]); text != "" {
			parts = append(parts, text)
		} else {
			parts = append(parts, fmt.Sprintf("the resource %s >= %g", r, rs.requested[r]))
		}
	}
	return parts
}

// describeReserved describes an amount of a reserved resource. It returns "" for any other.
func describeReserved(name string, n float64) string {
	switch name {
	case wire.ThreadsResource:
		return units.Count(int(min(math.Ceil(n), math.MaxInt32)), "thread")
	case wire.MemoryResource:
		return units.FormatBytes(int64(min(n, 1<<62))) + " of memory"
	case SecondsResource:
		lifetime := time.Duration(min(math.Ceil(n), math.MaxInt32)) * time.Second
		return units.FormatDuration(lifetime) + " of remaining worker lifetime"
	}
	return ""
}

// findShortage returns a warning if the tasks will wait because no worker or pool has their resources, and otherwise "".
// Workers that were started together join one after another, so the grace period applies. Batches have their own report.
func (p *placement) findShortage(rs *restrictions) string {
	mayGrow := rs.placeableLater || p.event.now.Sub(p.workers.lastJoin) < p.config.FailFastGrace
	if len(rs.resources) == 0 || mayGrow || rs.isBatch() || p.failsFast(rs, false) {
		return ""
	}

	// Pools count too, since an adaptive one starts no worker that is too small.
	workers := slices.Clone(p.workers.list)
	for _, pool := range p.workers.pools {
		if pool.Maximum > 0 {
			workers = append(workers, pool.next)
		}
	}

	workers = slices.DeleteFunc(workers, func(w *worker) bool { return !rs.fitsGroup(w) || (!rs.loose && !rs.names(w)) })
	if len(workers) == 0 || slices.ContainsFunc(workers, rs.hasResources) {
		return ""
	}
	return fmt.Sprintf("This client's tasks are waiting for a worker: they require %s, but %s; reserve less, or start a matching worker",
		rs.describeRequirements(), cmp.Or(rs.describeShortage(workers), "no worker has the required resources"))
}

// describeShortage names the most that any of the workers has, for the first resource of which that is too little.
// It returns "" if there is none. A user's resource counts only if some worker has it.
func (rs *restrictions) describeShortage(workers []*worker) string {
	reserved := []string{wire.ThreadsResource, wire.MemoryResource, SecondsResource}
	for _, r := range slices.Concat(reserved, slices.Sorted(maps.Keys(userResources(rs.resources)))) {
		most := 0.0
		for _, w := range workers {
			most = max(most, w.offers(r))
		}

		switch {
		case len(workers) == 0 || most >= rs.requested[r]:
		case !slices.Contains(reserved, r):
			if most > 0 {
				return fmt.Sprintf("the largest worker has %s = %g", r, most)
			}
		case r != SecondsResource && !slices.ContainsFunc(workers, func(w *worker) bool {
			return w.registration.ReservableMemory > 0
		}):
			return "Dask workers cannot reserve threads or memory"
		case r == SecondsResource:
			return "no worker has more than " + units.FormatDuration(time.Duration(most)*time.Second)
		default:
			return "the largest worker has " + describeReserved(r, most)
		}
	}

	return ""
}
