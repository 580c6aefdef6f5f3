package state

import (
	"bytes"
	"time"

	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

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
