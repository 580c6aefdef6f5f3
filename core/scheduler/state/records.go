package state

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// records holds the machine's historical data. Every part of it is bounded in size.
type records struct {
	transitions ring.Ring[Transition]
	failures    failure.History
	exits       workerExits
	history     *history.History
	traces      traces
	taskStream  *taskStream // nil until StartTaskStream is called
	collectors  []*taskCollector
	reported    map[wire.Key]struct{} // keys to report in Output.ForgottenKeys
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

// FinishedRun is a task run that either produced a result or failed with no retries left.
type FinishedRun struct {
	Key        wire.Key
	Worker     string
	Erred      bool
	Nbytes     int64
	Typename   string
	Type       wire.Opaque // pickled class of the result; nil for Go workers
	Metadata   wire.Opaque // task metadata set by worker plugins
	Thread     wire.Opaque // worker's thread identifier; nil if unknown
	StartStops []wire.StartStop
	Stimulus   string
	At         time.Time // when the scheduler received the report
}

// taskStream is a ring buffer of finished runs.
type taskStream struct{ ring.Ring[FinishedRun] }

// StartTaskStream starts recording runs, keeping at most maximum of the most recent.
// Subsequent calls have no effect. As in Dask, nothing is recorded before the first call.
func (m *Machine) StartTaskStream(maximum int) {
	if m.records.taskStream == nil {
		m.records.taskStream = &taskStream{ring.New[FinishedRun](max(maximum, 1))}
	}
}

// TaskStreamTotal returns the number of runs since StartTaskStream, including any that
// have been evicted.
func (m *Machine) TaskStreamTotal() int64 {
	if m.records.taskStream == nil {
		return 0
	}
	return int64(m.records.taskStream.Total())
}

// TaskStream returns the retained runs starting at zero-based index first, oldest first.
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

// FinishedTask describes the outcome of a task.
type FinishedTask struct {
	Key      wire.Key
	State    State       // Memory or Erred
	Metadata wire.Opaque // task metadata set by worker plugins, or nil
}

// taskCollector records the outcomes of the tasks that clients request while it is active.
type taskCollector struct {
	name       string
	unfinished map[wire.Key]struct{}
	finished   []FinishedTask
}

const (
	// maxCollectors is the maximum number of active collectors. Starting another evicts
	// the oldest, whose client has probably exited without stopping it.
	maxCollectors = 100
	// maxCollectedTasks is the maximum number of tasks per collector. Additional tasks
	// are ignored.
	maxCollectedTasks = 1 << 20
)

// CollectTasks starts recording the outcomes of the tasks that clients request, until
// StopCollectingTasks is called with the same name.
func (m *Machine) CollectTasks(name string) {
	m.StopCollectingTasks(name)
	if len(m.records.collectors) == maxCollectors {
		m.records.collectors = slices.Delete(m.records.collectors, 0, 1)
	}
	m.records.collectors = append(m.records.collectors, &taskCollector{name: name, unfinished: map[wire.Key]struct{}{}})
}

// StopCollectingTasks returns the tasks recorded since CollectTasks, in completion order.
// It returns false if there is no collector with that name.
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

// collectFinished records the outcome of t, taking its metadata from the current event.
func (m *Machine) collectFinished(t *task) {
	f := FinishedTask{Key: t.key, State: t.state}
	if e, ok := m.event.value.(TaskFinished); ok && e.Key == t.key {
		f.Metadata = e.Metadata
		f.Metadata.Raw = bytes.Clone(e.Metadata.Raw) // avoid retaining the whole message
	}
	for _, c := range m.records.collectors {
		if _, ok := c.unfinished[t.key]; ok {
			delete(c.unfinished, t.key)
			c.finished = append(c.finished, f)
		}
	}
}

// check verifies that the records stay within their size limits.
func (r *records) check(m *Machine, report reportFunc) {
	if r.failures.Len() > m.config.FailedTasksLength {
		report("too many failures retained", "")
	}
}

// When Config.Trace is set, the output includes a span for each task run, and a span for
// each graph once its last task completes.

// GraphSpan covers the time from a graph's submission until none of its tasks are left to run.
type GraphSpan struct {
	Number          uint64 // sequence number of the graph
	Client, Program string
	Kind            string // prefix of the last task whose result the client wants
	Start, End      time.Time
	Tasks, Failed   int
}

// RunSpan covers one run of a task.
type RunSpan struct {
	Graph   uint64 // GraphSpan.Number
	Key     string
	Kind    string
	Worker  string
	Attempt int
	Phases  []wire.StartStop // timestamps from the worker's clock
	At      time.Time        // when the run was reported
	Bytes   int64
	Error   string // empty on success
}

type tracedGraph struct {
	GraphSpan
	active int  // number of tasks left to run
	ended  bool // the span has been emitted
}

type traces struct {
	graphs uint64
	ending []*tracedGraph // graphs whose active count dropped to zero during this event
}

// traceGraph starts the span for a newly submitted graph.
func (m *Machine) traceGraph(c *client, created []*task, wanted []wire.Key) {
	if !m.config.Trace || len(created) == 0 {
		return
	}
	kind := created[len(created)-1].prefix.name
	if len(wanted) > 0 {
		kind = strings.Clone(history.KindName(wanted[len(wanted)-1].Prefix()))
	}
	m.records.traces.graphs++
	g := &tracedGraph{GraphSpan: GraphSpan{
		Number: m.records.traces.graphs, Client: c.id, Program: c.program, Kind: kind, Start: m.event.now, Tasks: len(created),
	}}
	for _, t := range created {
		t.rareFields().graph = g
	}
}

func (m *Machine) traceTransition(g *tracedGraph, from, to State) {
	if to == Erred {
		g.Failed++
	}
	switch {
	case to.active() && !from.active():
		g.active++
	case from.active() && !to.active():
		if g.active--; g.active == 0 {
			m.records.traces.ending = append(m.records.traces.ending, g)
		}
	}
}

// endGraphSpans emits the spans of finished graphs. It runs at the end of an event
// because a retried task is briefly released during the event.
func (m *Machine) endGraphSpans() {
	for _, g := range m.records.traces.ending {
		if g.active == 0 && !g.ended {
			g.End, g.ended = m.event.now, true
			m.output.GraphSpans = append(m.output.GraphSpans, g.GraphSpan)
		}
	}
	m.records.traces.ending = nil
}

func (m *Machine) traceRun(t *task, w *worker, r *history.Run, cause *failure.Cause) {
	s := RunSpan{
		Graph: t.rare.graph.Number, Key: strings.Clone(t.key.Short()), Kind: r.Kind, Worker: w.registration.Name,
		Attempt: 1 + t.rare.retried + len(t.rare.deaths), Phases: slices.Clone(r.Phases), At: m.event.now, Bytes: r.Bytes,
	}
	if cause != nil {
		s.Error = (&failure.Task{ExceptionText: cause.ExceptionText}).Summary()
		if len(cause.Deaths) > 0 {
			s.Attempt-- // this death is already included in deaths
		}
	}
	m.output.RunSpans = append(m.output.RunSpans, s)
}
