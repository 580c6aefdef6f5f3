package state

import "slices"

// Tasks that feed the same dependent are neighbors in graph order. Running them on one
// worker avoids transferring their results. A worker therefore claims a range of a queue
// and receives the tasks in that range in sequence. Claimed tasks stay in the queue, and
// a worker that finds nothing left to claim takes the task at the head. Tasks that become
// ready later run on the worker that holds their inputs.

const (
	// maxNeighbors is the range length per thread when worker slots are limited. Longer
	// ranges save transfers. Shorter ranges keep workers close together in graph order,
	// so fewer results sit in memory waiting for others.
	maxNeighbors = 64

	// maxNeighborsPerDispatch is the range length per thread when slots are unlimited. It
	// is larger because all ranges are sent up front, so a worker cannot claim the range
	// that follows its previous one.
	maxNeighborsPerDispatch = 256

	// minSharedDependents is the number of dependents that a result needs before it may
	// be copied to every worker when slots are unlimited. Without this threshold, the
	// blocks of an overlapping array computation would be copied too.
	minSharedDependents = 64

	// maxWaitingAtInputs is the number of tasks per thread that a worker can be assigned
	// beyond its slots because it holds their inputs.
	maxWaitingAtInputs = 8

	// A worker stops running ahead when its results take 1/pileUpShare of its memory limit. About a third of the limit
	// is available for results, and the tasks at the head of the queue need most of that.
	pileUpShare = 8

	// maxShortLife is the most tasks, in the graph's order, between a short-lived result and its last dependent.
	maxShortLife = 16
)

// hasNeighbors reports whether a ready task should be placed for the benefit of its
// dependents instead of near its inputs.
func (p *placement) hasNeighbors(t *task) bool {
	return len(t.dependents) > 0 && !t.is(flagActor) && t.restrictions.isUnrestricted() && !p.shouldRunAtInputs(t)
}

// shouldRunAtInputs reports whether a task should run on a worker that holds its inputs.
// It returns false if every input has so many dependents that running them takes longer
// than copying the input to all workers.
func (p *placement) shouldRunAtInputs(t *task) bool {
	for i := range t.dependencies {
		d := t.dependencies[i].task
		n := len(d.dependents)
		if n < 2*p.workers.threads || (p.unlimitedSlots() && n < minSharedDependents) {
			return true
		}

		copySeconds := fetchLatency + float64(p.sizeOf(d))/p.workers.bandwidth
		if float64(n)*p.estimateSeconds(t) < float64(len(p.workers.list))*copySeconds {
			return true
		}
	}
	return false
}

// placeAtInputs assigns t to a worker near its input data, even if that worker has no free slot.
// It reports whether t was assigned.
func (p *placement) placeAtInputs(t *task) bool {
	if len(t.dependencies) == 0 || t.is(flagActor) || !t.restrictions.isUnrestricted() {
		return false
	}

	w := p.workerNearInputs(t)
	if w == nil {
		w = p.holderWithRoom(t)
	}
	if w == nil {
		return false
	}

	// Queued tasks that are more urgent get the worker's free slots first.
	for next := p.queuedBefore(t, w); next != nil && p.hasRoom(w, next, false); next = p.queuedBefore(t, w) {
		p.assign(next, w)
	}

	p.assign(t, w)
	return true
}

// holderWithRoom returns the best of the workers that hold t's inputs, provided that all threads
// have work. It returns nil if there is none.
func (p *placement) holderWithRoom(t *task) *worker {
	rs := t.restrictions

	// While a thread is idle and nothing is queued, decideWorker weighs the transfer against the wait.
	if (len(p.workers.available[withIdleThread]) > 0 && rs.queue.length == 0) || !p.shouldRunAtInputs(t) {
		return nil
	}

	c := workerChoice{placement: p, task: t}
	c.sumInputs()

	for _, w := range p.holders {
		if w.acceptsTasks() && !w.backlog.overdue && w.hasRoomAtInputs(t) && rs.prefers(w) && p.canQueueOn(t, w) {
			c.compare(w)
		}
	}
	return c.best
}

// queuedBefore returns the queued task that w must receive before t, or nil. This is
// normally the head of the queue, if it has a higher priority than t. A task that another
// worker may have claimed qualifies only if it has a higher user priority or belongs to
// an older graph. Otherwise the first task in w's own range is considered instead,
// because results from other ranges would take up memory whereas running t frees its
// inputs.
func (p *placement) queuedBefore(t *task, w *worker) *task {
	rs := t.restrictions
	next := rs.queue.peek()
	if next == nil || p.unlimitedSlots() {
		return nil
	}
	if next.lane == t.lane && p.hasNeighbors(next) && slices.Compare(next.priority[:2], t.priority[:2]) >= 0 {
		q := rs.queue.forLane(t.lane)
		next = q.firstOf(w.rangeIn(q))
	}
	if next == nil || !p.runsBefore(next, t) {
		return nil
	}
	return next
}

// hasRoomAtInputs reports whether w can take another task on account of holding its
// inputs. This is always true while its occupancy is too low for work stealing. A
// shuffle's output tasks do not count: they are all assigned at once, and their results
// would pile up while the tasks that consume them are queued.
func (w *worker) hasRoomAtInputs(next *task) bool {
	excess := w.usedSlots() - maxWaitingAtInputs*w.nthreads - w.slots
	if excess < 0 || w.occupancy < stealLatency*float64(w.nthreads) {
		return true
	}

	// Less urgent tasks do not delay next, and would pass it if it were queued. A long backlog is not searched for them.
	countsAll := excess > maxSummedTasks

	others := len(w.processing) - excess // that many other tasks fill the worker
	for _, t := range w.processing {
		if !t.is(flagShuffleOutput) && (countsAll || t.lane != next.lane || comparePriority(t, next) <= 0) {
			others--
			if others == 0 {
				return false
			}
		}
	}

	return true
}

// assignNeighbors assigns queued tasks to an available worker: as many from its range as it has room for, or failing
// that the head of the queue. It assigns only one if other lanes have queued tasks.
func (p *placement) assignNeighbors(first *task, w *worker) {
	q := first.restrictions.queue.forLane(first.lane)
	if q.dispatch != p.dispatches {
		q.dispatch = p.dispatches
		p.divideAmongThreads(&q.taskQueue)
	}

	if !p.hasNeighbors(first) {
		p.assign(first, w)
		return
	}

	r := w.rangeIn(q)

	// The worker has used up its range, so it claims the next one.
	if q.firstOf(r) == nil {
		limit := maxNeighbors * w.nthreads
		if p.unlimitedSlots() {
			limit = q.length
		}
		r.next, r.end = q.claim(w.nthreads, limit)
	}

	t := q.firstOf(r)
	if t == nil || !p.mayPrecede(t, w) {
		t = first
	}

	for ; t != nil && (t == first || p.mayPrecede(t, w)); t = q.firstOf(r) {
		p.assign(t, w)
		if p.otherLanesQueued(t) {
			return
		}
	}
}

// rangeIn returns the range that w has claimed in q, which may be empty. A worker that serves several queues keeps its
// place in each, or it would skip ahead whenever it changes queues.
func (w *worker) rangeIn(q *laneQueue) *queueRange {
	r := &w.neighbors
	if old := r.queue; old != q {
		if old != nil && old.length > 0 && r.next < r.end {
			if old.parked == nil {
				old.parked = map[*worker]queueRange{}
			}
			old.parked[w] = *r
		}

		*r = q.parked[w]
		r.queue = q
		delete(q.parked, w)
	}
	return r
}

// mayPrecede reports whether w may receive task t from its range ahead of the head of the queue.
func (p *placement) mayPrecede(t *task, w *worker) bool {
	q := t.restrictions.queue.forLane(t.lane)
	outOfOrder := q.outOfOrder.Len() > 0 && comparePriority(q.outOfOrder.First().t, t) < 0
	if len(t.dependents) == 0 || outOfOrder || p.wouldPileUp(t, w) {
		return false
	}
	return p.hasRoom(w, t, p.canPipeline(t)) || p.mayOvertake(t, w)
}

// wouldPileUp reports whether t's result would only take up room if w ran it ahead of the graph's order. A result with
// several dependents usually outlives its neighbors, so a worker that is filling up helps with the head of the queue,
// which frees memory soonest. On a single host, where that costs only copies, it does so for every large, long-lived result.
func (p *placement) wouldPileUp(t *task, w *worker) bool {
	if len(t.dependents) < 2 {
		return false
	}

	prefersMemory := t.prefix.meanBytes >= significantBytes && !p.workers.spansHosts() && !p.unlimitedSlots()
	return w.nbytes > w.memoryCapacity()/pileUpShare || (prefersMemory && !t.isShortLived())
}

// isShortLived reports whether all dependents of t follow it closely in the graph's order.
func (t *task) isShortLived() bool {
	isLate := func(e edge) bool { return e.task.priority[2] > t.priority[2]+maxShortLife }
	return len(t.dependents) <= maxShortLife && !slices.ContainsFunc(t.dependents, isLate)
}

// releaseRange releases the range claimed by a stopped worker so that other workers can claim it.
func (w *worker) releaseRange() {
	if q := w.neighbors.queue; q != nil {
		q.unclaimed = 0
		w.neighbors = queueRange{}
	}
}

// dropStoppedRanges does the same as releaseRange for the parked ranges.
func (q *laneQueue) dropStoppedRanges() {
	for w := range q.parked {
		if !w.acceptsTasks() {
			q.unclaimed = 0
			delete(q.parked, w)
		}
	}
}

// divideAmongThreads prepares a queue for claims at the start of a dispatch. When slots
// are unlimited, there are many tasks and each result has several dependents, each worker
// gets multiple ranges. Some dependents need results from two ranges; keeping all workers
// in the same part of the graph shortens their wait, so fewer results are held in memory.
func (p *placement) divideAmongThreads(q *taskQueue) {
	q.threadsLeft = p.workers.threads
	if !p.unlimitedSlots() {
		return
	}
	if t := q.peek(); t != nil && len(t.dependents) > 1 {
		q.threadsLeft *= 1 + q.length/(p.workers.threads*maxNeighborsPerDispatch)
	}
}
