package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file writes the cluster's events, such as a worker's joining or death, to the history.

func (m *Machine) addWorkerEvent(w *worker, t status.EventType, text string) *history.Event {
	return m.records.history.AddEvent(status.Event{
		Time:    m.event.wall,
		Type:    t,
		Worker:  w.registration.Name,
		Address: w.address,
		Text:    text,
	})
}

func (m *Machine) addJoinEvent(w *worker) {
	text := fmt.Sprintf("worker %s joined with %s", w.registration.Name, units.Count(w.nthreads, "thread"))
	if limit := w.registration.MemoryLimit; limit > 0 {
		text += " and " + digits.Bytes(limit)
	}
	m.addWorkerEvent(w, status.WorkerJoined, text)
}

// addBindingEvent explains why the first Python tasks of a newly bound worker wait.
func (m *Machine) addBindingEvent(w *worker) {
	if !w.startedPython {
		m.addWorkerEvent(w, status.PythonStarting,
			fmt.Sprintf("worker %s is starting Python with %s", w.registration.Name, DescribeEnvironment(w.registration.Binding)))
	}
}

func (m *Machine) addSwitchEvent(s *environmentSwitch) {
	w := s.worker
	if i := slices.IndexFunc(w.abandoned.runs, m.isStuck); i >= 0 {
		text := fmt.Sprintf("worker %s is being replaced because task %s did not stop", w.registration.Name, w.abandoned.runs[i].Key.Short())
		if s.frozen {
			text += "; it holds the GIL, so the worker's other tasks and results are computed again"
		}
		m.addWorkerEvent(w, status.WorkerSwitching, text)
		return
	}

	if w.isTainted() {
		m.addWorkerEvent(w, status.WorkerSwitching,
			fmt.Sprintf("worker %s is being replaced because task %s was interrupted", w.registration.Name, w.abandoned.taintedBy.Short()))
		return
	}

	m.addWorkerEvent(s.worker, status.WorkerSwitching, fmt.Sprintf("worker %s is switching from %s to %s",
		s.worker.registration.Name, DescribeEnvironment(s.from), DescribeEnvironment(s.to.id)))
}

// addStatusEvent records a pause or resume event. It must be called before the worker's
// status changes.
func (m *Machine) addStatusEvent(w *worker, next string) {
	switch {
	case next == statusPaused:
		reason := "memory usage is " + digits.Bytes(w.memory().Process)
		if w.metrics.ExtraText(wire.SilentPython) != "" {
			reason = "a task is holding the GIL"
		}
		m.addWorkerEvent(w, status.WorkerPaused, fmt.Sprintf("worker %s paused: %s", w.registration.Name, reason))
	case w.isShortOfMemory() && next == statusRunning:
		m.addWorkerEvent(w, status.WorkerResumed, fmt.Sprintf("worker %s resumed", w.registration.Name))
	}
}

// addExitEvent records that a worker left or was lost. updateExitEvent adds the cause
// later if the supervisor reports one.
func (m *Machine) addExitEvent(w *worker, expected bool) {
	if expected && !w.death.IsHostFailure() {
		m.addWorkerEvent(w, status.WorkerLeft,
			fmt.Sprintf("worker %s left: %s", w.registration.Name, cmp.Or(w.death.Disconnected, "it shut down")))
		return
	}

	w.death.prefixes = w.taskPrefixes()
	w.death.event = m.addWorkerEvent(w, status.WorkerLost, "")
	m.updateExitEvent(w, false)
}

// maxListedPrefixes is the maximum number of task prefixes listed in a worker death event.
const maxListedPrefixes = 3

// taskPrefixes lists the prefixes of the assigned tasks that may have caused the worker's death.
func (w *worker) taskPrefixes() string {
	var kinds []string
	for _, t := range w.processing {
		if len(kinds) < maxListedPrefixes && w.death.mayBeCausedBy(t.key) && !slices.Contains(kinds, t.prefix.name) {
			kinds = append(kinds, t.prefix.name)
		}
	}
	return strings.Join(kinds, ", ")
}

// updateExitEvent updates the worker's departure event with the latest information. sure
// indicates that the worker will not reconnect.
func (m *Machine) updateExitEvent(w *worker, sure bool) {
	d := w.death
	t := status.WorkerLost
	if d.event == nil {
		return
	}

	what := "was lost"
	switch {
	case d.Reported && d.expected && !d.OutOfMemory && !d.IsHostFailure():
		m.records.history.Correct(d.event, status.WorkerLeft,
			fmt.Sprintf("worker %s left: it was stopped", w.registration.Name))
		m.records.history.SetCause(d.event, "")
		return
	case sure || d.Reported || d.Cause != "":
		t = status.WorkerDied
		if d.Reported || d.Cause != "" || !d.givenUp { // a worker that was cut off may be alive
			what = "died"
		}
	}

	if d.prefixes != "" {
		what += " while processing " + d.prefixes
	}

	m.records.history.Correct(d.event, t, fmt.Sprintf("worker %s %s: %s", w.registration.Name, what, d.Summary()))
	m.records.history.SetCause(d.event, d.Kind())
}

// recordReconnect updates the departure event of a lost worker that has reconnected.
func (m *Machine) recordReconnect(w *worker) {
	if e := w.death.event; e != nil {
		m.records.history.Correct(e, status.WorkerLeft,
			fmt.Sprintf("worker %s was temporarily disconnected: %s", w.registration.Name, w.death.Summary()))
		m.records.history.SetCause(e, "")
	}
}

// cancellation tracks the event for a client's recent cancellations, so that a burst is
// reported as one event.
type cancellation struct {
	event *history.Event
	tasks int
}

// cancellationTime is the window in which a client's cancellations are merged into one event.
const cancellationTime = 10 * time.Second

// addCancellation records that a client cancelled n unfinished tasks. example is one of
// them; the event mentions its prefix.
func (m *Machine) addCancellation(c *client, example *task, n int) {
	if c == nil || n == 0 {
		return
	}

	if e := c.cancelled.event; e == nil || m.event.wall.Sub(e.Time) > cancellationTime {
		c.cancelled = cancellation{event: m.records.history.AddEvent(status.Event{
			Time: m.event.wall,
			Type: status.Cancelled,
			By:   cmp.Or(c.program, c.id),
		})}
	}

	c.cancelled.tasks += n
	m.records.history.Correct(c.cancelled.event, status.Cancelled,
		fmt.Sprintf("cancelled %s (e.g. %s)", units.Count(c.cancelled.tasks, "task"), example.prefix.name))
}

// Changed records an external change to the cluster, such as a new worker count.
type Changed struct {
	Type     status.EventType
	By, Text string
}

func (e Changed) apply(m *Machine) {
	m.records.history.AddEvent(status.Event{Time: m.event.wall, Type: e.Type, By: cmp.Or(e.By, "unknown"), Text: e.Text})
}

// ReadingGraph reports that the graph reader started on a graph or, with the same Start, is done with it.
type ReadingGraph struct {
	Start time.Time
	Done  bool
}

func (e ReadingGraph) apply(m *Machine) { m.records.history.SetReading(m.event.wall, e.Start, e.Done) }

// RecordEvent records an event that nobody requested. The machine sets its time.
type RecordEvent status.Event

func (e RecordEvent) apply(m *Machine) {
	e.Time = m.event.wall
	m.records.history.AddEvent(status.Event(e))
}
