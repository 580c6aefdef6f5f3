package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// secede frees a running task's slot. It is called when the task first secedes, when it
// secedes again after rejoining, and when it abandons a rejoin.
func (m *Machine) secede(e *Secede) {
	t := m.tasks.Get(e.Key)
	if t == nil {
		return
	}
	m.untrackSeceded(t)

	switch t.State {
	case Executing:
		m.freeSlot(t) // it keeps its resources
		m.setState(t, LongRunning)
		m.slots.longRunning++
		m.out.Send = append(m.out.Send, &wire.LongRunning{Key: t.Key, RunID: t.RunID, ComputeDuration: e.Seconds})
	case LongRunning:
		m.stopRejoining(t)
		m.freeSlot(t)
	case Cancelled, Resumed: // the function is ignoring cancellation
		if t.previous == Executing {
			m.freeSlot(t)
			t.previous = LongRunning
			m.slots.longRunning++
		}
	}
}

// rejoin grants a seceded task a slot, or queues it for one.
func (m *Machine) rejoin(k wire.Key) {
	t := m.tasks.Get(k)
	switch {
	case t == nil:
	case t.State != LongRunning || t.hasSlot: // already has a slot, or is cancelled and need not wait
		m.out.Rejoined = append(m.out.Rejoined, k)
	case !slices.Contains(m.slots.rejoining, t):
		m.slots.rejoining = append(m.slots.rejoining, t)
	}
}

func (m *Machine) stopRejoining(t *Task) {
	m.slots.rejoining = slices.DeleteFunc(m.slots.rejoining, func(r *Task) bool { return r == t })
}
