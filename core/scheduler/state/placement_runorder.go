package state

import "slices"

// A worker starts its tasks in the order of the priorities that it was sent. The scheduler replaces the graph priority
// in them with a position in the worker's backlog, so that lanes are served in the order in which they were given
// slots.
//
// A backlog can be long: short tasks are pipelined, tasks wait at their inputs, shuffle outputs are never queued, and
// worker-saturation may be infinite. A lane that uses less than the one in the backlog therefore overtakes: it sends a
// few tasks to the front, whether or not the worker has a free slot. The backlog advances whenever it does not.

// runOrder describes the order of the tasks on a worker.
type runOrder struct {
	lane           *lane   // of the task that last joined the backlog
	offset         float64 // added to the graph priorities of that lane's tasks
	last           float64 // highest position in the backlog
	lowestPriority float64 // lowest user priority since the backlog was last empty, negated
	long, short    int     // number of overtaking tasks; short ones can be pipelined
}

// frontPosition plus a run ID's low bits is an exact position before every graph.
const frontPosition = -(1 << 52)

// overtakers returns the counter of short or of long overtaking tasks.
func (o *runOrder) overtakers(short bool) *int {
	if short {
		return &o.short
	}
	return &o.long
}

// assignPosition returns the position of a task that is about to be assigned to w. It is the task's
// graph priority unless tasks of other lanes have been waiting there.
func (p *placement) assignPosition(t *task, w *worker) float64 {
	overtakes := p.mayOvertake(t, w)
	if overtakes {
		t.set(flagOvertaking)
		if p.overtakesInBulk(t) {
			t.set(flagOvertakingShort)
		}
	}

	if overtakes || t.restrictions.threads > 1 { // later tasks must not take the threads that were set aside for t
		return float64(frontPosition + t.runID&(1<<50-1))
	}

	order := &w.runOrder
	if w.usedSlots() < w.nthreads && order.long+order.short == 0 { // nothing is waiting for a thread
		order.offset = 0
		order.last = 0
		order.lowestPriority = t.priority[0]
	} else if order.lane != t.lane { // t goes behind everything that the other lane has sent
		order.offset = order.last + 2 // the priorities of nested graphs are slightly negative
	}

	position := order.offset + t.priority[1]
	order.lane = t.lane
	order.last = max(order.last, position)
	order.lowestPriority = max(order.lowestPriority, t.priority[0])
	return position
}

// lastInOrder returns a recently assigned task that is not overtaking, or nil. If w has a
// backlog, the task is usually part of it.
func (w *worker) lastInOrder() *task {
	for _, t := range slices.Backward(w.processing) {
		if !t.is(flagOvertaking | flagSeceded) {
			return t
		}
	}
	return nil
}

// mayOvertake reports whether t can be sent to the front of the backlog of a busy worker.
func (p *placement) mayOvertake(t *task, w *worker) bool {
	if !p.isContended(t) || !w.acceptsTasks() || w.usedSlots() < min(w.nthreads, w.slots) || !w.accepts(t) {
		return false
	}

	// Only a few tasks may overtake at a time, since each one delays the whole backlog.
	short := p.overtakesInBulk(t)
	limit := w.sharedSlots
	if w.usedSlots()-w.runOrder.long-w.runOrder.short > w.sharedSlots {
		limit += w.nthreads // a thread takes from the backlog unless its next task is already there
	}
	if short {
		perThread := min(p.config.PipelineDuration.Seconds()/t.prefix.meanDuration, float64(p.config.PipelineTasks))
		limit += min(int(perThread)*w.nthreads, t.prefix.samples)
	}
	if *w.runOrder.overtakers(short) >= limit {
		return false
	}

	// t must be more urgent than the backlog, or belong to a lane that is further below its share.
	last := w.lastInOrder()
	return last != nil && (t.priority[0] < last.priority[0] || (t.lane != last.lane && p.runsBefore(t, last)))
}

// overtakesInBulk reports whether t is so short that a thread needs many such tasks to stay busy.
func (p *placement) overtakesInBulk(t *task) bool { return len(t.dependents) == 0 && p.canPipeline(t) }

// maxSharedBacklog is the number of tasks, as a multiple of a worker's slots, up to which a task may wait behind
// another lane's. It leaves room for the tasks that wait at their inputs while programs share the worker.
const maxSharedBacklog = 3

// canQueueOn reports whether t can wait on w instead of in its queue without ending up behind
// another lane's backlog.
func (p *placement) canQueueOn(t *task, w *worker) bool {
	if !w.accepts(t) {
		return false
	}
	if !p.otherLanesWaiting(t) || w.usedSlots() < maxSharedBacklog*w.sharedSlots || p.mayOvertake(t, w) {
		return true
	}

	last := w.lastInOrder()
	return last != nil && last.lane == t.lane
}
