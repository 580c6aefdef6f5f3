package session

import (
	"cmp"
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

	rejoins := false
	if old := s.workers[w.Address]; old != nil {
		refusal = old.rejectReplacement(w)
		if refusal != "" {
			return refusal
		}

		rejoins = old.isSameProcess(w) && s.mayReconnect(old)
		if rejoins { // the state machine replaces it in one step, and its tasks' clients stay
			s.unlistWorker(old, state.Lost, "registered again")
			old.link.Close()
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
	strays := s.adoptBatchTasks(w, event.Running)
	s.Apply(event)
	for _, e := range strays {
		s.Apply(e)
	}
	s.Flush()

	if len(s.rejected) > 0 {
		w.contact = state.Lost
		delete(s.workers, w.Address)
		s.ordered = multimap.Without(s.ordered, w)
		return s.rejected[0].Reason
	}

	s.workerAdded(w)
	return ""
}

func (s *Session) listWorker(w *Worker) {
	position, _ := slices.BinarySearchFunc(s.ordered, w, compareWorkers)
	s.ordered = slices.Insert(s.ordered, position, w)
	s.workers[w.Address] = w
	w.heartbeat = seconds(WorkerHeartbeat(len(s.workers)))
}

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

func addWorkerEvent(w *Worker) state.AddWorker {
	m := w.Registration
	class, _ := w.Class()
	return state.AddWorker{
		Address:          m.Address,
		Name:             w.Name,
		Host:             message.Host(m.Address),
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
	w.link.Close()
}

func (s *Session) unlistWorker(w *Worker, last state.Contact, reason string) {
	w.link.Detach(reason)
	s.endAbsence(w, last)

	delete(s.workers, w.Address)
	s.ordered = multimap.Without(s.ordered, w)
	s.totals.WorkersRemoved++
}

// lastContact returns whether a worker that is being removed has exited or is lost.
func (s *Session) lastContact(w *Worker) state.Contact {
	// A connection that merely broke would have begun an absence, unless there is no grace period.
	hasClosed := w.contact == state.Connected && w.expiry == "" && s.config.WorkerGrace > 0
	if hasClosed || w.absence.exited || s.machine.HasExited(w.Address) {
		return state.Exited
	}
	return state.Lost
}

// DetachWorker is like RemoveWorker but leaves the connection open. The worker must be registered.
func (s *Session) DetachWorker(w *Worker, reason string) {
	s.unlistWorker(w, s.lastContact(w), reason)

	removal := state.RemoveWorker{
		Address:  w.Address,
		Expected: w.isExitExpected(),
		Cause:    w.expiry,
		Reason:   reason,
		GivenUp:  w.GivenUp,
		Exited:   w.contact == state.Exited,
	}
	if removal.Expected { // how its connection closed explains nothing
		removal.Reason = cmp.Or(w.Departure, w.expiry)
	}
	s.Apply(removal)
	s.removeTaskClients(w)
	s.Coordinate(coord.WorkerGone{Host: w.host})

	s.driver.Notify(WorkerRemoved{Worker: w, Reason: reason})
	if removal.Expected {
		s.log(hclog.Info, "worker left", "address", w.Address, "name", w.Name, "reason", reason)
	} else {
		s.log(hclog.Warn, "worker lost", "address", w.Address, "name", w.Name, "reason", reason)
	}
}
