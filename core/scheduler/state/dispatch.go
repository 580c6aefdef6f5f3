package state

import (
	"slices"
	"time"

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
	p.updateAnyPlatform(l) // the restrictions may be new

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
	if !l.inQueues {
		l.inQueues = true
		l.noWorkerSince = time.Time{}
		p.queues = append(p.queues, l)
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

	if w := t.restrictions.reserved; w != nil && w.reservedFor == t {
		w.setReservation(nil)
	}
	p.removeQueued(t)
}

// dispatchQueued assigns queued tasks to workers, by priority and then in turns.
func (p *placement) dispatchQueued() {
	if len(p.queues) > len(p.restrictions) {
		p.dropEmptyQueues() // some restrictions no longer have tasks
	}

	if len(p.queues) == 0 {
		return
	}
	if !p.workers.anyAvailable() && p.shares.activeLanes < 2 &&
		!slices.ContainsFunc(p.queues, (*restrictions).needsReservation) {
		return
	}

	p.dispatches++

	for len(p.queues) == 1 { // common case
		l := p.queues[0]
		t := l.queue.peek()
		if t == nil {
			l.inQueues = false
			p.queues[0] = nil
			p.queues = p.queues[:0]
			return
		}

		w := p.decideWorker(t)
		if w == nil {
			p.reserve(t, nil)
			return
		}
		p.assignNeighbors(t, w)
	}

	for !p.dispatchByPriority() {
	}
}

// maxFailedOvertakes is the number of queues that a dispatch tries while all workers are full.
const maxFailedOvertakes = 8

// dispatchByPriority assigns tasks from multiple queues. A queue is skipped once no worker
// is available for the task at its head. It returns false if it must start over because a
// reservation has ended, which the skipped queues may have been waiting for.
func (p *placement) dispatchByPriority() (done bool) {
	p.dropEmptyQueues()
	first := make([]*task, len(p.queues))
	for i, l := range p.queues {
		first[i] = l.queue.peek()
	}

	heads := heap.New(p.runsBefore)
	heads.Fill(first)

	var ahead []*task // skipped tasks that cannot reserve a worker
	anyWeighted := slices.ContainsFunc(p.queues, func(l *restrictions) bool { return l.weighted })
	failed := 0
	for heads.Len() > 0 && (failed < maxFailedOvertakes || p.workers.anyAvailable()) {
		l := heads.Pop().restrictions
		t := l.queue.peek() // an assignment from another queue may have changed whose turn it is
		w := p.decideWorker(t)
		if w == nil {
			failed++
			p.reserve(t, ahead)
			if anyWeighted && !l.weighted {
				ahead = append(ahead, t)
			}
			continue
		}

		reserved := l.reserved
		p.assignNeighbors(t, w)
		if l.reserved != reserved {
			return false
		}

		if next := l.queue.peek(); next != nil {
			heads.Push(next)
		}
	}

	return true
}

func (p *placement) dropEmptyQueues() {
	p.queues = slices.DeleteFunc(p.queues, func(l *restrictions) bool {
		l.inQueues = l.queue.length > 0
		return !l.inQueues
	})
}

// workersChanged reevaluates the tasks that no worker could run. It must be called
// whenever the set of runnable tasks may have changed.
func (p *placement) workersChanged() {
	p.workers.version++
	p.updateStandby()

	if len(p.platforms) > 0 {
		for _, l := range p.restrictions {
			p.updateAnyPlatform(l)
		}
	}

	p.reviewReservations()
	p.retryUnrunnable()
	p.checkQueuesWithoutWorker()
}

// checkQueuesWithoutWorker fails queued tasks once every worker that could run them is
// gone. The same timeouts apply as for no-worker tasks.
func (p *placement) checkQueuesWithoutWorker() {
	for _, l := range p.queues {
		now, later := p.placeable(l)
		if now || l.mayGetWorker {
			l.noWorkerSince = time.Time{}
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
		if p.awaitsSwitch(t.restrictions) {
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

// withRoomFor returns a worker that could start the task, or nil.
func (p *placement) withRoomFor(t *task) *worker {
	for _, workers := range p.workers.available[:withPipelineRoom] {
		for _, w := range workers {
			if w.running() && t.restrictions.allows(w) && w.accepts(t) &&
				(w.usedSlots() < w.sharedSlots || !p.isContended(t)) {
				return w
			}
		}
	}
	return nil
}

// check verifies that each ready task is in exactly one queue, that no task is queued
// while a worker could start it, and that no-worker tasks really cannot run.
func (p *placement) check(m *Machine, report reportFunc) {
	queued := map[*task]int{}
	listed := map[*restrictions]bool{}
	for _, l := range p.queues {
		if listed[l] || !l.inQueues {
			report("queue is listed twice or not marked as listed", "")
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

		if t.state == NoWorker && !t.isHeld() {
			if now, _ := m.placement.placeable(t.restrictions); now {
				report("no-worker, but a worker can run it", t.key)
			}
		}
	}

	p.checkRestrictions(m, report)
	p.checkReservations(report)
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
