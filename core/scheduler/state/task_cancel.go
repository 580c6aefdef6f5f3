package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// This file cancels tasks at a client's request. A cancellation only drops clients' references. The ordinary
// transitions then stop the tasks that are no longer needed.

// CancelKeys cancels tasks and their dependents for one client, or for all clients if
// Force is set.
type CancelKeys struct {
	Client      string
	Keys        []wire.Key
	Force       bool
	Interrupt   bool // also stop the runs of the tasks that are no longer wanted
	Reason, Msg string
}

func (e CancelKeys) apply(m *Machine) {
	m.event.abandons = true
	c := m.clients.byID[e.Client]
	var stack []*task
	for _, k := range e.Keys {
		rejected := c != nil && c.rejections[k].origin != "" // the task, if there is one, is not this client's
		if t := m.tasks.Get(k); t != nil && !rejected {
			stack = append(stack, t)
		} else if c != nil {
			m.sendCancelled(c, k, e.Reason, e.Msg)
		}
	}

	seen := map[*task]bool{}
	var example *task
	unfinished := 0
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if seen[t] {
			continue
		}
		seen[t] = true

		if t.state.active() {
			example = t
			unfinished++
		}

		// If another client still wants t, it keeps running, and its dependents are left alone.
		wantedByOthers := t.whoWants.len() > 0 && (c == nil || t.whoWants.len() > 1 || t.whoWants.find(c) == nil)
		if e.Force || !wantedByOthers {
			for i := range t.dependents {
				stack = append(stack, t.dependents[i].task)
			}
		}
		m.cancelWants(t, c, &e)
	}

	m.addCancellation(c, example, unfinished)
	if e.Interrupt {
		m.interrupt(e.Client, e.Keys)
	}
}

// cancelWants drops c's reference to t, or every client's if e.Force is set, and notifies
// the affected clients.
func (m *Machine) cancelWants(t *task, c *client, e *CancelKeys) {
	// Iterate backward, because a removal moves the last reference into the gap.
	for i := t.whoWants.len() - 1; i >= 0; i-- {
		owner := t.whoWants.at(i)
		if owner != c && !e.Force {
			continue
		}
		owner.removeWant(t)
		m.sendCancelled(owner, t.key, e.Reason, e.Msg)
	}
	m.releaseIfUnneeded(t)
}

// Restart forgets all tasks and notifies all clients.
type Restart struct{ StimulusID string }

func (e Restart) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	for _, id := range slices.Sorted(maps.Keys(m.clients.byID)) {
		c := m.clients.byID[id]
		m.output.sendToClient(c, &wire.Restart{})
		m.removeAllWants(c)
	}

	m.runTransitions()
	for _, k := range m.Keys() { // data that no client ever wanted
		m.transitions.recommend(m.tasks.Get(k), releasedIfUnneeded)
	}
}
