package state

import "github.com/gdask/gdask/sdk/helper/heap"

// taskQueue is a priority queue of tasks. Most tasks arrive in priority order and are
// appended to a slice; the rest go into a heap. Removal is lazy: it changes the task's
// stamp, and an entry whose stamp no longer matches its task's is stale.
type taskQueue struct {
	inOrder    []queueEntry          // entries that arrived in priority order, and therefore by ascending stamp
	head       int                   // index of the first entry in inOrder
	outOfOrder heap.Heap[queueEntry] // the other entries
	length     int                   // number of tasks, excluding stale entries

	unclaimed   uint32 // stamp of the first entry in inOrder that is in no worker's queueRange
	threadsLeft int    // single-thread ranges left to claim in the current dispatch
}

// queueEntry is a task's place in a queue. It is stale once the task has another stamp.
type queueEntry struct {
	t     *task
	stamp uint32
}

func newTaskQueue() taskQueue {
	return taskQueue{outOfOrder: heap.New(queueEntry.less)}
}

func (e queueEntry) less(o queueEntry) bool { return comparePriority(e.t, o.t) < 0 }

func (e queueEntry) isStale() bool { return e.t.stamp != e.stamp }

// push adds a task. The stamp must not have been used before.
func (q *taskQueue) push(t *task, stamp uint32) {
	t.stamp = stamp
	q.length++
	e := queueEntry{t, stamp}
	if q.head == len(q.inOrder) || comparePriority(q.inOrder[len(q.inOrder)-1].t, t) <= 0 {
		q.inOrder = append(q.inOrder, e)
		return
	}
	q.outOfOrder.Push(e)
}

// peek returns the task with the highest priority, or nil.
func (q *taskQueue) peek() *task {
	for q.head < len(q.inOrder) && q.inOrder[q.head].isStale() {
		q.dropFirst()
	}

	for q.outOfOrder.Len() > 0 && q.outOfOrder.First().isStale() {
		q.outOfOrder.Pop()
	}

	switch {
	case q.head == len(q.inOrder):
		if q.outOfOrder.Len() == 0 {
			return nil
		}
		return q.outOfOrder.First().t
	case q.outOfOrder.Len() > 0 && comparePriority(q.outOfOrder.First().t, q.inOrder[q.head].t) < 0:
		return q.outOfOrder.First().t
	}

	return q.inOrder[q.head].t
}

// each calls f for every task. f must not modify the queue.
func (q *taskQueue) each(f func(*task)) {
	q.eachWhile(func(t *task) bool {
		f(t)
		return true
	})
}

// eachWhile calls f for each task until f returns false.
func (q *taskQueue) eachWhile(f func(*task) bool) {
	for _, entries := range [][]queueEntry{q.inOrder[q.head:], q.outOfOrder.Items()} {
		for _, e := range entries {
			if !e.isStale() && !f(e.t) {
				return
			}
		}
	}
}

// remove removes a task. Its entry is left in place until too many stale entries accumulate.
func (q *taskQueue) remove(t *task) {
	t.stamp = 0
	q.length--
	if q.length == 0 {
		q.reset()
		return
	}

	if stale := q.entries() - q.length; stale > q.length+64 {
		q.dropStale()
	}
}

// entries returns the number of entries, including stale ones.
func (q *taskQueue) entries() int { return len(q.inOrder) - q.head + q.outOfOrder.Len() }

// reset empties the queue. It retains the underlying storage unless it is large.
func (q *taskQueue) reset() {
	q.unclaimed = 0
	if cap(q.inOrder)+cap(q.outOfOrder.Items()) > 4096 {
		*q = newTaskQueue()
		return
	}

	clear(q.inOrder)
	q.inOrder = q.inOrder[:0]
	q.head = 0
	clear(q.outOfOrder.Items())
	q.outOfOrder.Fill(q.outOfOrder.Items()[:0])
}

// dropStale rebuilds the queue without its stale entries.
func (q *taskQueue) dropStale() {
	old := *q
	*q = newTaskQueue()
	q.length = old.length
	q.inOrder = make([]queueEntry, 0, old.length)
	q.unclaimed = old.unclaimed
	q.threadsLeft = old.threadsLeft

	for _, e := range old.inOrder[old.head:] {
		if !e.isStale() {
			q.inOrder = append(q.inOrder, e)
		}
	}

	for _, e := range old.outOfOrder.Items() {
		if !e.isStale() {
			q.outOfOrder.Push(e)
		}
	}
}

// dropFirst removes the first entry of inOrder, occasionally compacting the slice.
func (q *taskQueue) dropFirst() {
	q.inOrder[q.head] = queueEntry{}

	q.head++
	if q.head == len(q.inOrder) {
		q.inOrder = q.inOrder[:0]
		q.head = 0
	} else if q.head > 1024 && q.head > len(q.inOrder)/2 {
		n := copy(q.inOrder, q.inOrder[q.head:])
		clear(q.inOrder[n:])
		q.inOrder = q.inOrder[:n]
		q.head = 0
	}
}

// comparePriority orders the tasks of a lane in the order they should run. A priority is a
// triple, compared lexicographically with lower values first: the negated user priority,
// the graph's priority, and the task's position within the graph.
func comparePriority(a, b *task) int {
	for i := range a.priority {
		if a.priority[i] < b.priority[i] {
			return -1
		}
		if a.priority[i] > b.priority[i] {
			return 1
		}
	}
	return 0
}

func (q *taskQueue) check(queued map[*task]int, report reportFunc) {
	n := 0
	q.each(func(t *task) {
		queued[t]++
		n++
	})

	if n != q.length {
		report("incorrect queue length", "")
	}
	if q.entries() > 2*q.length+4200 {
		report("too many stale entries in a queue", "")
	}
}

// queueRange is a range of taskQueue.inOrder claimed by a worker.
type queueRange struct {
	queue     *laneQueue // nil if nothing is claimed
	next, end uint32     // half-open range of stamps
}

// claim returns a range holding a worker's share of the unclaimed entries, up to limit entries.
func (q *taskQueue) claim(threads, limit int) (next, end uint32) {
	first := q.search(q.unclaimed)
	n := len(q.inOrder) - first
	if n == 0 {
		return 0, 0
	}

	all := max(q.threadsLeft, threads)
	q.threadsLeft -= threads

	// Divide the entries by threads, rounding up so that every claim gets at least one.
	n = min((n*threads+all-1)/all, limit)
	next = q.inOrder[first].stamp
	end = q.inOrder[first+n-1].stamp + 1
	q.unclaimed = end
	return next, end
}

// firstOf returns the first task in r that is still queued, or nil.
func (q *taskQueue) firstOf(r *queueRange) *task {
	if r.next >= r.end {
		return nil
	}

	for _, e := range q.inOrder[q.search(r.next):] {
		r.next = e.stamp
		if r.next >= r.end {
			break
		}
		if !e.isStale() {
			return e.t
		}
	}

	r.next = r.end
	return nil
}

// search returns the index of the first entry in inOrder whose stamp is at least stamp.
func (q *taskQueue) search(stamp uint32) int {
	low := q.head
	high := len(q.inOrder)
	for low < high {
		if i := (low + high) / 2; q.inOrder[i].stamp < stamp {
			low = i + 1
		} else {
			high = i
		}
	}
	return low
}
