package batch

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// A worker cannot tell a network outage from a scheduler that is down, so its commands continue even
// after the scheduler has given it up and started them elsewhere.
const overlapWarning = "an attempt on an unreachable worker may have run at the same time as the next one; " +
	"check the files that the command writes"

// FlagOverlap reports whether another worker has taken over a task that the given worker is running or has
// completed. If so, it adds a warning to the task.
func (m *Machine) FlagOverlap(now time.Time, s *state.Machine, address, name string, id wire.BatchTask) bool {
	b := m.batchOf(id)
	if b == nil || id.Serial < b.FirstSerial {
		return false
	}

	t := b.task(id.Index)
	finishedElsewhere := t.state != pending && b.workers.get(t.worker).worker != name
	if !finishedElsewhere && !m.IsSuperseded(s, address, id) {
		return false
	}

	m.record(b, &record.BatchEvent{Time: now, Overlap: id.Index})
	return true
}

// TaskOf returns the attempt with a key, or the zero value if it belongs to no batch.
func (m *Machine) TaskOf(k wire.Key) wire.BatchTask {
	b, index, serial := m.parseKey(k)
	if b == nil {
		return wire.BatchTask{}
	}
	return wire.BatchTask{Batch: b.Number, ID: b.ID, Index: index, Serial: serial}
}

func (b *batch) applyOverlap(index int) {
	t := b.taskAt(index)
	if t == nil {
		return
	}

	c := b.causes.get(t.cause)
	c.warning = overlapWarning
	t.cause = b.causes.add(c)
	b.warning = overlapWarning
}
