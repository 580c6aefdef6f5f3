package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/helper/heap"
)

// This file moves ready tasks between the queues and the workers. A task that no worker has room for waits in the queue
// of its restrictions, and a dispatch at the end of each event assigns as many queued tasks as fit. A task that no
// running worker could run at all is in the no-worker state, until an evaluation finds one or fails it.

// place assigns a ready task to a worker, queues it, or marks it as no-worker. All of the
// task's dependencies must be in memory.
func (p *placement) place(t *task) {
	rs := t.restrictions
	namesPythonHost := rs.program == pythonRuntime // such a task would reach a worker's Python process
	if p.config.RefusesCommands && (rs.runtime == runtimes.Command || namesPythonHost) {
		t.setCause(failure.Unsupported(t.key, "the runtime "+rs.runtime, runtimes.CommandsRefused))
		p.transitions.recommend(t, Erred)
		return
	}
	p.updateFallbacks(rs) // the restrictions may be new

	if len(p.workers.trials) > 0 && p.placeForTrial(t) {
		return
	}

	// These two kinds of task can run only on particular workers, so they bypass the queue.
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

		// Queue the task even if a worker has room, when the dispatch can make a better choice.
		if p.otherLanesQueued(t) || (p.transitions.placing > p.workers.threads && p.hasNeighbors(t)) {
			if now, _ := p.placeable(rs); now {
				p.enqueue(t) // a dispatch shares slots among lanes, and sends neighbors to the same worker
				return
			}
		}

		// The task must not pass a more urgent one that is already queued.
		if first := rs.queue.peek(); first != nil && !p.runsBefore(t, first) {
			p.warnIfUnsupported(t)
			p.enqueue(t)
			return
		}
	}

	if w := p.decideWorker(t); w != nil {
		p.assign(t, w)
		return
	}

	// No worker has room. The task waits in its queue if a running worker could run it, and otherwise in the no-worker
	// state.
	switch now, later := p.placeable(rs); {
	case t.state == Queued:
	case now:
		if t.state == NoWorker {
			p.removeFromQueue(t)
		}
		p.enqueue(t)
		if p.shares.queued == rs.queue.length { // before less urgent tasks of the same graph are placed
			p.reserve(t, nil)
		}
	case p.failsFast(rs, later):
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
func (p *placement) failsFast(rs *restrictions, later bool) bool {
	if rs.isBatch() {
		return false
	}

	// A worker with the right Python may be about to join, so the grace period applies.
	if rs.support.rejected {
		return p.config.UnsupportedTasks != AwaitUnsupported && p.event.now.Sub(p.workers.lastJoin) >= p.config.FailFastGrace
	}
	if rs.support.problem != "" && !rs.support.expected && p.failsUnsupported(rs.runtime) {
		return true
	}

	return p.failsUnsatisfiable(rs, later) && len(p.workers.list) > 0 &&
		p.event.now.Sub(p.workers.lastJoin) >= p.config.FailFastGrace
}

// failsUnsatisfiable reports whether Config.FailFast applies to tasks that no running
// worker can run.
func (p *placement) failsUnsatisfiable(rs *restrictions, later bool) bool {
	awaitsRuntime := rs.support.problem != "" && p.config.UnsupportedTasks == AwaitUnsupported
	return p.config.FailFast && !later && rs.runtime != pythonRuntime && !awaitsRuntime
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

	// The first such task may be a reason to switch a worker to its environment.
	p.environments.changed = p.environments.changed || (t.restrictions.mayGetWorker && t.restrictions.unrunnable == 1)
}

// enqueue moves t to the queued state.
func (p *placement) enqueue(t *task) {
	rs := t.restrictions
	p.machine.setState(t, Queued)
	p.pushQueued(t)

	if rs.queue.length == 1 {
		rs.queuePosition = len(p.queues)
		rs.noWorkerSince = 0
		p.queues = append(p.queues, rs)
	}

	// The queue went to sleep because of its old first task, and this one may fit.
	if p.sleeping.inUse() && rs.queue.peek() == t {
		p.sleeping.wake(rs)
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

	rs := t.restrictions
	if w := rs.reserved; w != nil && w.reservedFor == t {
		p.setReservation(w, nil)
	}

	p.removeQueued(t)
	p.sleeping.wake(rs)

	if rs.queue.length == 0 {
		end := len(p.queues) - 1
		p.queues[end].queuePosition = rs.queuePosition
		p.queues[rs.queuePosition] = p.queues[end]
		p.queues[end] = nil
		p.queues = p.queues[:end]
	}
}

// dispatchQueued assigns queued tasks to workers, by priority and then by fair share.
func (p *placement) dispatchQueued() {
	// Even if all workers are full, a task may overtake another lane's, or reserve a worker.
	if len(p.queues) > 0 && (p.workers.anyAvailable() || p.shares.activeLanes > 1 ||
		slices.ContainsFunc(p.awakeQueues(), (*restrictions).needsReservation)) {
		p.dispatches++
		p.dispatch()
	}

	p.putQueuesToSleep()
	p.workers.changes.endDispatch()
}

// dispatch assigns queued tasks until no worker has room for the first task of any queue.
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
	wokenBy *workerOffer // nil if the queue was awake
}

// dispatchByPriority assigns tasks from multiple queues. A queue is skipped once no worker
// is available for the task at its head. It returns false if it must start over because a
// reservation has ended, which the skipped queues may have been waiting for.
func (p *placement) dispatchByPriority() (done bool) {
	offers := p.findOffers()
	heads := heap.New(func(a, b queueHead) bool { return p.runsBefore(a.task, b.task) })
	push := func(t *task, wokenBy *workerOffer) {
		if t != nil {
			heads.Push(queueHead{t, wokenBy})
		}
	}

	for _, rs := range p.awakeQueues() {
		push(rs.queue.peek(), nil)
	}
	for i := range offers {
		push(p.wakeNext(&offers[i]), &offers[i])
	}

	var ahead []*task // skipped tasks that cannot reserve a worker
	failed := 0
	for heads.Len() > 0 && (failed < maxFailedOvertakes || p.workers.anyAvailable()) {
		head := heads.Pop()
		rs := head.task.restrictions
		t := rs.queue.peek() // an assignment from another queue may have changed which lane is first

		if w := p.decideWorker(t); w != nil {
			reserved := rs.reserved
			p.assignNeighbors(t, w)
			if rs.reserved != reserved {
				return false
			}
			push(rs.queue.peek(), nil)
		} else {
			failed++
			p.reserve(t, ahead)
			if !rs.weighted && len(ahead) < maxAwakeQueues {
				ahead = append(ahead, t)
			}
		}

		// The worker may have room left, so offer it to the next sleeping queue.
		if offer := head.wokenBy; offer != nil {
			offer.queuesTried++
			push(p.wakeNext(offer), offer)
		}
	}

	return true
}

// checkQueuesWithoutWorker fails queued tasks once every worker that could run them is
// gone. The same timeouts apply as for no-worker tasks.
func (p *placement) checkQueuesWithoutWorker() {
	for _, rs := range p.queues {
		now, later := p.placeable(rs)
		if now || rs.mayGetWorker {
			rs.noWorkerSince = 0
			continue
		}

		if rs.noWorkerSince.IsZero() {
			rs.noWorkerSince = p.event.now
		}

		limit := p.config.NoWorkersTimeout
		if p.failsFast(rs, later) {
			rs.queue.each(p.failUnrunnable)
		} else if limit > 0 && p.event.now.Sub(rs.noWorkerSince) > limit {
			rs.queue.each(p.failNoWorkerTimeout)
		} else if t := rs.queue.peek(); t != nil {
			p.warnIfUnsupported(t)
		}
	}
}

// failNoWorkerTimeout fails a task that has had no eligible worker for NoWorkersTimeout.
func (p *placement) failNoWorkerTimeout(t *task) {
	rs := t.restrictions
	t.setCause(failure.NoWorkerTimeout(p.unrunnableReason(t), p.config.NoWorkersTimeout, rs.workers,
		userResources(rs.resources)))
	p.transitions.recommend(t, Erred)
}

// failUnrunnable fails a task that no worker can run.
func (p *placement) failUnrunnable(t *task) {
	t.setCause(p.unrunnableReason(t))
	p.transitions.recommend(t, Erred)
}

// unrunnableReason returns the error for a task that no worker can run.
func (p *placement) unrunnableReason(t *task) *failure.Cause {
	if rs := t.restrictions; rs.support.problem != "" {
		return failure.Unsupported(t.key, "the runtime "+rs.runtime, rs.support.problem)
	}
	return failure.Unrunnable(t.key, t.restrictions.describeRequirements(), p.workers.explainUnrunnable(t.restrictions))
}

// retryUnrunnable recommends placing the no-worker tasks that can now run or should now
// fail. It checks the restrictions before visiting any tasks, since many tasks share the
// same restrictions.
func (p *placement) retryUnrunnable() {
	changed := false
	for rs := range p.unrunnableRestrictions {
		if now, later := p.placeable(rs); now || p.failsFast(rs, later) {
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

// warnOfNewShortages warns the clients of no-worker tasks that were placed before their shortage was known, such as
// before any worker had joined.
func (p *placement) warnOfNewShortages() {
	isNew := false
	for rs := range p.unrunnableRestrictions {
		p.placeable(rs)
		isNew = isNew || (rs.shortage != "" && rs.shortage != rs.knownShortage)
		rs.knownShortage = rs.shortage
	}

	if isNew {
		p.unrunnable.each(p.warnIfUnsupported)
	}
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
	if p.awaitsEvaluation() {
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
	for i, rs := range p.queues {
		if listed[rs] || rs.queuePosition != i || rs.queue.length == 0 {
			report("queue is listed twice, incorrectly indexed or empty", "")
		}

		listed[rs] = true
		rs.queue.check(queued, report)

		if t := rs.queue.peek(); t != nil {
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

		if t.state == NoWorker && !t.isHeld() && !p.awaitsEvaluation() {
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

	for rs, n := range tasks {
		if rs.tasks != n || p.restrictions[rs.id] != rs {
			report("incorrect task count for restrictions "+rs.id, "")
		}
	}

	if len(tasks) != len(p.restrictions) || (len(tasks) == 0 && p.lastRestrictions != nil) || len(p.queues) > len(tasks) {
		report("unused restrictions were not removed", "")
	}

	for rs := range p.unrunnableRestrictions {
		if rs.unrunnable == 0 || p.restrictions[rs.id] != rs {
			report("no unrunnable task has restrictions "+rs.id, "")
		}
	}
}

// An evaluation, as in Nomad, reconsiders all waiting tasks after the workers have changed. Its cost does not depend on
// how many did, so a large cluster handles the changes of a whole tick in one evaluation.

const (
	// maxEagerlyEvaluatedWorkers is the cluster size above which evaluations wait for the next tick.
	maxEagerlyEvaluatedWorkers = 100

	// evaluationInterval is the time between the evaluations of such a cluster while its workers do not change.
	evaluationInterval = 2 * time.Second
)

// evaluationSchedule records the evaluations that have happened and that are due.
type evaluationSchedule struct {
	count uint64     // evaluations so far; a new one invalidates each failedSearch
	last  clock.Time // time of the latest
	due   bool       // the workers have changed, and the evaluation was left to a tick
}

func (ix *workerIndex) defersEvaluations() bool { return len(ix.list) > maxEagerlyEvaluatedWorkers }

// workersChanged reevaluates the tasks that no worker could run. It must be called
// whenever the set of runnable tasks may have changed.
func (p *placement) workersChanged() {
	p.workers.version++

	// A change of standby clears restrictions.needsDedicated, which must be recomputed before any task is placed.
	standbyChanged := p.updateStandby()

	if standbyChanged || !p.workers.defersEvaluations() {
		p.evaluate()
	} else {
		p.evaluations.due = true
	}
}

// evaluateIfDue is called on every tick, since lost workers may no longer be expected to reconnect.
func (p *placement) evaluateIfDue() {
	anyWaiting := p.unrunnable.length > 0 || len(p.queues) > 0
	recent := p.workers.defersEvaluations() && p.event.now.Sub(p.evaluations.last) < evaluationInterval
	if p.evaluations.due || (anyWaiting && !recent) {
		p.workers.version++
		p.updateStandby()
		p.evaluate()
	}
}

// evaluate recomputes what depends on the set of workers, and then retries or fails the waiting tasks.
func (p *placement) evaluate() {
	p.evaluations = evaluationSchedule{count: p.evaluations.count + 1, last: p.event.now}

	if p.workers.standby.active {
		for _, rs := range p.restrictions {
			rs.needsDedicated = p.workers.needsDedicated(rs)
		}
	}

	if len(p.platforms) > 0 || p.hasRetries || len(p.workers.failing) > 0 {
		for _, rs := range p.restrictions {
			p.updateFallbacks(rs)
		}
	}

	p.wakeAllQueues()
	p.moveReservations()
	p.retryUnrunnable()
	p.warnOfNewShortages()
	p.checkQueuesWithoutWorker()
}

// awaitsEvaluation reports whether a task may be waiting only because an evaluation has been deferred.
func (p *placement) awaitsEvaluation() bool { return p.evaluations.due || p.environments.changed }
