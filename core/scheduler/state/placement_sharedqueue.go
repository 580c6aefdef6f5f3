package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/helper/heap"
)

// sharedQueue holds the queued tasks that have the same restrictions, in one queue per lane.
type sharedQueue struct {
	turns  heap.Heap[*laneQueue] // the queues that have tasks, by rank
	byLane map[*lane]*laneQueue
	length int
	spare  *laneQueue // an empty queue, kept because a queue often alternates between no task and one
}

// laneQueue is the part of a sharedQueue that belongs to one lane.
type laneQueue struct {
	taskQueue
	lane              *lane
	owner             *sharedQueue
	rank              rank // of the first task; only kept up to date while the owner has other queues
	index, shareIndex int  // positions in sharedQueue.turns and share.contested

	dispatch uint64                 // the dispatch that threadsLeft belongs to
	parked   map[*worker]queueRange // ranges of workers that have since taken tasks from another queue
}

func newSharedQueue() sharedQueue {
	return sharedQueue{turns: heap.NewIndexed(func(a, b *laneQueue) bool { return a.rank.less(&b.rank) }, func(q *laneQueue, i int) { q.index = i })}
}

// of returns the queue of a lane, or nil if the lane has no tasks here.
func (s *sharedQueue) of(l *lane) *laneQueue {
	if s.length > 0 && s.turns.First().lane == l {
		return s.turns.First()
	}
	return s.byLane[l]
}

// peek returns the task whose turn it is, or nil.
func (s *sharedQueue) peek() *task {
	if s.length == 0 {
		return nil
	}
	return s.turns.First().peek()
}

// each calls f for every task. f must not modify the queue.
func (s *sharedQueue) each(f func(*task)) {
	for _, q := range s.turns.Items() {
		q.each(f)
	}
}

// eachWhile calls f for each task until f returns false.
func (s *sharedQueue) eachWhile(f func(*task) bool) {
	for _, q := range s.turns.Items() {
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
	q := s.of(t.lane)
	if q == nil {
		q = s.newQueue(t.lane)
	}

	p.lastStamp++
	q.push(t, p.lastStamp)
	s.length++
	p.shares.countQueued(t.lane, 1)

	if q.length > 1 {
		if s.turns.Len() > 1 && q.peek() == t {
			p.rerankQueue(q)
		}
		return
	}

	if s.turns.Len() == 1 {
		other := s.turns.First()
		other.rank = p.rankOf(other.peek())
		other.beginContest()
	}
	if s.turns.Len() > 0 {
		q.beginContest()
	}

	q.rank = p.rankOf(t)
	s.turns.Push(q)
}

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

// beginContest lists a queue whose rank must follow the usage of its share.
func (q *laneQueue) beginContest() {
	s := q.lane.share
	q.shareIndex = len(s.contested)
	s.contested = append(s.contested, q)
}

func (q *laneQueue) endContest() {
	s := q.lane.share
	end := len(s.contested) - 1
	s.contested[q.shareIndex] = s.contested[end]
	s.contested[end].shareIndex = q.shareIndex
	s.contested[end] = nil
	s.contested = s.contested[:end]
}

// removeQueued is the reverse of pushQueued.
func (p *placement) removeQueued(t *task) {
	s := &t.restrictions.queue
	q := s.of(t.lane)
	q.remove(t)
	s.length--
	p.shares.countQueued(t.lane, -1)

	if q.length > 0 {
		p.rerankQueue(q)
		return
	}

	s.turns.Remove(q.index)
	delete(s.byLane, q.lane)
	if s.turns.Len() > 0 {
		q.endContest()
	}
	if s.turns.Len() == 1 {
		s.turns.First().endContest()
	}

	q.lane = nil
	q.parked = nil
	s.spare = q
}

// rerankQueue moves a queue that has tasks to its place among the other lanes' queues.
func (p *placement) rerankQueue(q *laneQueue) {
	turns := &q.owner.turns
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
	for i, q := range s.turns.Items() {
		q.check(queued, report)
		length += q.length
		if q.index != i || q.length == 0 || s.byLane[q.lane] != q {
			report("a lane's queue is empty or incorrectly indexed", "")
		}

		if s.turns.Len() > 1 && !slices.Contains(q.lane.share.contested, q) {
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

	if length != s.length || len(s.byLane) != s.turns.Len() {
		report("incorrect queue length", "")
	}
}
