package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/helper/heap"
)

// A worker's backlog is the tasks that it has been sent and that wait for its threads. They are sent ahead because
// others of their prefix were short, or to keep them near their inputs. If a worker with a backlog reports nothing for
// much longer than they take, all of its threads have been running one task for that long. The backlog is then overdue:
// it is taken back for the idle threads, without waiting for a heartbeat or a round of stealing, and the worker gets no
// new one until a task finishes.

const (
	// minOverdueTime exceeds the delays of a healthy worker's reports.
	minOverdueTime = 20 * time.Millisecond

	// minBacklogCheckDelay and maxBacklogCheckDelay bound Output.CheckBacklogsIn. Ticks cover longer delays.
	minBacklogCheckDelay, maxBacklogCheckDelay = 10 * time.Millisecond, 250 * time.Millisecond

	// maxBacklogCheckInterval is the longest time between the checks of a backlog whose tasks could not move.
	maxBacklogCheckInterval = time.Second
)

// backlog describes the tasks that wait for a worker's threads.
type backlog struct {
	lastProgress clock.Time // when one of its threads last started or finished a task, as far as is known
	nextCheck    clock.Time // set by watchBacklog
	position     int        // in placement.backlogs, from 1; 0 if it is not watched
	overdue      bool       // set when tasks are taken back, and cleared by the next progress
}

func newBacklogHeap() heap.Heap[*worker] {
	return heap.NewIndexed(
		func(a, b *worker) bool { return a.backlog.nextCheck.Before(b.backlog.nextCheck) },
		func(w *worker, i int) { w.backlog.position = i + 1 },
	)
}

// CheckBacklogs is the event that Output.CheckBacklogsIn asks for.
type CheckBacklogs struct{}

func (CheckBacklogs) apply(m *Machine) { m.stealing.checkBacklogs() }

// recordProgress records that one of w's threads has started or finished a task. The caller must
// update w's availability.
func (p *placement) recordProgress(w *worker) {
	w.backlog.lastProgress = p.event.now
	w.backlog.overdue = false
}

// watchBacklog schedules a check of w, which has a backlog, unless one is pending.
func (p *placement) watchBacklog(w *worker) {
	if w.backlog.position > 0 || p.unlimitedSlots() || !w.acceptsTasks() {
		return
	}

	newest := w.processing[len(w.processing)-1]
	expected := minOverdueTime + 2*seconds(newest.prefix.typicalSeconds())
	waited := p.event.now.Sub(w.backlog.lastProgress)

	// Check when the newest task should have finished. Once that has passed, back off in proportion to the wait.
	w.backlog.nextCheck = p.event.now.Add(min(max(expected-waited, waited/2, minBacklogCheckDelay), maxBacklogCheckInterval))
	p.backlogs.Push(w)
}

func (p *placement) unwatchBacklog(w *worker) {
	if w.backlog.position > 0 {
		p.backlogs.Remove(w.backlog.position - 1)
		w.backlog.position = 0
	}
}

// hasBacklogsToCheck reports whether some threads are idle while others may have a backlog.
func (s *stealing) hasBacklogsToCheck() bool {
	return s.placement.backlogs.Len() > 0 && len(s.workers.available[withIdleThread]) > 0
}

// requestBacklogCheck asks for a CheckBacklogs event if one is due before the next tick.
func (s *stealing) requestBacklogCheck() {
	if !s.hasBacklogsToCheck() {
		return
	}

	delay := max(s.placement.backlogs.First().backlog.nextCheck.Sub(s.event.now), minBacklogCheckDelay)

	// Each request replaces the caller's timer, so ask only if none is pending or this one is clearly earlier.
	pending := s.nextBacklogCheck.Sub(s.event.now)
	if delay < maxBacklogCheckDelay && (pending <= 0 || pending > delay+minBacklogCheckDelay) {
		s.nextBacklogCheck = s.event.now.Add(delay)
		s.output.CheckBacklogsIn = delay
	}
}

// checkBacklogs takes back the overdue backlogs whose check is due, as long as some thread is idle.
func (s *stealing) checkBacklogs() {
	p := s.placement
	s.nextBacklogCheck = 0
	idleThreads := s.workers.threads - s.workers.totals.threads.used
	check := backlogCheck{stealing: s, tasksLeft: maxStealCandidates, transfersLeft: idleThreads}

	for check.tasksLeft > 0 && s.hasBacklogsToCheck() && !p.backlogs.First().backlog.nextCheck.After(s.event.now) {
		w := p.backlogs.First()
		p.unwatchBacklog(w)

		if w.usedSlots() > w.nthreads {
			check.recallOverdue(w)
			p.watchBacklog(w)
		}
	}
}

// backlogCheck holds the limits of one check.
type backlogCheck struct {
	*stealing
	tasksLeft     int // how many more tasks it may examine
	transfersLeft int // tasks with large inputs move only for threads that are idle now
}

// recallOverdue asks w for the tasks that have waited too long and that an idle worker could run.
func (c *backlogCheck) recallOverdue(w *worker) {
	p := c.placement
	waited := c.event.now.Sub(w.backlog.lastProgress)
	if waited < minOverdueTime {
		return
	}

	var last *restrictions
	var thief *worker
	for _, t := range c.recallable(w) {
		c.tasksLeft--
		p.raiseExpectedTime(t)

		localityWait := p.localityWait(t)
		if t.prefix.samples == 0 && (localityWait == 0 || !c.workers.spansHosts()) {
			continue // it was not taken for short, so rounds of stealing will move it
		}

		// surplus is how much longer the backlog has stood still than a healthy worker or t's inputs would explain.
		surplus := (waited - minOverdueTime).Seconds() - max(2*t.prefix.typicalSeconds(), localityWait)
		if surplus < 0 || (localityWait > 0 && c.transfersLeft == 0) {
			continue
		}

		// Consecutive tasks with the same restrictions can reuse the search. A batch's task is promised to its thief,
		// so each needs its own.
		if t.restrictions != last || t.item() != nil {
			last = t.restrictions
			thief = c.idleWorkerFor(t)
		}
		if thief == nil || surplus < minWaitRatio*c.transferSeconds(t, thief) || !c.canTake(thief, t) {
			continue
		}

		if localityWait > 0 {
			c.transfersLeft--
		}

		c.recallTask(t, thief)
		w.backlog.overdue = true
		p.updateAvailability(w)
	}
}

// recallable returns the tasks that may be taken back from w. Without work stealing, those are only the ones that Dask
// would still have in its queue, since sending them ahead must not change where they run.
func (c *backlogCheck) recallable(w *worker) []*task {
	if c.config.WorkStealing {
		return w.waitingTasks()
	}

	// A worker refuses to give up any task of a group that has begun, and returns the unstarted ones a moment later. No
	// round of stealing will ask for those again.
	started := slices.DeleteFunc(slices.Clone(w.processing), func(t *task) bool { return !t.is(flagStarted) || t.is(flagSeceded) })
	if len(started) > w.nthreads {
		for _, t := range started {
			t.clear(flagStarted)
		}
	}

	tasks := w.waitingTasks()
	withinSlots := min(max(w.sharedSlots-w.nthreads, 0), len(tasks))
	return tasks[withinSlots:]
}

// raiseExpectedTime corrects the occupancy for a waiting task whose prefix has become much slower since it was assigned.
// A backlog of such tasks advances, so it is never overdue, and rounds of stealing would take it for a short one.
func (p *placement) raiseExpectedTime(t *task) {
	compute := float32(t.threadSeconds(p.estimateSeconds(t)))
	if compute > 2*t.expected.compute && !t.is(flagAssumedDuration) {
		p.setExpected(t, expectedTime{compute: compute, transfer: t.expected.transfer})
		p.updateAvailability(t.processingOn)
	}
}

// recallTask asks for t, which is then placed again. A batch's task goes to the thief instead, since
// its batch would replace it and count its attempts from 1.
func (c *backlogCheck) recallTask(t *task, thief *worker) {
	c.placement.updateExpectedTime(t)
	seconds := t.expected.seconds()
	c.countRequest(t, seconds)

	if t.item() != nil {
		c.request(t, thief, seconds, seconds)
	} else {
		c.request(t, nil, seconds, 0)
	}
}

// waitingTasks returns the tasks that w could give up, leaving out those that its threads are probably running.
func (w *worker) waitingTasks() (tasks []*task) {
	unknown := w.nthreads - w.abandoned.threads // threads whose task is not known
	for _, t := range w.processing {
		switch {
		case t.is(flagSeceded | flagStealing | flagShuffleOutput): // an output would only come back
		case t.is(flagShuffleBarrier): // releasing it would restart its shuffle
		case t.is(flagStarted|flagActor) || t.hasStarted() || t.restrictions.threads > 1:
			unknown -= t.restrictions.threads
		default:
			tasks = append(tasks, t)
		}
	}

	// The threads have probably started the tasks that were assigned first.
	slices.SortFunc(tasks, func(a, b *task) int { return cmp.Compare(a.runID, b.runID) })
	return tasks[min(max(unknown, 0), len(tasks)):]
}

// idleWorkerFor returns a worker that could start t now and that t does not avoid, or nil. Of a few such
// workers, it prefers the one that has been promised the fewest tasks.
func (s *stealing) idleWorkerFor(t *task) (best *worker) {
	rs := t.restrictions
	q := workerQuery{restrictions: rs, level: levelIdleThread, free: allFree, namedOnly: rs.loose, limit: maxComparedIdle, rotates: true}
	for w := range s.workers.search(q) {
		if best != nil && w.steals.incoming >= best.steals.incoming {
			continue
		}
		if w.availability.list == withIdleThread && rs.names(w) && rs.hasResourcesFree(w) && s.canTake(w, t) {
			best = w
		}
	}
	return best
}
