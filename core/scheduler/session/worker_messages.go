package session

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// WorkerEvent returns the event for a message that concerns only the task state machine, to be passed
// to [Session.Apply]. It returns nil if the message needs [Session.HandleWorkerMessage] instead. It uses
// no state, so the most frequent messages can be converted on the goroutine that reads them.
func WorkerEvent(address string, m wire.Msg) state.Event {
	switch m := m.(type) {
	case *wire.TaskFinished:
		if m.Outcome == nil {
			return state.TaskFinished{Worker: address, TaskFinished: m}
		}
	case *wire.TaskStarted:
		return state.TaskStarted{Worker: address, TaskStarted: m}
	case *wire.ReleaseWorkerData:
		return state.ReleaseWorkerData{Worker: address, ReleaseWorkerData: m}
	case *wire.AddKeys:
		return state.AddKeys{Worker: address, AddKeys: m}
	case *wire.ValuesClaimed:
		return state.ValuesClaimed{Worker: address, ValuesClaimed: m}
	case *wire.Isolated:
		return state.Isolated{Worker: address, Isolated: m}
	case *wire.AbandonedRuns:
		return state.AbandonedRuns{Worker: address, AbandonedRuns: m}
	case *wire.LongRunning:
		return state.LongRunning{Worker: address, LongRunning: m}
	case *wire.Reschedule:
		return state.Reschedule{Worker: address, Reschedule: m}
	case *wire.StealResponse:
		return state.StealResponse{Worker: address, StealResponse: m}
	case *wire.RequestRefreshWhoHas:
		return state.RequestRefreshWhoHas{Worker: address, RequestRefreshWhoHas: m}
	case *wire.UnknownMsg:
		if m.Name == "gdask-started-alone" {
			return startedAlone(address, m)
		}
	}

	return nil
}

// startedAlone converts a worker's report that it has started a task in isolation. It returns nil if that is malformed.
func startedAlone(address string, m *wire.UnknownMsg) state.Event {
	field, _ := m.Map.Field("run_id")
	run, _, err := msgp.ReadInt64Bytes(field.Raw)
	if err != nil {
		return nil
	}
	return state.StartedAlone{Worker: address, RunID: run}
}

// HandleWorkerMessage handles a message for which [WorkerEvent] returned nil. It reports whether the
// message has a known type.
func (s *Session) HandleWorkerMessage(w *Worker, m wire.Msg) (known bool) {
	switch m := m.(type) {
	case *wire.TaskFinished:
		s.Apply(state.TaskFinished{Worker: w.Address, TaskFinished: m})
		s.reportOutcome(w, m.Outcome)
	case *wire.TaskErred:
		s.Apply(state.RestartRecoveredShuffles{Worker: w.Address, TaskErred: m})
		s.Apply(state.TaskErred{Worker: w.Address, TaskErred: m})
		s.reportOutcome(w, m.Outcome)
	case *wire.Outcome:
		s.reportOutcome(w, m)
	case *wire.WorkerStatusChange:
		w.Reported = m.Status
		s.statusChanged(w, m.Status)
		s.Apply(state.WorkerStatus{Address: w.Address, Status: m.Status, StimulusID: m.StimulusID})
	default:
		return false
	}

	return true
}

// statusChanged records a worker's new status everywhere except in the state machine.
func (s *Session) statusChanged(w *Worker, status string) {
	w.Status = status
	s.driver.Notify(WorkerStatusChanged{w})
}
