package state

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/units/digits"
)

// CancelReplacement returns a worker to service after a Retire with Replaced set.
type CancelReplacement struct{ Address string }

func (e CancelReplacement) apply(m *Machine) {
	if w := m.workers.byAddress[e.Address]; w != nil {
		w.retirement.replaced = ""
		m.workers.replaced.Remove(w, w.nannyKey())
		m.finishReplacement(w)
		m.placement.workersChanged()
	}
}

// beginReplacement stops giving w tasks and results, and frees its name for a successor.
func (q *operationQueue) beginReplacement(w *worker) {
	if w.retirement.replaced != "" {
		return
	}

	w.retirement.replaced = w.replacementCause()
	w.retirement.sharesName = true
	q.workers.replaced.Add(w, w.nannyKey())
	if q.workers.byName[w.registration.Name] == w {
		delete(q.workers.byName, w.registration.Name)
	}

	q.placement.updateAvailability(w)
	q.placement.workersChanged()
}

const switchCause = "it was replaced to serve another Python environment"

func (w *worker) replacementCause() string {
	if w.python.askedFor != "" {
		return switchCause
	}

	cause := digits.Bytes(w.memory().Unmanaged()) + " of its memory were not results"
	if suspects := w.growth.Suspects(); suspects != nil {
		cause += "; that memory grew mostly while it ran " + strings.Join(suspects, ", ")
	}
	return cause
}

// nannyKey returns what w shares with its successor. It is never empty.
func (w *worker) nannyKey() string { return "nanny " + w.registration.Nanny }

// findPredecessor links a new worker to the one that it replaces, if that is still connected.
func (ix *workerIndex) findPredecessor(w *worker) {
	for _, old := range ix.replaced[w.nannyKey()] {
		if r := &old.retirement; r.successor == nil {
			r.successor = w
			w.retirement.predecessor = old
			return
		}
	}
}

// finishReplacement unlinks w from its successor or predecessor, and gives their name to the
// one that stays.
func (m *Machine) finishReplacement(w *worker) {
	for _, o := range []*worker{w, w.retirement.successor, w.retirement.predecessor} {
		if o == nil {
			continue
		}
		o.retirement.successor = nil
		o.retirement.predecessor = nil
		m.placement.updateAvailability(o)
	}

	name := w.registration.Name
	for _, o := range m.workers.list {
		if o.registration.Name == name && o.retirement.replaced == "" && m.workers.byName[name] == nil {
			m.workers.byName[name] = o
		}
	}
}
