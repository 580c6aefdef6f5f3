package loop

import (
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
func (l *Loop) checkLastEpoch(w *Worker, e *state.AddWorker) {
	var last wire.Epoch
	field, ok := w.Registration.Extra.Field(lastEpochField)
	if !ok || wire.DecodeBody(field, &last) != nil {
		return
	}
	switch {
	case last.Cluster != l.Epoch.Cluster: // the same keys may denote other values there
		e.Held, e.Running = nil, nil
	case last == l.Epoch: // its tasks lost their clients and locks when it was removed
		e.Running = nil
		l.continueShuffles(w, false)
	default:
		e.KeptShuffles = w.GDask && l.Incomplete == "" // otherwise the journal may lack participants
		l.continueShuffles(w, e.KeptShuffles)
	}
}

// continueShuffles tells a worker which shuffle runs to keep, before it receives any task.
func (l *Loop) continueShuffles(w *Worker, kept bool) {
	if !w.Registration.Python {
		return
	}
	runs, last := l.Machine.ContinuingShuffles(w.Address, w.Registration.ServerID)
	ids := []any{}
	for _, id := range runs {
		if kept {
			ids = append(ids, id)
		}
	}
	if m, err := wire.NewRequest("gdask-continue-shuffles", "runs", ids, "last", last); err == nil { // numbers can always be encoded
		l.SendToWorker(w, m)
	}
}

func withdrawnRuntimes(m *wire.RegisterWorker) map[string]string {
	field, ok := m.Extra.Field(withdrawnField)
	if !ok {
		return nil
	}
	reasons := map[string]string{}
	_ = field.Each(func(runtime string, reason wire.Opaque) { reasons[runtime] = reason.Text() }) // they only improve error messages
	return reasons
}
