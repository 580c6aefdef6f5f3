package state

import "slices"

// With few queues, every dispatch tries them all. With many, such as one for each named worker or amount of memory, a
// queue sleeps in a wait list once no worker has room for its first task. It is woken when that task changes, or when a
// worker that it could use has changed and the queues ahead of it have been tried.

// maxAwakeQueues is the number of queues above which they sleep.
const maxAwakeQueues = 16

// maxOffersOfBusyWorker is the number of queues in a wait list that a reserved or full worker is offered to.
// It is not worth more, since that worker will change again.
const maxOffersOfBusyWorker = 2

// sleepingQueues indexes the queues that are asleep.
type sleepingQueues struct {
	lists  map[selector][]*waitList // nil while queues do not sleep
	awake  []*restrictions          // the other queues, some of which may be empty
	serial uint64                   // serial number of the latest waitEntry
}

// sleepState is a queue's part of the sleepingQueues.
type sleepState struct {
	entries []*waitEntry // one for each wait list that the queue is in; empty while it is awake
	awake   bool         // it is listed in sleepingQueues.awake
}

// waitList holds the queues that wait for workers with one property, and whose first tasks are in
// one lane. The order of lanes changes with every assignment, but the order within a lane does not.
type waitList struct {
	selector             // the property that its workers have
	lane      *lane      // the lane of the queues' first tasks
	reserving bool       // the queues have yet to reserve a worker
	root      *waitEntry // root of the tree of entries; an empty list is removed
}

func (s *sleepingQueues) inUse() bool { return s.lists != nil }

// awakeQueues returns the queues that a dispatch must try. Some may be empty.
func (p *placement) awakeQueues() []*restrictions {
	if p.sleeping.inUse() {
		return p.sleeping.awake
	}
	return p.queues
}

// wake makes the next dispatch try the queue of rs.
func (s *sleepingQueues) wake(rs *restrictions) {
	if !s.inUse() || rs.sleep.awake {
		return
	}

	for _, e := range rs.sleep.entries {
		list := e.list
		list.root = list.root.remove(e)
		if list.root != nil {
			continue
		}

		s.lists[list.selector] = slices.DeleteFunc(s.lists[list.selector], func(o *waitList) bool { return o == list })
		if len(s.lists[list.selector]) == 0 {
			delete(s.lists, list.selector)
		}
	}

	rs.sleep = sleepState{awake: true}
	s.awake = append(s.awake, rs)
}

// wakeAllQueues discards the wait lists, so that the next dispatch tries every queue.
func (p *placement) wakeAllQueues() {
	if !p.sleeping.inUse() {
		return
	}

	for _, rs := range slices.Concat(p.queues, p.sleeping.awake) {
		rs.sleep = sleepState{}
	}
	p.sleeping.lists = nil
	p.sleeping.awake = nil
}

// putQueuesToSleep ends a dispatch.
func (p *placement) putQueuesToSleep() {
	if len(p.queues) <= maxAwakeQueues {
		p.wakeAllQueues()
		return
	}

	s := &p.sleeping
	awake := p.awakeQueues()
	if !s.inUse() {
		s.lists = map[selector][]*waitList{}
	}

	for _, rs := range awake {
		rs.sleep.awake = false
		if t := rs.queue.peek(); t != nil {
			p.putToSleep(t)
		}
	}

	clear(s.awake)
	s.awake = s.awake[:0]
}

// putToSleep adds the queue that t is first in to the wait lists.
func (p *placement) putToSleep(t *task) {
	s := &p.sleeping
	rs := t.restrictions

	q := workerQuery{restrictions: rs, free: enoughToWait}
	reserving := rs.needsReservation()

	// Every worker that could run t has one of these properties, so no other worker needs to wake the queue.
	for _, selector := range p.workers.narrowest(&q, maxComparedWorkers) {
		lists := s.lists[selector]
		i := slices.IndexFunc(lists, func(list *waitList) bool { return list.lane == t.lane && list.reserving == reserving })
		if i < 0 {
			i = len(lists)
			lists = append(lists, &waitList{selector: selector, lane: t.lane, reserving: reserving})
			s.lists[selector] = lists
		}

		s.serial++
		e := &waitEntry{
			restrictions: rs,
			list:         lists[i],
			priority:     t.priority,
			serial:       s.serial,
			need:         p.workers.needOf(&q, selector),
		}
		e.list.root = e.list.root.insert(e)
		rs.sleep.entries = append(rs.sleep.entries, e)
	}
}

// workerOffer offers a worker that has changed to the queues in a wait list, one after another.
type workerOffer struct {
	worker      *worker
	list        *waitList
	queuesTried int // number of queues that have been tried
}

// findOffers returns an offer for each changed worker and each wait list that it matches. It also wakes the queues that
// have reserved those workers.
func (p *placement) findOffers() (all []workerOffer) {
	if !p.sleeping.inUse() {
		return nil
	}

	p.workers.refreshSets()
	for _, w := range p.workers.changes.sinceDispatch {
		if t := w.reservedFor; t != nil {
			p.sleeping.wake(t.restrictions)
		}

		for i := range w.index.memberships {
			for _, list := range p.sleeping.lists[w.index.memberships[i].set.selector] {
				all = append(all, workerOffer{worker: w, list: list})
			}
		}
	}
	return all
}

// wakeNext wakes the first queue that may be able to use an offer, and returns its first task or nil.
func (p *placement) wakeNext(offer *workerOffer) *task {
	level := offer.worker.loadLevel()

	// A full worker is of use only to a task that can overtake another lane's, or reserve it.
	switch {
	case level == levelStopped || (level == levelFull && p.shares.activeLanes < 2 && !offer.list.reserving):
		return nil
	case level < levelFreeSlot && offer.queuesTried >= maxOffersOfBusyWorker:
		return nil
	}

	has := p.workers.offeredBy(offer.worker, offer.list.selector)
	if offer.list.reserving && offer.worker.reservedFor == nil { // a task that does not fit yet gets its chance to reserve it
		has[dimFreeMemory] = has[dimMemory]
		has[dimFreeThreads] = has[dimThreads]
		has[dimFreeResource] = has[dimResource]
	}

	e := offer.list.root.firstCoveredBy(&has)
	if e == nil {
		return nil
	}

	p.sleeping.wake(e.restrictions)
	return e.restrictions.queue.peek()
}

// check verifies that every queue is asleep between events, if any is.
func (s *sleepingQueues) check(queues []*restrictions, report reportFunc) {
	entries := 0
	for _, rs := range queues {
		entries += len(rs.sleep.entries)
		if s.inUse() == (len(rs.sleep.entries) == 0) {
			report("queue is neither asleep nor awake: "+rs.id, "")
		}
	}

	for _, lists := range s.lists {
		for _, list := range lists {
			entries -= list.root.size()
		}
	}

	if entries != 0 || len(s.awake) > 0 {
		report("stale entries in the wait lists", "")
	}
}
