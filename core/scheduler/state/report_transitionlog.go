package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// This file keeps the most recent transitions, from which Story answers as in Dask.

// records holds the machine's historical data. Every part of it is bounded in size.
type records struct {
	transitions ring.Ring[Transition] // the latest transitions; added by setState
	exits       workerExits           // unexpected worker exits
	history     *history.History      // runs, events and load over time
	running     runningCache          // cached by Machine.Running, and dropped by each tick
	traces      traces                // graph spans, if Config.Trace is set
	collectors  []*taskCollector      // started by CollectTasks, oldest first
	reported    map[wire.Key]struct{} // keys to report in Output.ForgottenKeys

	recordsChanges bool          // set by RecordChanges
	changes        []*TaskChange // added by setState if so, and removed by TakeChanges
}

// ReportForgotten arranges for k to be reported once in the output when its task is
// forgotten. The task does not have to exist yet.
func (m *Machine) ReportForgotten(k wire.Key) {
	if m.records.reported == nil {
		m.records.reported = map[wire.Key]struct{}{}
	}
	m.records.reported[k] = struct{}{}
}

func (r *records) forgotten(k wire.Key, out *outputBuffer) {
	if len(r.reported) == 0 {
		return
	}
	if _, ok := r.reported[k]; ok {
		delete(r.reported, k)
		out.ForgottenKeys = append(out.ForgottenKeys, k)
	}
}

// Transition records a change in a task's state.
type Transition struct {
	Key      wire.Key
	From, To State
	Stimulus string // ID or name of the event that caused the transition
	Time     time.Time
}

// Story returns the logged transitions that match any of the given keys or stimuli,
// oldest first. With no arguments, it returns the entire log. A steal appears as a
// transition from processing to processing.
func (m *Machine) Story(keysOrStimuli ...wire.Key) []Transition {
	want := make(map[wire.Key]bool, len(keysOrStimuli))
	stimuli := make(map[string]bool, len(keysOrStimuli))
	for _, k := range keysOrStimuli {
		want[k] = true
		if s, ok := k.Str(); ok {
			stimuli[s] = true
		}
	}

	var story []Transition
	for t := range m.records.transitions.All() {
		if len(keysOrStimuli) == 0 || want[t.Key] || stimuli[t.Stimulus] {
			story = append(story, t)
		}
	}
	return story
}

// TransitionsSince returns the transitions after the first n that are still in the log,
// oldest first, along with the total number of transitions so far.
func (m *Machine) TransitionsSince(n uint64) (ts []Transition, total uint64) {
	return m.records.transitions.Since(n), m.records.transitions.Total()
}

// check verifies that the records stay within their size limits.
func (r *records) check(m *Machine, report reportFunc) {
	if r.history.CountFailedTasks() > m.config.FailedTasksLength {
		report("too many failures retained", "")
	}
}
