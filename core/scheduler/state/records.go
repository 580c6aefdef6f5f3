package state

import (
	"bytes"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// records is what the machine remembers for questions about the past. All of it has a
// maximum size.
type records struct {
	transitions ring.Ring[Transition]
	failures    failure.History
	exits       workerExits
	history     *history.History
	traces      traces
	taskStream  *taskStream // nil until StartTaskStream
	collectors  []*taskCollector
	reported    map[wire.Key]struct{} // keys for Output.ForgottenKeys
}

// ReportForgotten has the output name a key once, when its task is forgotten. The task may be submitted later.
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

// Transition is one change of a task's state.
type Transition struct {
	Key      wire.Key
	From, To State
	Stimulus string // id of the event that caused it, or the name of the event
	Time     time.Time
}

// Story returns the remembered transitions of the given keys, oldest first, and those that
// were caused by events with the given ids or names. Without arguments it returns all. A
// steal appears as a transition from processing to processing.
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

// TransitionsSince returns the transitions after the first n, oldest first, if they are
// still remembered. It also returns the number of all transitions so far.
func (m *Machine) TransitionsSince(n uint64) (ts []Transition, total uint64) {
	return m.records.transitions.Since(n), m.records.transitions.Total()
}

// FinishedRun is a run of a task that has ended with a result, or with an error after its
// last retry.
type FinishedRun struct {
	Key        wire.Key
	Worker     string
	Erred      bool
	Nbytes     int64
	Typename   string
	Type       wire.Opaque // the pickled class of the result; nil from Go workers
	Metadata   wire.Opaque // what plugins of the worker have noted about the task
	Thread     wire.Opaque // the worker's name for its thread; nil if unknown
	StartStops []wire.StartStop
	Stimulus   string
	At         time.Time // when the scheduler received the report
}

// taskStream remembers finished runs.
type taskStream struct{ ring.Ring[FinishedRun] }

// StartTaskStream begins to remember the latest maximum runs. Later calls have no effect.
// As in Dask, nothing is remembered before.
func (m *Machine) StartTaskStream(maximum int) {
	if m.records.taskStream == nil {
		m.records.taskStream = &taskStream{ring.New[FinishedRun](max(maximum, 1))}
	}
}

// TaskStreamTotal returns the number of runs since StartTaskStream, including those that
// are no longer remembered.
func (m *Machine) TaskStreamTotal() int64 {
	if m.records.taskStream == nil {
		return 0
	}
	return int64(m.records.taskStream.Total())
}

// TaskStream returns the remembered runs from number first on, oldest first. Numbers begin
// with 0.
func (m *Machine) TaskStream(first int64) []FinishedRun {
	if m.records.taskStream == nil {
		return nil
	}
	return m.records.taskStream.Since(uint64(max(first, 0)))
}

func (s *taskStream) finished(e *wire.TaskFinished, worker string, now time.Time) {
	s.Add(FinishedRun{
		Key: e.Key, Worker: worker, Nbytes: e.Nbytes, Typename: e.Typename,
		Type: detachOpaque(e.Type), Metadata: detachOpaque(e.Metadata), Thread: detachOpaque(e.Thread),
		StartStops: e.StartStops, Stimulus: e.StimulusID, At: now,
	})
}

func (s *taskStream) erred(e *wire.TaskErred, worker string, now time.Time) {
	s.Add(FinishedRun{
		Key: e.Key, Worker: worker, Erred: true, Thread: detachOpaque(e.Thread),
		StartStops: e.StartStops, Stimulus: e.StimulusID, At: now,
	})
}

// detachOpaque copies a small value, so that it does not keep its message's buffer alive.
func detachOpaque(o wire.Opaque) wire.Opaque { return wire.Opaque{Raw: bytes.Clone(o.Raw), Ref: o.Ref} }

// FinishedTask says how a task has ended.
type FinishedTask struct {
	Key      wire.Key
	State    State       // Memory or Erred
	Metadata wire.Opaque // what plugins of the worker have noted about the task; nil if nothing
}

// taskCollector records how the tasks end that clients want while it runs.
type taskCollector struct {
	name       string
	unfinished map[wire.Key]struct{}
	finished   []FinishedTask
}

const (
	// maxCollectors is the number of collectors that run at the same time. Another one replaces the
	// oldest, whose client has probably ended without stopping it.
	maxCollectors = 100
	// maxCollectedTasks is the number of tasks in one collector; later ones are ignored.
	maxCollectedTasks = 1 << 20
)

// CollectTasks begins to record how the tasks end that clients want from now on, until
// StopCollectingTasks is called with the same name.
func (m *Machine) CollectTasks(name string) {
	m.StopCollectingTasks(name)
	if len(m.records.collectors) == maxCollectors {
		m.records.collectors = slices.Delete(m.records.collectors, 0, 1)
	}
	m.records.collectors = append(m.records.collectors, &taskCollector{name: name, unfinished: map[wire.Key]struct{}{}})
}

// StopCollectingTasks returns what was recorded since CollectTasks, in the order in which the tasks
// have ended. It returns false if there was no such call.
func (m *Machine) StopCollectingTasks(name string) ([]FinishedTask, bool) {
	i := slices.IndexFunc(m.records.collectors, func(c *taskCollector) bool { return c.name == name })
	if i < 0 {
		return nil, false
	}
	finished := m.records.collectors[i].finished
	m.records.collectors = slices.Delete(m.records.collectors, i, i+1)
	return finished, true
}

func (c *taskCollector) add(keys []wire.Key) {
	for _, k := range keys {
		if len(c.unfinished)+len(c.finished) >= maxCollectedTasks {
			return
		}
		c.unfinished[k] = struct{}{}
	}
}

// collectFinished records the end of a task. The metadata is in the event that caused it.
func (m *Machine) collectFinished(t *task) {
	f := FinishedTask{Key: t.key, State: t.state}
	if e, ok := m.event.value.(TaskFinished); ok && e.Key == t.key {
		f.Metadata = e.Metadata
		f.Metadata.Raw = bytes.Clone(e.Metadata.Raw) // do not keep the whole message
	}
	for _, c := range m.records.collectors {
		if _, ok := c.unfinished[t.key]; ok {
			delete(c.unfinished, t.key)
			c.finished = append(c.finished, f)
		}
	}
}

// check proves that what is remembered is bounded.
func (r *records) check(m *Machine, report reportFunc) {
	if r.failures.Len() > m.config.FailedTasksLength {
		report("too many failures are remembered", "")
	}
}
