package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Blocked says whether the threads cannot begin tasks, because a task of Python holds the interpreter lock. Report the worker as
// paused first, or the scheduler would assign the returned tasks to it again.
type Blocked bool

// returnReadyTasks has the scheduler find other workers for the tasks that could run. Those with an input in a program host stay,
// since no other worker could get that meanwhile.
func (m *Machine) returnReadyTasks() {
	m.returnTasksOf(&m.slots.ready)
	for _, c := range m.slots.constrained {
		m.returnTasksOf(&c.queue)
	}
}

func (m *Machine) returnTasksOf(q *taskQueue) {
	var staying []*Task
	for t := q.first(); t != nil; t = q.first() {
		if slices.ContainsFunc(t.Deps, func(input *Task) bool { return input.Hosted }) {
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
