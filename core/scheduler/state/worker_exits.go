package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/multimap"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
)

// This file counts unexpected worker exits for status and metrics. Blame for tasks is in worker_deaths.go.

const (
	// maxExits is the number of unexpected worker exits retained individually.
	maxExits = 100

	// maxCrashed is the number of workers for which a crash count is retained.
	maxCrashed = 1000
)

// workerExits records unexpected worker exits. A worker that merely lost its connection
// may reconnect, so an exit is counted only once it is confirmed.
type workerExits struct {
	unconfirmed    []*worker             // lost workers that may still reconnect or get an exit report
	byIdentity     multimap.Map[*worker] // the same workers, by address and identities
	awaitingReport []*worker             // lost workers whose exit report decides whether a task fails
	latest         []*ExitRecord         // the last maxExits confirmed exits, oldest first; added by countExit
	reasons        map[string]int64      // number of confirmed exits, by kind
	crashed        map[string]*crashes   // keyed by nanny and by name, which survive a restart
}

// crashes records the unexpected exits of a worker across restarts.
type crashes struct {
	count int
	last  *ExitRecord
}

// ExitRecord describes an unexpected worker exit.
type ExitRecord struct {
	At time.Time
	*failure.Death
}

// ExitSummary summarizes a worker's unexpected exits.
type ExitSummary struct {
	Count int
	Last  *ExitRecord // nil if Count is 0
}

// recordWorkerExit records a worker's departure. reason describes why its connection closed,
// if known.
func (m *Machine) recordWorkerExit(w *worker, expected bool, reason string) {
	w.death.Disconnected = reason
	if w.drain.sharesName || w.drain.predecessor != nil {
		m.finishReplacement(w)
	}

	if w.drain.replacement == replacedForSwitch && expected {
		w.death.Disconnected = "it was replaced to serve another Python environment"
		if w.isTainted() || slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool { return r.Interrupted }) {
			w.death.Disconnected = "it was replaced to stop a task"
		}
	} else if w.drain.replacement == replacedForLeak && expected && !w.death.IsHostFailure() {
		// The replacement of a leaking worker is orderly, but is counted so that operators learn of the leak.
		w.death.Reported = true
		w.death.Reason = failure.Replaced
		w.death.Cause = w.drain.leak

		RecordEvent{
			Type:    status.WorkerLeft,
			Worker:  w.registration.Name,
			Address: w.address,
			Cause:   failure.Replaced,
			Text:    fmt.Sprintf("worker %s was %s", w.registration.Name, w.death.Summary()),
		}.apply(m)

		m.countExit(w)
		return
	}

	m.addExitEvent(w, expected)
	if expected && !w.death.IsHostFailure() {
		return
	}

	if exits := &m.records.exits; !m.confirmExit(w) {
		exits.unconfirmed = append(exits.unconfirmed, w)
		exits.byIdentity.Add(w, w.addressAndIdentities()...)
	}
}

// resolve removes w from the unconfirmed exits.
func (x *workerExits) resolve(w *worker) {
	x.unconfirmed = multimap.Without(x.unconfirmed, w)
	x.byIdentity.Remove(w, w.addressAndIdentities()...)
}

// workerJoined determines whether w is a lost worker that reconnected or a restarted
// replacement, and resolves the unconfirmed exit accordingly.
func (m *Machine) workerJoined(w *worker) {
	m.findPredecessor(w)

	exits := &m.records.exits
	for _, old := range exits.byIdentity.Get(w.addressAndIdentities()...) {
		switch {
		case w.isSameProcess(old): // only its connection had failed
			exits.resolve(old)
			m.recordReconnect(old)
		// Another process has its name or nanny, so the old one has exited.
		case slices.ContainsFunc(w.identities(), func(id string) bool { return slices.Contains(old.identities(), id) }):
			exits.resolve(old)
			m.countExit(old)
			m.updateExitEvent(old, true)
		}
	}
}

// countConfirmedExits counts the exits of lost workers that will not reconnect.
func (m *Machine) countConfirmedExits() {
	exits := &m.records.exits
	exits.unconfirmed = slices.DeleteFunc(exits.unconfirmed, func(w *worker) bool {
		confirmed := m.confirmExit(w)
		if confirmed {
			exits.byIdentity.Remove(w, w.addressAndIdentities()...)
		}
		return confirmed
	})
}

// confirmExit reports whether a lost worker will not reconnect, and then counts its exit unless it was
// deliberate. Dask workers never reconnect.
func (m *Machine) confirmExit(w *worker) bool {
	wait := rejoinTimeout
	if w.isDaskWorker() {
		wait = exitReportTimeout
	}

	// Only the supervisor knows how the lost process exited. It would never say, if a failed trial stopped it first.
	isProvisional := w.death.Reason == failure.Aborted && w.isExitReported()

	switch {
	case w.death.Reported && w.death.expected && !w.death.IsHostFailure():
		return true
	case w.death.Reported && !isProvisional, m.event.now.Sub(w.lastSeen) >= wait:
		m.countExit(w)
		m.updateExitEvent(w, true)
		return true
	}
	return false
}

// countExit adds a confirmed exit to the totals, and to the crash count that w shares with its restarts.
func (m *Machine) countExit(w *worker) {
	exits := &m.records.exits
	exit := &ExitRecord{m.clock.Wall(w.lastSeen), &w.death.Death}
	if !w.death.IsHostFailure() {
		w.canary.fail(func() string { return "died: " + exit.Summary() })
	}

	exits.latest = append(exits.latest, exit)
	if len(exits.latest) > maxExits {
		exits.latest = slices.Delete(exits.latest, 0, 1)
	}

	if exits.reasons == nil {
		exits.reasons = map[string]int64{}
		exits.crashed = map[string]*crashes{}
	}

	exits.reasons[exit.Kind()]++
	c := exits.crashesOf(w)
	if c == nil {
		c = &crashes{}
	}

	c.count++
	c.last = exit
	for _, id := range w.identities() {
		exits.crashed[id] = c
	}

	if len(exits.crashed) > 2*maxCrashed {
		exits.evictOldest()
	}
}

// evictOldest evicts the half of the entries with the oldest last crash.
func (x *workerExits) evictOldest() {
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

// crashesOf returns the exits of w and of the earlier workers with its name or nanny, or nil.
func (x *workerExits) crashesOf(w *worker) *crashes {
	for _, id := range w.identities() {
		if c := x.crashed[id]; c != nil {
			return c
		}
	}
	return nil
}

// isSameProcess reports whether two registrations are known to be those of one process.
func (w *worker) isSameProcess(other *worker) bool {
	id := w.registration.ServerID
	return id != "" && id == other.registration.ServerID && w.address == other.address
}

// identities returns the identifiers that w shares with its replacement after a restart.
// An unnamed worker uses its address as its name, which changes on restart and is
// therefore excluded.
func (w *worker) identities() (ids []string) {
	if w.registration.Name != w.address {
		ids = append(ids, "name "+w.registration.Name)
	}
	if w.registration.Nanny != "" {
		ids = append(ids, "nanny "+w.registration.Nanny)
	}
	return ids
}

func (w *worker) addressAndIdentities() []string { return append(w.identities(), w.address) }

// restartTime is how long a nanny is assumed to be busy starting a lost worker again.
const restartTime = 5 * time.Minute

// RestartingNannies returns the addresses of the gdask nannies whose worker was lost
// recently or is still starting. It may include nannies whose new worker has joined.
func (m *Machine) RestartingNannies() (addresses []string) {
	for _, w := range slices.Concat(m.workers.lost, m.workers.list) {
		lost := !w.isRegistered() && m.event.now.Sub(w.lastSeen) < restartTime
		if w.isExitReported() && (lost || w.duty == Starting) {
			addresses = append(addresses, w.registration.Nanny)
		}
	}
	return addresses
}

// RestartsOf returns a summary of the times a worker exited unexpectedly and was restarted.
func (m *Machine) RestartsOf(address string) ExitSummary {
	w := m.workers.byAddress[address]
	if w == nil {
		return ExitSummary{}
	}
	if c := m.records.exits.crashesOf(w); c != nil {
		return ExitSummary{c.count, c.last.clone()}
	}
	return ExitSummary{}
}

// UnexpectedExits returns the cumulative number of unexpected worker exits by reason, and
// the most recent exits, newest first.
func (m *Machine) UnexpectedExits() (reasons map[string]int64, latest []*ExitRecord) {
	for _, e := range slices.Backward(m.records.exits.latest) {
		latest = append(latest, e.clone())
	}
	return maps.Clone(m.records.exits.reasons), latest
}

func (e *ExitRecord) clone() *ExitRecord {
	death := *e.Death
	return &ExitRecord{e.At, &death}
}
