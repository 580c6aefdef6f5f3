package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/helper/heap"
)

// This file keeps the queues of different lanes in fair-share order. A queue's rank is maintained only while it
// competes with another lane's, so a single program pays nothing for it.

// sharedQueue holds the queued tasks that have the same restrictions, in one queue per lane.
type sharedQueue struct {
	byRank heap.Heap[*laneQueue] // the queues that have tasks, by rank
	byLane map[*lane]*laneQueue  // the same queues
	length int                   // total number of tasks
	spare  *laneQueue            // an empty queue, kept because a queue often alternates between no task and one
}

// laneQueue is the part of a sharedQueue that belongs to one lane.
type laneQueue struct {
	taskQueue
	lane              *lane        // the lane of its tasks; nil while it is the spare
	owner             *sharedQueue // the sharedQueue that it is part of
	rank              rank         // of the first task; only kept up to date while the owner has other queues
	index, shareIndex int          // positions in sharedQueue.byRank and share.competing

	dispatch uint64                 // the dispatch that threadsLeft belongs to
	parked   map[*worker]queueRange // ranges of workers that have since taken tasks from another queue
}

func newSharedQueue() sharedQueue {
	less := func(a, b *laneQueue) bool { return a.rank.less(&b.rank) }
	setIndex := func(q *laneQueue, i int) { q.index = i }
	return sharedQueue{byRank: heap.NewIndexed(less, setIndex)}
}

// forLane returns the queue of a lane, or nil if the lane has no tasks here.
func (s *sharedQueue) forLane(l *lane) *laneQueue {
	if s.length > 0 && s.byRank.First().lane == l {
		return s.byRank.First()
	}
	return s.byLane[l]
}

// peek returns the first task of the lane that is served next, or nil.
func (s *sharedQueue) peek() *task {
	if s.length == 0 {
		return nil
	}
	return s.byRank.First().peek()
}

// each calls f for every task. f must not modify the queue.
func (s *sharedQueue) each(f func(*task)) {
	for _, q := range s.byRank.Items() {
		q.each(f)
	}
}

// eachWhile calls f for each task until f returns false.
func (s *sharedQueue) eachWhile(f func(*task) bool) {
	for _, q := range s.byRank.Items() {
		for t := range q.eachWhile {
			if !f(t) {
				return
			}
		}
	}
}

// pushQueued adds t to the queue for its restrictions and its lane.
func (p *placement) pushQueued(t *task) {
	s := &t.restrictions.queue
	q := s.forLane(t.lane)
	if q == nil {
		q = s.newQueue(t.lane)
	}

	p.lastStamp++
	q.push(t, p.lastStamp)
	s.length++
	p.shares.countQueued(t.lane, 1)

	if q.length > 1 {
		if s.byRank.Len() > 1 && q.peek() == t {
			p.rerankQueue(q)
		}
		return
	}

	// The lane is new here. A queue that was alone until now has an outdated rank.
	if s.byRank.Len() == 1 {
		other := s.byRank.First()
		other.rank = p.rankOf(other.peek())
		other.startCompeting()
	}
	if s.byRank.Len() > 0 {
		q.startCompeting()
	}

	q.rank = p.rankOf(t)
	s.byRank.Push(q)
}

// newQueue returns an empty queue for a lane. The caller must add it to byRank.
func (s *sharedQueue) newQueue(l *lane) *laneQueue {
	q := s.spare
	s.spare = nil
	if q == nil {
		q = &laneQueue{taskQueue: newTaskQueue(), owner: s}
	}

	if s.byLane == nil {
		s.byLane = map[*lane]*laneQueue{}
	}

	s.byLane[l] = q
	q.lane = l
	q.dispatch = 0
	return q
}

// startCompeting lists a queue whose rank must follow the usage of its share.
func (q *laneQueue) startCompeting() {
	s := q.lane.share
	q.shareIndex = len(s.competing)
	s.competing = append(s.competing, q)
}

// stopCompeting undoes startCompeting.
func (q *laneQueue) stopCompeting() {
	s := q.lane.share
	end := len(s.competing) - 1
	s.competing[q.shareIndex] = s.competing[end]
	s.competing[end].shareIndex = q.shareIndex
	s.competing[end] = nil
	s.competing = s.competing[:end]
}

// removeQueued is the reverse of pushQueued.
func (p *placement) removeQueued(t *task) {
	s := &t.restrictions.queue
	q := s.forLane(t.lane)
	q.remove(t)
	s.length--
	p.shares.countQueued(t.lane, -1)

	if q.length > 0 {
		p.rerankQueue(q)
		return
	}

	s.byRank.Remove(q.index)
	delete(s.byLane, q.lane)
	if s.byRank.Len() > 0 {
		q.stopCompeting()
	}

	// A queue that is left alone needs no rank.
	if s.byRank.Len() == 1 {
		s.byRank.First().stopCompeting()
	}

	q.lane = nil
	q.parked = nil
	s.spare = q
}

// rerankQueue moves a queue that has tasks to its place among the other lanes' queues.
func (p *placement) rerankQueue(q *laneQueue) {
	turns := &q.owner.byRank
	if turns.Len() == 1 {
		return
	}

	if r := p.rankOf(q.peek()); r != q.rank {
		turns.Remove(q.index)
		q.rank = r
		turns.Push(q)
	}
}

func (s *sharedQueue) check(queued map[*task]int, report reportFunc) {
	length := 0
	first := s.peek()
	for i, q := range s.byRank.Items() {
		q.check(queued, report)
		length += q.length
		if q.index != i || q.length == 0 || s.byLane[q.lane] != q {
			report("a lane's queue is empty or incorrectly indexed", "")
		}

		if s.byRank.Len() > 1 && !slices.Contains(q.lane.share.competing, q) {
			report("a lane's queue is not listed as contested", "")
		}

		q.each(func(t *task) {
			if t.lane != q.lane || &t.restrictions.queue != s {
				report("in the wrong queue", t.key)
			}
			if first != nil && t.priority[0] < first.priority[0] {
				report("queued behind a task with a lower priority", t.key)
			}
		})
	}

	if length != s.length || len(s.byLane) != s.byRank.Len() {
		report("incorrect queue length", "")
	}
}
