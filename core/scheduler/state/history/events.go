package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/status"
)

// maxEvents is how many events of each sort are kept.
const maxEvents = 500

// events has a list for each sort, so that a thousand workers that join do not push out a death, or who has restarted the cluster.
type events struct{ deaths, workers, changes, cancellations ring.Ring[*Event] }

// Event is a remembered event. Its owner may correct it, as when the cause of a death is reported later.
type Event struct {
	status.Event
	number uint64 // orders events of the same time
}

func newEvents() events {
	list := func() ring.Ring[*Event] { return ring.New[*Event](maxEvents) }
	return events{list(), list(), list(), list()}
}

// AddEvent remembers an event.
func (h *History) AddEvent(e status.Event) *Event {
	list := &h.events.changes
	switch {
	case e.Type.IsDeath():
		list = &h.events.deaths
	case e.Type == status.Cancelled:
		list = &h.events.cancellations
	case e.By == "":
		list = &h.events.workers
	}
	h.changes++
	added := &Event{e, h.changes}
	list.Add(added)
	return added
}

// Correct changes what is said about an event.
func (h *History) Correct(e *Event, t status.EventType, text string) {
	if e.Type != t || e.Text != text {
		e.Type, e.Text = t, text
		h.changes++
	}
}

// Events returns the events since a time, oldest first.
func (h *History) Events(since time.Time) []status.Event {
	var found []*Event
	for _, list := range []*ring.Ring[*Event]{&h.events.deaths, &h.events.workers, &h.events.changes, &h.events.cancellations} {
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
