package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/helper/heap"
)

// place assigns a ready task to a worker, queues it, or marks it as no-worker. All of the
// task's dependencies must be in memory.
func (p *placement) place(t *task) {
	l := t.restrictions
	namesPythonHost := l.program == pythonRuntime // workers of an earlier release would start Python for it
	if p.config.RefusesCommands && (l.runtime == runtimes.Command || namesPythonHost) {
		t.setCause(failure.Unsupported(t.key, "the runtime "+l.runtime, runtimes.CommandsRefused))
		p.transitions.recommend(t, Erred)
		return
	}
	p.updateFallbacks(l) // the restrictions may be new

	if t.is(flagShuffleOutput) && !p.otherLanesWaiting(t) && p.placeShuffleOutput(t) {
		return
	}
	if p.tasks.unreadable > 0 && p.placeAtReader(t) {
		return
	}

	if t.state == Waiting {
		if p.placeAtInputs(t) {
			return
		}

		if p.otherLanesQueued(t) || (p.transitions.placing > p.workers.threads && p.hasNeighbors(t)) {
			if now, _ := p.placeable(l); now {
				p.enqueue(t) // dispatchQueued lets lanes take turns, and sends neighbors to the same worker
				return
			}
		}

		if first := l.queue.peek(); first != nil && !p.runsBefore(t, first) {
			p.warnIfUnsupported(t)
			p.enqueue(t)
			return
		}
	}

	if w := p.decideWorker(t); w != nil {
		p.assign(t, w)
		return
	}

	switch now, later := p.placeable(l); {
	case t.state == Queued:
	case now:
		if t.state == NoWorker {
			p.removeFromQueue(t)
		}
		p.enqueue(t)
		if p.shares.queued == l.queue.length { // before less urgent tasks of the same graph are placed
			p.reserve(t, nil)
		}
	case p.failsFast(l, later):
		p.failUnrunnable(t)
	case t.state != NoWorker:
		p.machine.setState(t, NoWorker)
		p.lastStamp++
		p.addUnrunnable(t)
		p.warnIfUnsupported(t)
	}
}

// failsFast reports whether a task that no running worker can run should fail now. later
// indicates that a stopped, lost or not yet started worker could run it. Python tasks wait
// by default, because Dask programs often submit them before starting workers.
func (p *placement) failsFast(l *restrictions, later bool) bool {
	if l.isBatch() {
		return false
	}
	if l.support.rejected {
		return p.config.UnsupportedTasks != AwaitUnsupported && p.event.now.Sub(p.workers.lastJoin) >= p.config.FailFastGrace
	}
	if l.support.problem != "" && !l.support.expected && p.failsUnsupported(l.runtime) {
		return true
	}

	return p.failsUnsatisfiable(l, later) && len(p.workers.list) > 0 &&
		p.event.now.Sub(p.workers.lastJoin) >= p.config.FailFastGrace
}

// failsUnsatisfiable reports whether Config.FailFast applies to tasks that no running
// worker can run.
func (p *placement) failsUnsatisfiable(l *restrictions, later bool) bool {
	awaitsRuntime := l.support.problem != "" && p.config.UnsupportedTasks == AwaitUnsupported
	return p.config.FailFast && !later && l.runtime != pythonRuntime && !awaitsRuntime
}

// addUnrunnable adds t to the set of tasks that no running worker can run.
func (p *placement) addUnrunnable(t *task) {
	if p.unrunnable.length == 0 {
		p.nextNoWorkerTimeout = p.event.now.Add(p.config.NoWorkersTimeout)
	}
	p.unrunnable.push(t, p.lastStamp)
	t.restrictions.unrunnable++
	p.unrunnableRestrictions[t.restrictions] = true
	t.rareFields().unrunnableSince = p.event.now
	p.environments.changed = p.environments.changed || (t.restrictions.mayGetWorker && t.restrictions.unrunnable == 1)
}

func (p *placement) enqueue(t *task) {
	l := t.restrictions
	p.machine.setState(t, Queued)
	p.pushQueued(t)

	if l.queue.length == 1 {
		l.queuePosition = len(p.queues)
		l.noWorkerSince = 0
		p.queues = append(p.queues, l)
	}
	if p.sleeping.inUse() && l.queue.peek() == t {
		p.sleeping.wake(l)
	}
}

// removeFromQueue removes t from its queue or from the unrunnable set.
func (p *placement) removeFromQueue(t *task) {
	if t.state == NoWorker {
		p.unrunnable.remove(t)
		t.restrictions.unrunnable--
		if t.restrictions.unrunnable == 0 {
			delete(p.unrunnableRestrictions, t.restrictions)
		}
		return
	}

	l := t.restrictions
	if w := l.reserved; w != nil && w.reservedFor == t {
		p.setReservation(w, nil)
	}

	p.removeQueued(t)
	p.sleeping.wake(l)

	if l.queue.length == 0 {
		end := len(p.queues) - 1
		p.queues[end].queuePosition = l.queuePosition
		p.queues[l.queuePosition] = p.queues[end]
		p.queues[end] = nil
		p.queues = p.queues[:end]
	}
}

// dispatchQueued assigns queued tasks to workers, by priority and then in turns.
func (p *placement) dispatchQueued() {
	if len(p.queues) > 0 && (p.workers.anyAvailable() || p.shares.activeLanes > 1 ||
		slices.ContainsFunc(p.awakeQueues(), (*restrictions).needsReservation)) {
		p.dispatches++
		p.dispatch()
	}

	p.putQueuesToSleep()
	p.workers.changes.endDispatch()
}

func (p *placement) dispatch() {
	for len(p.queues) == 1 { // common case
		t := p.queues[0].queue.peek()
		w := p.decideWorker(t)
		if w == nil {
			p.reserve(t, nil)
			return
		}
		p.assignNeighbors(t, w)
	}

	for len(p.queues) > 0 && !p.dispatchByPriority() {
	}
}

// maxFailedOvertakes is the number of queues that a dispatch tries while all workers are full.
const maxFailedOvertakes = 8

// queueHead is the first task of a queue that a dispatch has yet to try.
type queueHead struct {
	task    *task
	wokenBy *vacancy // nil if the queue was awake
}

// dispatchByPriority assigns tasks from multiple queues. A queue is skipped once no worker
// is available for the task at its head. It returns false if it must start over because a
// reservation has ended, which the skipped queues may have been waiting for.
func (p *placement) dispatchByPriority() (done bool) {
	vacancies := p.findVacancies()
	heads := heap.New(func(a, b queueHead) bool { return p.runsBefore(a.task, b.task) })
	push := func(t *task, wokenBy *vacancy) {
		if t != nil {
			heads.Push(queueHead{t, wokenBy})
		}
	}

	for _, l := range p.awakeQueues() {
		push(l.queue.peek(), nil)
	}
	for i := range vacancies {
		push(p.wakeNext(&vacancies[i]), &vacancies[i])
	}

	var ahead []*task // skipped tasks that cannot reserve a worker
	failed := 0
	for heads.Len() > 0 && (failed < maxFailedOvertakes || p.workers.anyAvailable()) {
		head := heads.Pop()
		l := head.task.restrictions
		t := l.queue.peek() // an assignment from another queue may have changed whose turn it is

		if w := p.decideWorker(t); w != nil {
			reserved := l.reserved
			p.assignNeighbors(t, w)
			if l.reserved != reserved {
				return false
			}
			push(l.queue.peek(), nil)
		} else {
			failed++
			p.reserve(t, ahead)
			if !l.weighted && len(ahead) < maxAwakeQueues {
				ahead = append(ahead, t)
			}
		}

		if v := head.wokenBy; v != nil {
			v.offers++
			push(p.wakeNext(v), v)
		}
	}

	return true
}

// checkQueuesWithoutWorker fails queued tasks once every worker that could run them is
// gone. The same timeouts apply as for no-worker tasks.
func (p *placement) checkQueuesWithoutWorker() {
	for _, l := range p.queues {
		now, later := p.placeable(l)
		if now || l.mayGetWorker {
			l.noWorkerSince = 0
			continue
		}

		if l.noWorkerSince.IsZero() {
			l.noWorkerSince = p.event.now
		}

		limit := p.config.NoWorkersTimeout
		if p.failsFast(l, later) {
			l.queue.each(p.failUnrunnable)
		} else if limit > 0 && p.event.now.Sub(l.noWorkerSince) > limit {
			l.queue.each(p.failNoWorkerTimeout)
		} else if t := l.queue.peek(); t != nil {
			p.warnIfUnsupported(t)
		}
	}
}

// failNoWorkerTimeout fails a task that has had no eligible worker for NoWorkersTimeout.
func (p *placement) failNoWorkerTimeout(t *task) {
	l := t.restrictions
	t.setCause(failure.NoWorkerTimeout(p.unrunnableReason(t), p.config.NoWorkersTimeout, l.workers,
		userResources(l.resources)))
	p.transitions.recommend(t, Erred)
}

// failUnrunnable fails a task that no worker can run.
func (p *placement) failUnrunnable(t *task) {
	t.setCause(p.unrunnableReason(t))
	p.transitions.recommend(t, Erred)
}

func (p *placement) unrunnableReason(t *task) *failure.Cause {
	if l := t.restrictions; l.support.problem != "" {
		return failure.Unsupported(t.key, "the runtime "+l.runtime, l.support.problem)
	}
	return failure.Unrunnable(t.key, t.restrictions.needs(), p.workers.explainUnrunnable(t.restrictions))
}

// retryUnrunnable recommends placing the no-worker tasks that can now run or should now
// fail. It checks the restrictions before visiting any tasks, since many tasks share the
// same restrictions.
func (p *placement) retryUnrunnable() {
	changed := false
	for l := range p.unrunnableRestrictions {
		if now, later := p.placeable(l); now || p.failsFast(l, later) {
			changed = true
			break
		}
	}

	if !changed {
		return
	}

	p.unrunnable.each(func(t *task) {
		if now, later := p.placeable(t.restrictions); now || p.failsFast(t.restrictions, later) {
			p.transitions.recommend(t, Processing)
		}
	})
}

// checkNoWorkerTimeouts fails tasks that have been in the no-worker state for longer than
// NoWorkersTimeout.
func (p *placement) checkNoWorkerTimeouts() {
	limit := p.config.NoWorkersTimeout
	if limit <= 0 || p.unrunnable.length == 0 || !p.event.now.After(p.nextNoWorkerTimeout) {
		return
	}

	p.nextNoWorkerTimeout = p.event.now.Add(limit)

	p.unrunnable.each(func(t *task) {
		if now, _ := p.placeable(t.restrictions); now || p.awaitsSwitch(t.restrictions) {
			return
		}

		due := t.rareFields().unrunnableSince.Add(limit)
		if p.event.now.After(due) {
			p.failNoWorkerTimeout(t)
		} else if due.Before(p.nextNoWorkerTimeout) {
			p.nextNoWorkerTimeout = due
		}
	})
}

// withRoomFor returns a worker that a dispatch should have given the task to, or nil. With many workers
// or queues, a dispatch does not promise to fill reserved workers or more than the shared slots.
func (p *placement) withRoomFor(t *task) *worker {
	if p.awaitsReview() {
		return nil
	}

	exhaustive := p.workers.isSmall() && !p.sleeping.inUse()
	for w := range p.workers.search(workerQuery{restrictions: t.restrictions, level: levelFreeSlot, free: enoughToWait}) {
		hasSlot := w.availability.list == withIdleThread || w.availability.list == withFreeSlot
		if !hasSlot || !w.acceptsTasks() || !t.restrictions.prefers(w) || !w.accepts(t) {
			continue
		}

		hasSharedSlot := w.usedSlots() < w.sharedSlots
		if (hasSharedSlot && w.reservedFor == nil) || (exhaustive && (hasSharedSlot || !p.isContended(t))) {
			return w
		}
	}
	return nil
}

// check verifies that each ready task is in exactly one queue, that no task is queued
// while a worker could start it, and that no-worker tasks really cannot run.
func (p *placement) check(m *Machine, report reportFunc) {
	queued := map[*task]int{}
	listed := map[*restrictions]bool{}
	for i, l := range p.queues {
		if listed[l] || l.queuePosition != i || l.queue.length == 0 {
			report("queue is listed twice, incorrectly indexed or empty", "")
		}

		listed[l] = true
		l.queue.check(queued, report)

		if t := l.queue.peek(); t != nil {
			if w := p.withRoomFor(t); w != nil {
				report("queued, but "+w.address+" could start it", t.key)
			}
		}
	}

	p.unrunnable.check(queued, report)

	for t := range m.tasks.All() {
		waits := t.state == Queued || t.state == NoWorker
		if waits != (queued[t] == 1) || queued[t] > 1 || (t.state == Queued && !listed[t.restrictions]) {
			report(t.state.String()+" is inconsistent with the queues", t.key)
		}

		if t.state == NoWorker && !t.isHeld() && !p.awaitsReview() {
			if now, _ := m.placement.placeable(t.restrictions); now {
				report("no-worker, but a worker can run it", t.key)
			}
		}
	}

	p.checkRestrictions(m, report)
	p.checkReservations(report)
	p.sleeping.check(p.queues, report)
}

// checkRestrictions verifies that each set of restrictions has an accurate task count and
// is removed with its last task.
func (p *placement) checkRestrictions(m *Machine, report reportFunc) {
	tasks := map[*restrictions]int{}
	for t := range m.tasks.All() {
		if t.restrictions != nil {
			tasks[t.restrictions]++
		}
	}

	for l, n := range tasks {
		if l.tasks != n || p.restrictions[l.id] != l {
			report("incorrect task count for restrictions "+l.id, "")
		}
	}

	if len(tasks) != len(p.restrictions) || (len(tasks) == 0 && p.lastRestrictions != nil) || len(p.queues) > len(tasks) {
		report("unused restrictions were not removed", "")
	}

	for l := range p.unrunnableRestrictions {
		if l.unrunnable == 0 || p.restrictions[l.id] != l {
			report("no unrunnable task has restrictions "+l.id, "")
		}
	}
}

// A review reconsiders all waiting tasks after the workers have changed. Its cost does not depend
// on how many did, so a large cluster handles the changes of a whole tick in one review.

const (
	// maxWorkersReviewedAtOnce is the cluster size above which reviews wait for the next tick.
	maxWorkersReviewedAtOnce = 100

	// reviewInterval is the time between the reviews of such a cluster while its workers do not change.
	reviewInterval = 2 * time.Second
)

// reviewSchedule records the reviews that have happened and that are due.
type reviewSchedule struct {
	count uint64
	last  clock.Time
	due   bool
}

func (ix *workerIndex) defersReviews() bool { return len(ix.list) > maxWorkersReviewedAtOnce }

// workersChanged reevaluates the tasks that no worker could run. It must be called
// whenever the set of runnable tasks may have changed.
func (p *placement) workersChanged() {
	p.workers.version++
	standbyChanged := p.updateStandby()

	if standbyChanged || !p.workers.defersReviews() {
		p.review()
	} else {
		p.reviews.due = true
	}
}

// reviewIfDue is called on every tick, since lost workers may no longer be expected to reconnect.
func (p *placement) reviewIfDue() {
	anyWaiting := p.unrunnable.length > 0 || len(p.queues) > 0
	recent := p.workers.defersReviews() && p.event.now.Sub(p.reviews.last) < reviewInterval
	if p.reviews.due || (anyWaiting && !recent) {
		p.workers.version++
		p.updateStandby()
		p.review()
	}
}

func (p *placement) review() {
	p.reviews = reviewSchedule{count: p.reviews.count + 1, last: p.event.now}

	if p.workers.standby.active {
		for _, l := range p.restrictions {
			l.needsDedicated = p.workers.needsDedicated(l)
		}
	}

	if len(p.platforms) > 0 || p.hasRetries || len(p.workers.failing) > 0 {
		for _, l := range p.restrictions {
			p.updateFallbacks(l)
		}
	}

	p.wakeAllQueues()
	p.reviewReservations()
	p.retryUnrunnable()
	p.checkQueuesWithoutWorker()
}

// awaitsReview reports whether a task may be waiting only because a review has been deferred.
func (p *placement) awaitsReview() bool { return p.reviews.due || p.environments.changed }
