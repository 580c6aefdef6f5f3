package session

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/multimap"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// AddWorker registers a worker. If the worker is rejected, it returns the reason.
func (s *Session) AddWorker(w *Worker) (refusal string) {
	if w.Address == "" {
		return "missing worker address"
	}

	s.removeReplaced(w)

	// A worker can register again before the scheduler notices that its previous connection is gone.
	rejoins := false
	if old := s.workers[w.Address]; old != nil {
		refusal = old.rejectReplacement(w)
		if refusal != "" {
			return refusal
		}

		rejoins = old.isSameProcess(w) && s.mayReconnect(old)
		if rejoins { // the state machine replaces it in one step, and its tasks' clients stay
			s.unlistWorker(old, state.Lost, "registered again")
			old.conn.Close()
			s.driver.Notify(WorkerRemoved{Worker: old, Reason: "registered again"})
		} else {
			s.RemoveWorker(old, "registered again")
		}
	}

	s.limitPython(w)
	s.Flush() // messages for an earlier worker at this address must not reach w
	s.rejected = s.rejected[:0]
	w.machine = s.machine
	s.listWorker(w) // the state machine may send to it immediately

	event := addWorkerEvent(w)
	event.Rejoins = rejoins
	event.GDaskNanny = s.startingNannies[w.Nanny].gdask
	s.checkLastEpoch(w, &event)

	// Stray runs are batch tasks that the worker still runs, but that the state machine has no task for.
	strays := s.adoptBatchTasks(w, event.Running)
	s.Apply(event)
	for _, e := range strays {
		s.Apply(e)
	}
	s.Flush()

	// The state machine refused the worker, so undo listWorker.
	if len(s.rejected) > 0 {
		w.contact = state.Lost
		delete(s.workers, w.Address)
		s.sortedWorkers = multimap.Without(s.sortedWorkers, w)
		return s.rejected[0].Reason
	}

	s.workerAdded(w)
	return ""
}

// listWorker adds a worker to the session's indexes.
func (s *Session) listWorker(w *Worker) {
	position, _ := slices.BinarySearchFunc(s.sortedWorkers, w, compareWorkers)
	s.sortedWorkers = slices.Insert(s.sortedWorkers, position, w)
	s.workers[w.Address] = w
	w.heartbeatInterval = seconds(WorkerHeartbeat(len(s.workers)))
}

// workerAdded completes a registration that the state machine has accepted, and announces it.
func (s *Session) workerAdded(w *Worker) {
	info, _ := s.machine.Worker(w.Address)
	w.Withdrawn = info.Withdrawn // from before it reconnected
	w.HybridNanny = s.hasHybridNanny(w)
	delete(s.startingNannies, w.Nanny)
	s.totals.WorkersAdded++

	class, version := w.Class()
	s.log(hclog.Info, "worker joined",
		"address", w.Address, "name", w.Name, "threads", w.Registration.NThreads, "class", class, "version", version)
	s.driver.Notify(WorkerAdded{w})
}

// addWorkerEvent converts a registration to the state machine's event.
func addWorkerEvent(w *Worker) state.AddWorker {
	m := w.Registration
	class, _ := w.Class()
	return state.AddWorker{
		Address:          m.Address,
		Name:             w.Name,
		Host:             message.Host(m.Address),
		Principal:        w.Principal,
		Hostname:         w.extraText("gdask_hostname"),
		Job:              w.extraText("gdask_job"),
		NThreads:         m.NThreads,
		MemoryLimit:      int64(m.MemoryLimit),
		Resources:        m.Resources,
		Runtimes:         m.Runtimes,
		Nanny:            w.Nanny,
		Status:           m.Status,
		LocalDirectory:   m.LocalDirectory,
		ServerID:         m.ServerID,
		Pid:              m.Pid,
		Services:         m.Services,
		Versions:         m.Versions,
		Held:             m.Held,
		HeldGenerations:  m.HeldGenerations,
		Running:          m.Running,
		Abandoned:        m.Abandoned,
		StimulusID:       m.StimulusID,
		Program:          m.Program,
		Platform:         m.Platform,
		Capabilities:     w.Capabilities,
		Class:            class,
		Schemas:          runtimeSchemas(m),
		Withdrawn:        withdrawnRuntimes(m),
		PythonStart:      w.pythonStart,
		Binding:          m.Binding,
		Refused:          m.Refused,
		Refusal:          m.Refusal,
		ReservableMemory: int64(extraNumber(m, "gdask_reservable_memory", 1)),
		Lifetime:         time.Duration(extraNumber(m, "gdask_lifetime", 1e9)),
		TimeLeft:         time.Duration(extraNumber(m, "gdask_seconds_left", 1e9)),
	}
}

// extraNumber returns a registration's extra field multiplied by scale, or 0 unless it is a positive number.
func extraNumber(m *wire.RegisterWorker, name string, scale float64) float64 {
	field, _ := m.Extra.Field(name)
	var n wire.Number

	// The negated comparison also rejects NaN, and the cap below keeps the result within an int64.
	if _, err := n.UnmarshalMsg(field.Raw); err != nil || !(n > 0) {
		return 0
	}
	return min(float64(n)*scale, 1<<62)
}

// RemoveWorker removes a worker and closes its connection. Its tasks are marked as
// suspicious, unless ExpectedExit is set or the worker reported that it is closing.
func (s *Session) RemoveWorker(w *Worker, reason string) {
	if w.Removed() {
		return
	}

	s.DetachWorker(w, reason)
	w.conn.Close()
}

// unlistWorker removes a worker from the session's indexes and gives it its final contact. It does not tell the state
// machine.
func (s *Session) unlistWorker(w *Worker, last state.Contact, reason string) {
	w.conn.Detach(reason)
	s.endAbsence(w, last)

	delete(s.workers, w.Address)
	s.sortedWorkers = multimap.Without(s.sortedWorkers, w)
	s.totals.WorkersRemoved++
}

// DetachWorker is like RemoveWorker but leaves the connection open. The worker must be registered.
func (s *Session) DetachWorker(w *Worker, reason string) {
	s.unlistWorker(w, s.lastContact(w), reason)

	removal := state.RemoveWorker{
		Address:  w.Address,
		Expected: w.isExitExpected(),
		Cause:    w.ttlViolation,
		Reason:   reason,
		GivenUp:  w.GivenUp,
		Exited:   w.contact == state.Exited,
	}
	if removal.Expected { // how its connection closed explains nothing
		removal.Reason = cmp.Or(w.Departure, w.ttlViolation)
	}
	s.Apply(removal)
	s.peerRemoved(w.host, w)
	s.removeTaskClients(w)
	s.Coordinate(coord.WorkerGone{Host: w.host})

	s.driver.Notify(WorkerRemoved{Worker: w, Reason: reason})
	if removal.Expected {
		s.log(hclog.Info, "worker left", "address", w.Address, "name", w.Name, "reason", reason)
	} else {
		s.log(hclog.Warn, "worker lost", "address", w.Address, "name", w.Name, "reason", reason)
	}
}

// Entries that a reconnecting worker adds to the extra field of its registration.
const (
	lastEpochField = "gdask_last_epoch" // epoch of its previous scheduler, if that had a journal
	withdrawnField = "gdask_withdrawn"  // runtimes that it could not start, with the reasons
)

// checkLastEpoch removes from a registration what this scheduler must not adopt. The
// worker discards the same when it sees the epoch in the reply.
func (s *Session) checkLastEpoch(w *Worker, e *state.AddWorker) {
	var last wire.Epoch
	field, ok := w.Registration.Extra.Field(lastEpochField)
	if !ok || wire.DecodeBody(field, &last) != nil {
		return
	}

	switch {
	case last.Cluster != s.journal.epoch.Cluster: // the same keys may denote other values there
		e.Held = nil
		e.Running = nil
	case last == s.journal.epoch: // its tasks lost their clients and locks when it was removed
		e.Running = nil
		s.continueShuffles(w, false)
	// It comes from an earlier scheduler of this cluster.
	default:
		w.predatesScheduler = true
		e.LostClients = s.journal.lostClients[e.Address]
		e.KeptShuffles = w.GDask && s.journal.incomplete == "" // otherwise the journal may lack participants
		s.continueShuffles(w, e.KeptShuffles)
	}
}

// continueShuffles tells a worker which shuffle runs to keep, before it receives any task.
func (s *Session) continueShuffles(w *Worker, kept bool) {
	if !w.Registration.Python {
		return
	}

	runs, last := s.machine.ContinuingShuffles(w.Address, w.Registration.ServerID)
	ids := []any{}
	for _, id := range runs {
		if kept {
			ids = append(ids, id)
		}
	}

	m, err := wire.NewRequest("gdask-continue-shuffles", "runs", ids, "last", last)
	if err == nil { // numbers can always be encoded
		s.SendToWorker(w, m)
	}
}

// withdrawnRuntimes returns the runtimes that a reconnecting worker could not start, with the reasons.
func withdrawnRuntimes(m *wire.RegisterWorker) map[string]string {
	field, ok := m.Extra.Field(withdrawnField)
	if !ok {
		return nil
	}

	reasons := map[string]string{}
	// The reasons only improve error messages, so invalid ones are ignored.
	_ = field.Each(func(runtime string, reason wire.Opaque) { reasons[runtime] = reason.Text() })
	return reasons
}

// rejectReplacement returns the reason a new connection with the same address may not
// replace w, or "" if it may. A worker can reconnect before the scheduler notices that
// its old connection is gone, but two different workers with the same address would keep
// replacing each other.
func (w *Worker) rejectReplacement(by *Worker) string {
	sameID := w.Registration.ServerID == by.Registration.ServerID
	involvesDask := !w.GDask || !by.GDask
	switch {
	case sameID && (!involvesDask || w.Registration.ServerID != ""):
		return ""
	case involvesDask:
		return "a worker with address " + w.Address + " is already connected"
	case w.isExitExpected():
		return ""
	}

	return fmt.Sprintf("address %s is already in use by worker %s (pid %d); use a different port or contact address, or stop "+
		"the other worker", w.Address, w.Name, w.Registration.Pid)
}
