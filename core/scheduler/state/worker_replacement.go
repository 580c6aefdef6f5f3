package state

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/units/digits"
)

// A nanny replaces its worker's process if that leaks memory or must serve another Python environment. The old worker
// is drained as in worker_drain.go. This file pairs it with its successor, which takes over its name.

// CancelReplacement returns a worker to service after a Retire with Replaced set.
type CancelReplacement struct{ Address string }

func (e CancelReplacement) apply(m *Machine) {
	if w := m.workers.byAddress[e.Address]; w != nil {
		w.drain.replacement = noReplacement
		m.workers.replaced.Remove(w, w.nannyKey())
		m.finishReplacement(w)
		m.placement.workersChanged()
	}
}

// MayShareNanny reports whether a worker's nanny may be running a second process, as its successor or predecessor.
func (m *Machine) MayShareNanny(address string) bool {
	w := m.workers.byAddress[address]
	return w != nil && (w.drain.replacement != noReplacement || w.drain.predecessor != nil || w.python.askedFor != "")
}

// beginReplacement stops giving w tasks and results, and frees its name for a successor.
func (q *operationQueue) beginReplacement(w *worker) {
	if w.drain.replacement != noReplacement {
		return
	}

	w.drain.replacement = replacedForSwitch
	if w.python.askedFor == "" {
		w.drain.replacement = replacedForLeak
		w.drain.leak = w.describeLeak()
	}

	w.drain.sharesName = true
	q.workers.replaced.Add(w, w.nannyKey())
	if q.workers.byName[w.registration.Name] == w {
		delete(q.workers.byName, w.registration.Name)
	}

	q.placement.updateDuty(w)
	q.placement.workersChanged()
}

// describeLeak says how much memory w has leaked, and which tasks probably did it.
func (w *worker) describeLeak() string {
	cause := digits.Bytes(w.memory().Unmanaged()) + " of its memory were not results"
	if suspects := w.growth.Suspects(); suspects != nil {
		cause += "; that memory grew mostly while it ran " + strings.Join(suspects, ", ")
	}
	return cause
}

// nannyKey returns what w shares with its successor. It is never empty.
func (w *worker) nannyKey() string { return "nanny " + w.registration.Nanny }

// findPredecessor pairs a new worker with the one that it replaces, if that is still connected.
func (m *Machine) findPredecessor(w *worker) {
	for _, old := range m.workers.replaced[w.nannyKey()] {
		if r := &old.drain; r.successor == nil {
			r.successor = w
			w.drain.predecessor = old
			m.placement.updateDuty(w)
			return
		}
	}
}

// finishReplacement separates w from its successor or predecessor, and gives their name to the one that stays.
func (m *Machine) finishReplacement(w *worker) {
	for _, other := range []*worker{w, w.drain.successor, w.drain.predecessor} {
		if other == nil {
			continue
		}
		other.drain.successor = nil
		other.drain.predecessor = nil
		m.placement.updateDuty(other)
	}

	name := w.registration.Name
	for _, other := range m.workers.list {
		if other.registration.Name == name && other.drain.replacement == noReplacement && m.workers.byName[name] == nil {
			m.workers.byName[name] = other
		}
	}
}
