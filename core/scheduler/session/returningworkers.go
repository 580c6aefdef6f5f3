package session

import (
	"fmt"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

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
	default:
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
