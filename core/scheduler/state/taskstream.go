package state

import "github.com/gdask/gdask/core/scheduler/state/history"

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
