package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// An Overdue is a function that is still running after its task timed out and failed. A
// Go function cannot be stopped, so it keeps the task's slot and resources until
// EndOverdue to avoid oversubscribing the worker.
//
// The task is no longer tied to the function. It can run again, even on this worker,
// while the old function is still running.
type Overdue struct {
	// Interrupted is set if the timeout has interrupted the function, as it does in Python.
	Interrupted bool

	hasSlot       bool
	extraSlots    int32
	usedResources wire.Resources
}

// EndOverdue reports that an overdue function has returned. Its slot and resources are freed.
type EndOverdue struct{ Function *Overdue }

// ReleaseOverdue frees the slot and resources of an overdue function that has not returned.
type ReleaseOverdue struct{ Function *Overdue }

// keepSlot transfers a run's slot and resources to its overdue function.
func (m *Machine) keepSlot(t *Task, o *Overdue) {
	o.hasSlot = t.hasSlot
	o.extraSlots = t.extraSlots
	o.usedResources = t.usedResources
	t.hasSlot = false
	t.usedResources = nil
	m.slots.overdue = append(m.slots.overdue, o)

	r := m.abandonedRunOf(t)
	r.task = nil
	r.overdue = o
	r.interrupted = r.interrupted || o.Interrupted

	// This precedes the task's failure, or the scheduler could send the retry to the occupied thread.
	r.isDue = true
	m.sendAbandoned()
}

func (m *Machine) endOverdue(o *Overdue) {
	m.abandoned.remove(func(r *abandonedRun) bool { return r.overdue == o })
	m.releaseOverdue(o)
}

func (m *Machine) releaseOverdue(o *Overdue) {
	i := slices.Index(m.slots.overdue, o)
	if i < 0 {
		return // the worker had already stopped waiting for it
	}
	m.slots.overdue = slices.Delete(m.slots.overdue, i, i+1)

	if o.hasSlot {
		m.slots.executing--
		m.slots.extra -= int(o.extraSlots)
	}
	m.addFreeResources(o.usedResources)
	o.hasSlot = false
	o.usedResources = nil
}
