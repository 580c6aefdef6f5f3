package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Blocked reports whether the threads are unable to start tasks because a Python task
// holds the GIL. The worker must first report itself as paused, or the scheduler would
// assign the returned tasks to it again.
type Blocked bool

// returnReadyTasks asks the scheduler to move runnable tasks to other workers. Tasks with
// an input in a program host are kept, since no other worker could fetch that input in
// the meantime.
func (m *Machine) returnReadyTasks() {
	m.returnTasksOf(&m.slots.ready)
	for _, c := range m.slots.constrained {
		m.returnTasksOf(&c.queue)
	}
	for _, h := range m.passing.held {
		m.returnTasksOf(&h.queue)
	}
}

func (m *Machine) returnTasksOf(q *taskQueue) {
	var staying []*Task
	for t := q.first(); t != nil; t = q.first() {
		if slices.ContainsFunc(t.Deps, func(input *Task) bool { return input.Hosted && !input.mapped }) {
			q.remove(t)
			staying = append(staying, t)
			continue
		}
		m.out.Send = append(m.out.Send, &wire.Reschedule{Key: t.Key})
		m.release(t)
	}

	for _, t := range staying {
		q.push(t)
	}
}
