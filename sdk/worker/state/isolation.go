package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// suspectPriority puts suspects before all other tasks, so that the worker drains once for all of them.
const suspectPriority = -1e12

// isolation runs suspects alone. A suspect is a task that may have crashed a process; see [wire.Isolation].
type isolation struct {
	announced   wire.Isolated // what the scheduler was last told
	unconfirmed bool          // the scheduler has yet to repeat it
	holder      *Task         // the suspect that is running alone, until it frees its slot or its turn ends

	// deadline is when tasks stop waiting for each other, since a running task may never end, or may be waiting for
	// one that is held back. It is 0 until a wait begins. FindMissing provides the event at which it is noticed.
	deadline int64
}

// isolation returns nil unless t is a suspect.
func (t *Task) isolation() *wire.Isolation {
	if t.Msg == nil {
		return nil
	}
	return t.Msg.Isolation
}

// addSuspect gives a newly assigned suspect its place: the shortest turn is first.
func (m *Machine) addSuspect(t *Task) {
	t.priority[0] = suspectPriority + t.isolation().Seconds
	if m.isolation.holder == nil && m.now >= m.isolation.deadline {
		m.isolation.deadline = 0
	}
}

// isolationAllows reports whether t may take a slot. A task can crash the process before any message is flushed, so
// it waits until the scheduler has confirmed that it knows which task runs alone, or that none does.
func (m *Machine) isolationAllows(t *Task) bool {
	s := &m.isolation
	if s.unconfirmed || (s.holder != nil && m.now < s.deadline) {
		return false
	}
	s.holder = nil

	var next wire.Isolated
	if t.isolation() != nil {
		next = m.announcementFor(t)
		if s.deadline == 0 {
			s.deadline = m.endOfTurn(t)
		}
		if next.RunID == 0 && m.now < s.deadline {
			return false
		}
	}

	if next != s.announced {
		s.announced = next
		s.unconfirmed = true
		m.out.Send = append(m.out.Send, new(next))
	}
	return !s.unconfirmed
}

// announcementFor describes a run of the suspect t that starts now. It returns the zero value if t would not be alone.
func (m *Machine) announcementFor(t *Task) wire.Isolated {
	alone := wire.Isolated{Key: t.Key, RunID: t.RunID}
	if m.slots.executing+m.slots.longRunning == 0 { // the search visits every stored value
		return alone
	}

	for other := range m.tasks.All() {
		switch {
		case other == t || !other.Running():
		case t.isolation().ProgramOnly && other.Msg != nil && other.Msg.Program != t.Msg.Program:
			alone.OtherPrograms = true
		case other.hasSlot:
			return wire.Isolated{}
		default:
			alone.Seceded = true
		}
	}
	return alone
}

func (m *Machine) endOfTurn(t *Task) int64 {
	return m.now + int64(t.isolation().Seconds*float64(time.Second))
}
