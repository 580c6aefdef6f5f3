package session

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state"
)

// absence describes a worker whose stream has broken or whose host is silent. The worker stays
// registered until it returns, its death is confirmed, or Config.WorkerGrace has passed.
type absence struct {
	lastSign     time.Time // of life, from its host
	reason       string
	disconnected bool // only a new connection ends the absence
	exited       bool // its process is known to be gone; set just before its removal
}

// Absent reports whether the scheduler has lost contact with the worker and is waiting for it.
func (w *Worker) Absent() bool { return w.contact == state.Absent }

// Disconnected reports whether the worker is absent and has no connection.
func (w *Worker) Disconnected() bool { return w.Absent() && w.absence.disconnected }

// AbsentWorkers returns the workers that may still return, including the previous scheduler's.
func (s *Session) AbsentWorkers() []state.AbsentWorker { return s.machine.Absences() }

// IsAbsent reports whether AbsentWorkers lists an address.
func (s *Session) IsAbsent(address string) bool {
	return s.absent[address] != nil || s.machine.Awaits(address)
}

// HostSilent reports that a worker's host has not answered since lastSign. It may be repeated.
func (s *Session) HostSilent(w *Worker, lastSign time.Time) {
	if !w.Removed() && s.config.WorkerGrace > 0 {
		s.beginAbsence(w, lastSign, "its host stopped answering")
	}
}

// HostAnswers undoes HostSilent.
func (s *Session) HostAnswers(w *Worker) {
	if !w.Disconnected() {
		s.ResumeWorker(w)
	}
}

// DisconnectWorker reports that a worker's stream has broken. The worker is removed unless it may return.
func (s *Session) DisconnectWorker(w *Worker, lastSign time.Time, reason string) {
	if !s.mayReconnect(w) {
		s.RemoveWorker(w, reason)
		return
	}

	s.beginAbsence(w, lastSign, reason)
	w.absence.disconnected = true
}

func (s *Session) mayReconnect(w *Worker) bool {
	recognizable := w.GDask && w.Registration.ServerID != ""
	exits := w.Duty() == state.Leaving || s.machine.HasExited(w.Address)
	return s.config.WorkerGrace > 0 && recognizable && !exits
}

func (s *Session) beginAbsence(w *Worker, lastSign time.Time, reason string) {
	if w.Absent() {
		return
	}

	w.contact = state.Absent
	w.absence = absence{lastSign: lastSign, reason: reason}
	s.absent[w.Address] = w
	s.absentNamed.Add(w, w.Address, w.Name, w.Nanny)
	s.Apply(state.SetAbsent{Address: w.Address, Absent: true})

	s.log(hclog.Info, "worker absent", "address", w.Address, "name", w.Name, "reason", reason,
		"kept for", s.config.WorkerGrace)
	s.driver.Notify(WorkerAbsent{w})
}

// endAbsence gives a worker its next contact, whether or not it was absent.
func (s *Session) endAbsence(w *Worker, next state.Contact) {
	w.contact = next
	delete(s.absent, w.Address)
	s.absentNamed.Remove(w, w.Address, w.Name, w.Nanny)
}

// ResumeWorker reports that a worker's stream continues, and that no message was lost in either direction.
func (s *Session) ResumeWorker(w *Worker) {
	if !w.Absent() {
		return
	}

	s.endAbsence(w, state.Connected)
	w.Returns++
	s.Apply(state.SetAbsent{Address: w.Address})

	s.log(hclog.Info, "worker returned", "address", w.Address, "name", w.Name)
	s.driver.Notify(WorkerReturned{w})
}

// ConfirmExit removes an absent worker whose process is known to have exited.
func (s *Session) ConfirmExit(w *Worker) {
	if w.Absent() {
		w.absence.exited = true
		s.RemoveWorker(w, w.absence.reason)
	}
}

// expireAbsences removes the absent workers that have exited or whose grace period has passed.
func (s *Session) expireAbsences() {
	grace := s.config.WorkerGrace
	hasExited := func(w *Worker) bool { return s.machine.HasExited(w.Address) || (w.Disconnected() && w.ExpectedExit) }

	var expired []*Worker
	for _, w := range s.absent {
		// The worker's lease on its tasks runs in wall time, and this host's kernel may have renewed it until a pause ended.
		silent := min(s.clock.Since(w.absence.lastSign), s.Silence(w), s.clock.SincePause())
		if hasExited(w) || silent >= grace {
			expired = append(expired, w)
		}
	}

	slices.SortFunc(expired, compareWorkers)
	for _, w := range expired[:min(len(expired), maxExpiredPerTick)] {
		if hasExited(w) {
			s.RemoveWorker(w, w.absence.reason)
			continue
		}

		w.GivenUp = true
		s.RemoveWorker(w, fmt.Sprintf("%s, and it did not return within scheduler.worker-grace (%v)",
			w.absence.reason, grace))
	}
}

// removeReplaced removes the absent workers whose address, name or nanny a new process has taken.
func (s *Session) removeReplaced(by *Worker) {
	var replaced []*Worker
	for _, w := range s.absentNamed.Get(by.Address, by.Name, by.Nanny) {
		// A name proves nothing, but a container that is restarted at another address needs it back.
		nameIsFree := w.Name == by.Name && (w.Disconnected() || s.machine.HasExited(w.Address))
		if (w.sharesAddressOrNanny(by) || nameIsFree) && !w.isSameProcess(by) {
			replaced = append(replaced, w)
		}
	}

	slices.SortFunc(replaced, compareWorkers)
	for _, w := range replaced {
		w.absence.exited = w.sharesAddressOrNanny(by)
		s.RemoveWorker(w, w.absence.reason)
	}
}

func (w *Worker) sharesAddressOrNanny(other *Worker) bool {
	return w.Address == other.Address || (w.Nanny != "" && w.Nanny == other.Nanny)
}

func (w *Worker) isSameProcess(other *Worker) bool {
	return w.Address == other.Address && w.Registration.ServerID == other.Registration.ServerID
}
