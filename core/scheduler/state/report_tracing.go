package state

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// When Config.Trace is set, the output includes a span for each task run, and a span for
// each graph once its last task completes.

// GraphSpan covers the time from a graph's submission until none of its tasks are left to run.
type GraphSpan struct {
	Number          uint64 // sequence number of the graph
	Client, Program string
	Prefix          string // prefix of the last task whose result the client wants
	Start, End      time.Time
	Tasks, Failed   int
	Parent          string // W3C traceparent of the span that submitted the graph; may be empty or invalid
}

// RunSpan covers one run of a task.
type RunSpan struct {
	Graph   uint64 // GraphSpan.Number
	Parent  string // GraphSpan.Parent
	Key     string
	Prefix  string
	Worker  string
	Attempt int
	Phases  []wire.StartStop // timestamps from the worker's clock
	At      time.Time        // when the run was reported
	Bytes   int64
	Error   string // empty on success
}

type tracedGraph struct {
	GraphSpan
	active  int  // number of tasks left to run
	emitted bool // the span has been emitted
}

type traces struct {
	graphs    uint64         // number of graphs traced so far
	finishing []*tracedGraph // graphs whose active count dropped to zero during this event
}

// traceGraph starts the span for a newly submitted graph.
func (m *Machine) traceGraph(c *client, created []*task, wanted []wire.Key) {
	if !m.config.Trace || len(created) == 0 {
		return
	}

	kind := created[len(created)-1].prefix.name
	if len(wanted) > 0 {
		kind = strings.Clone(history.PrefixName(wanted[len(wanted)-1].Prefix()))
	}

	m.records.traces.graphs++

	parent, _ := created[0].rareFields().annotations.Field(wire.TraceParentAnnotation)
	g := &tracedGraph{GraphSpan: GraphSpan{
		Parent:  strings.Clone(parent.Text()),
		Number:  m.records.traces.graphs,
		Client:  c.id,
		Program: c.program,
		Prefix:  kind,
		Start:   m.event.wall,
		Tasks:   len(created),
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
		g.active--
		if g.active == 0 {
			m.records.traces.finishing = append(m.records.traces.finishing, g)
		}
	}
}

// endGraphSpans emits the spans of finished graphs. It runs at the end of an event
// because a retried task is briefly released during the event.
func (m *Machine) endGraphSpans() {
	for _, g := range m.records.traces.finishing {
		if g.active == 0 && !g.emitted {
			g.End = m.event.wall
			g.emitted = true
			m.output.GraphSpans = append(m.output.GraphSpans, g.GraphSpan)
		}
	}
	m.records.traces.finishing = nil
}

func (m *Machine) traceRun(t *task, w *worker, r *history.Run, cause *failure.Cause) {
	s := RunSpan{
		Graph:   t.rare.graph.Number,
		Parent:  t.rare.graph.Parent,
		Key:     strings.Clone(t.key.Short()),
		Prefix:  r.Prefix,
		Worker:  w.registration.Name,
		Attempt: 1 + t.rare.retried + len(t.rare.deaths),
		Phases:  slices.Clone(r.Phases),
		At:      m.event.wall,
		Bytes:   r.Bytes,
	}

	if cause != nil {
		s.Error = (&failure.Task{ExceptionText: cause.ExceptionText}).Summary()
		if len(cause.Deaths) > 0 {
			s.Attempt-- // this death is already included in deaths
		}
	}
	m.output.RunSpans = append(m.output.RunSpans, s)
}
