package state

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// With Config.Trace the output has a span for each run of a task, and one for each graph when its last task has ended.

// GraphSpan is the time from the submission of a graph until none of its tasks has to run.
type GraphSpan struct {
	Number          uint64 // of the graph among all
	Client, Program string
	Kind            string // of the last task whose result the client wants
	Start, End      time.Time
	Tasks, Failed   int
}

// RunSpan is one run of a task.
type RunSpan struct {
	Graph   uint64 // GraphSpan.Number
	Key     string
	Kind    string
	Worker  string
	Attempt int
	Phases  []wire.StartStop // by the worker's clock
	At      time.Time        // when it was reported
	Bytes   int64
	Error   string // "" if it has succeeded
}

type tracedGraph struct {
	GraphSpan
	active int  // tasks that have to run
	ended  bool // its span has been sent
}

type traces struct {
	graphs uint64
	ending []*tracedGraph // that had no active task for a moment of this event
}

// traceGraph begins the span of new tasks.
func (m *Machine) traceGraph(c *client, created []*task, wanted []wire.Key) {
	if !m.config.Trace || len(created) == 0 {
		return
	}
	kind := created[len(created)-1].prefix.name
	if len(wanted) > 0 {
		kind = strings.Clone(wanted[len(wanted)-1].Prefix())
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

// endGraphSpans is called at the end of an event, since a task that is tried again is released in the middle of one.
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
		Graph: t.rare.graph.Number, Key: strings.Clone(t.key.String()), Kind: r.Kind, Worker: w.registration.Name,
		Attempt: 1 + t.rare.retried + len(t.rare.deaths), Phases: slices.Clone(r.Phases), At: m.event.now, Bytes: r.Bytes,
	}
	if cause != nil {
		s.Error = (&failure.Task{ExceptionText: cause.ExceptionText}).Summary()
		if len(cause.Deaths) > 0 {
			s.Attempt-- // this death has been counted
		}
	}
	m.output.RunSpans = append(m.output.RunSpans, s)
}
