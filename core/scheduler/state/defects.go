package state

import "github.com/gdask/gdask/sdk/wire"

const (
	// maxDefects limits the number of defects per Output, and maxDefectStory the number
	// of transitions included in each defect.
	maxDefects     = 100
	maxDefectStory = 100
)

// Defect describes a bug in the machine: an impossible transition or, if Config.Validate
// is set, a violated invariant.
type Defect struct {
	What     string
	Key      wire.Key // empty if not specific to a task
	From, To State    // the impossible transition; equal for a violated invariant
	Stimulus string   // ID or name of the event that exposed the defect
	Story    []Transition
}

// String returns the description and the key.
func (d Defect) String() string { return d.What + ": " + d.Key.Short() }

// IsTransition reports whether d is an impossible transition.
func (d *Defect) IsTransition() bool { return d.From != d.To }

func (m *Machine) reportInvariantViolation(what string, k wire.Key) {
	m.reportDefect(Defect{What: what, Key: k})
}

func (m *Machine) reportInvalidTransition(t *task, s State) {
	m.reportDefect(Defect{
		What: "impossible transition from " + t.state.String() + " to " + s.String(),
		Key:  t.key,
		From: t.state,
		To:   s,
	})
}

// reportDefect adds d to the output, along with the most recent transitions of its task.
func (m *Machine) reportDefect(d Defect) {
	if len(m.output.Errors) >= maxDefects {
		return
	}

	d.Stimulus = m.stimulusName()
	if d.Key != "" {
		d.Story = m.Story(d.Key)
		d.Story = d.Story[max(0, len(d.Story)-maxDefectStory):]
	}
	m.output.Errors = append(m.output.Errors, d)
}

// stimulusName returns the stimulus ID to use in the transition log and in worker
// messages. It falls back to the event's name if the event has no ID.
func (s *shared) stimulusName() string {
	if s.event.stimulus != "" {
		return s.event.stimulus
	}

	switch s.event.value.(type) {
	case TaskFinished:
		return "task-finished"
	case UpdateGraph:
		return "update-graph"
	case TaskErred:
		return "task-erred"
	case LongRunning:
		return "long-running"
	case Reschedule:
		return "reschedule"
	case StealResponse:
		return "steal-response"
	case AddKeys:
		return "add-keys"
	case ReleaseWorkerData:
		return "release-worker-data"
	case MissingData:
		return "missing-data"
	case AddWorker:
		return "add-worker"
	case RemoveWorker:
		return "remove-worker"
	case WorkerStatus:
		return "worker-status-change"
	case WithdrawRuntime:
		return "withdraw-runtime"
	case Heartbeat:
		return "heartbeat"
	case RemoveClient:
		return "remove-client"
	case ClientDesiresKeys:
		return "client-desires-keys"
	case ClientReleasesKeys:
		return "client-releases-keys"
	case CancelKeys:
		return "cancel-keys"
	case RetryKeys:
		return "retry-keys"
	case UpdateData, ValuesClaimed:
		return "update-data"
	case SetResources:
		return "set-resources"
	case SetRestrictions:
		return "set-restrictions"
	case Restart:
		return "restart"
	case Recover:
		return "recover"
	case Tick:
		return "tick"
	}

	return ""
}
