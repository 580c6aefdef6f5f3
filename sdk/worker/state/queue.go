package state

import "github.com/gdask/gdask/sdk/helper/heap"

// taskQueue is a priority queue of tasks. Each task records its queue so that it can be
// removed early.
type taskQueue struct{ tasks heap.Heap[*Task] }

func newTaskQueue() taskQueue {
	return taskQueue{heap.NewIndexed(
		func(a, b *Task) bool { return a.priority.less(&b.priority) },
		func(t *Task, index int) { t.index = index },
	)}
}

func (q *taskQueue) len() int { return q.tasks.Len() }

// first returns the most urgent task, or nil.
func (q *taskQueue) first() *Task {
	if q.tasks.Len() == 0 {
		return nil
	}
	return q.tasks.First()
}

func (q *taskQueue) push(t *Task) {
	t.queue = q
	q.tasks.Push(t)
}

func (q *taskQueue) remove(t *Task) {
	t.queue = nil
	q.tasks.Remove(t.index)
}
