package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
)

const (
	// maxExits is how many unexpected ends of workers are remembered one by one.
	maxExits = 100
	// maxCrashed is for how many workers the number of their unexpected ends is remembered.
	maxCrashed = 1000
)

// workerExits remembers which workers have ended unexpectedly. A worker that only lost its
// connection comes back, so its end counts when it is sure.
type workerExits struct {
	unsure  []*worker // they may come back, or their supervisors may report how they have ended
	latest  []*WorkerEnd
	reasons map[string]int64
	crashed map[string]*crashes // by what identifies a worker after a restart: its nanny, and its name
}

// crashes are the unexpected ends of one worker, which was started again each time.
type crashes struct {
	count int
	last  *WorkerEnd
}

// WorkerEnd is the unexpected end of a worker.
type WorkerEnd struct {
	At time.Time
	*failure.Death
}

// WorkerEnds is how often workers have ended unexpectedly.
type WorkerEnds struct {
	Count int
	Last  *WorkerEnd // nil if Count is 0
}

// workerEnded notes the end of a worker. reason is what is known of the end of its connection.
func (m *Machine) workerEnded(w *worker, expected bool, reason string) {
	w.death.Disconnected = reason
	m.addEndEvent(w, expected)
	if expected && !w.death.TakenAway() {
		return
	}
	m.records.exits.unsure = append(m.records.exits.unsure, w)
	m.countSureExits()
}

// workerJoined looks whether a worker comes back after the loss of its connection, or was started
// again.
func (m *Machine) workerJoined(w *worker) {
	x := &m.records.exits
	x.unsure = slices.DeleteFunc(x.unsure, func(old *worker) bool {
		same := old.address == w.address && old.registration.ServerID != "" && old.registration.ServerID == w.registration.ServerID
		if !same && slices.ContainsFunc(w.identities(), func(id string) bool { return slices.Contains(old.identities(), id) }) {
			x.count(old)
			m.correctEndEvent(old, true)
			return true
		}
		if same {
			m.cameBack(old)
		}
		return same
	})
}

// countSureExits counts the workers that will not come back. Dask's workers never do.
func (m *Machine) countSureExits() {
	x := &m.records.exits
	x.unsure = slices.DeleteFunc(x.unsure, func(w *worker) bool {
		wait := rejoinTimeout
		if w.isDasks() {
			wait = exitReportTimeout
		}
		switch {
		case w.death.Reported && w.death.expected && !w.death.TakenAway():
			return true
		case w.death.Reported, m.event.now.Sub(w.lastSeen) >= wait:
			x.count(w)
			m.correctEndEvent(w, true)
			return true
		}
		return false
	})
}

func (x *workerExits) count(w *worker) {
	end := &WorkerEnd{w.lastSeen, &w.death.Death}
	if x.latest = append(x.latest, end); len(x.latest) > maxExits {
		x.latest = slices.Delete(x.latest, 0, 1)
	}
	if x.reasons == nil {
		x.reasons, x.crashed = map[string]int64{}, map[string]*crashes{}
	}
	x.reasons[end.Kind()]++
	c := x.of(w)
	if c == nil {
		c = &crashes{}
	}
	c.count++
	c.last = end
	for _, id := range w.identities() {
		x.crashed[id] = c
	}
	if len(x.crashed) > 2*maxCrashed {
		x.forgetOldest()
	}
}

// forgetOldest forgets half of the workers, those that have run for the longest time.
func (x *workerExits) forgetOldest() {
	ids := slices.SortedFunc(maps.Keys(x.crashed), func(a, b string) int {
		if c := x.crashed[a].last.At.Compare(x.crashed[b].last.At); c != 0 {
			return c
		}
		return strings.Compare(a, b)
	})
	for _, id := range ids[:maxCrashed] {
		delete(x.crashed, id)
	}
}

func (x *workerExits) of(w *worker) *crashes {
	for _, id := range w.identities() {
		if c := x.crashed[id]; c != nil {
			return c
		}
	}
	return nil
}

// identities are what a worker has in common with the one that is started in its place. A worker
// without a name is called by its address, which is another one then.
func (w *worker) identities() (ids []string) {
	if w.registration.Name != w.address {
		ids = append(ids, "name "+w.registration.Name)
	}
	if w.registration.Nanny != "" {
		ids = append(ids, "nanny "+w.registration.Nanny)
	}
	return ids
}

// RestartsOf returns how often a worker has ended unexpectedly and was started again.
func (m *Machine) RestartsOf(address string) WorkerEnds {
	w := m.workers.byAddress[address]
	if w == nil {
		return WorkerEnds{}
	}
	if c := m.records.exits.of(w); c != nil {
		return WorkerEnds{c.count, c.last.clone()}
	}
	return WorkerEnds{}
}

// UnexpectedExits returns how often workers have ended unexpectedly since the start, by reason, and
// the latest of these ends, newest first.
func (m *Machine) UnexpectedExits() (reasons map[string]int64, latest []*WorkerEnd) {
	for _, e := range slices.Backward(m.records.exits.latest) {
		latest = append(latest, e.clone())
	}
	return maps.Clone(m.records.exits.reasons), latest
}

func (e *WorkerEnd) clone() *WorkerEnd {
	death := *e.Death
	return &WorkerEnd{e.At, &death}
}
