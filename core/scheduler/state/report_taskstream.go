package state

import (
	"bytes"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// This file collects the outcomes of the tasks that clients request while a named collector is active.

// FinishedTask describes the outcome of a task.
type FinishedTask struct {
	Key      wire.Key
	State    State       // Memory or Erred
	Metadata wire.Opaque // task metadata set by worker plugins, or nil
}

// taskCollector records the outcomes of the tasks that clients request while it is active.
type taskCollector struct {
	name       string                // chosen by the caller of CollectTasks
	unfinished map[wire.Key]struct{} // requested keys that have no outcome yet
	finished   []FinishedTask        // outcomes, oldest first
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

// FinishedRun is a run in the form of Dask's task stream.
type FinishedRun = history.FinishedRun

// StartTaskStream starts recording runs, keeping at most maximum of the most recent.
// Subsequent calls have no effect. As in Dask, nothing is recorded before the first call.
func (m *Machine) StartTaskStream(maximum int) { m.records.history.KeepFinishedRuns(maximum) }

// TaskStreamTotal returns the number of runs since StartTaskStream, including any that
// have been evicted.
func (m *Machine) TaskStreamTotal() int64 { return int64(m.records.history.CountFinishedRuns()) }

// TaskStream returns the retained runs starting at zero-based index first, oldest first.
func (m *Machine) TaskStream(first int64) []FinishedRun {
	return m.records.history.FinishedRuns(uint64(max(first, 0)))
}
