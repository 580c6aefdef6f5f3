package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/status"
)

// MaxEvents is the maximum number of events kept per category.
const MaxEvents = 500

// Crashed is the cause of a status.Recovered event if the previous scheduler did not stop cleanly.
const Crashed = "crashed"

// events keeps a separate list per category, so that a thousand workers joining cannot
// evict a worker death or a cluster restart.
type events struct{ deaths, replacements, workers, changes, clients, decisions ring.Ring[*Event] }

// Event is a recorded event. Its owner can correct it later, for example when the cause
// of a death is reported.
type Event struct {
	status.Event
	number uint64 // sequence number, for ordering simultaneous events
	entry
}

func newEvents() events {
	list := func() ring.Ring[*Event] { return ring.New[*Event](MaxEvents) }
	return events{list(), list(), list(), list(), list(), list()}
}

// AddEvent records an event.
func (h *History) AddEvent(e status.Event) *Event {
	h.changes++
	added := &Event{Event: e, number: h.changes}
	h.storeEvent(added)
	return added
}

func (h *History) storeEvent(e *Event) {
	list := &h.events.changes
	switch {
	case e.Type.IsDeath():
		list = &h.events.deaths
	case e.Type == status.WorkerLeft && e.Cause != "":
		list = &h.events.replacements
	case e.Type == status.Cancelled, e.Type == status.ClientLost, e.Type == status.ClientBack:
		list = &h.events.clients
	case e.Type == status.AdmissionRejected, e.Type == status.AdmissionChanged, e.Type == status.AdmissionSkipped:
		list = &h.events.decisions
	case e.By == "":
		list = &h.events.workers
	}

	slot := list.Next()
	if old := *slot; old != nil && old.saved {
		h.journal.add(record.HistoryEvents.Delete(numberKey(old.number)))
	}
	*slot = e
}

func (e *events) lists() [6]*ring.Ring[*Event] {
	return [...]*ring.Ring[*Event]{&e.deaths, &e.replacements, &e.workers, &e.changes, &e.clients, &e.decisions}
}

// Correct updates the type and text of an event.
func (h *History) Correct(e *Event, t status.EventType, text string) {
	if e.Type != t || e.Text != text {
		e.Type = t
		e.Text = text
		e.current = false
		h.changes++
	}
}

// SetCause updates the cause of an event.
func (h *History) SetCause(e *Event, cause string) {
	if e.Cause != cause {
		e.Cause = cause
		e.current = false
		h.changes++
	}
}

// Events returns the events since the given time, oldest first.
func (h *History) Events(since time.Time) []status.Event {
	var found []*Event
	for _, list := range h.events.lists() {
		for e := range list.All() {
			if !e.Time.Before(since) {
				found = append(found, e)
			}
		}
	}
	slices.SortFunc(found, func(a, b *Event) int { return cmp.Compare(a.number, b.number) })

	all := make([]status.Event, len(found))
	for i, e := range found {
		all[i] = e.Event
	}
	return all
}
