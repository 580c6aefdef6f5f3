package batch

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/units"
)

const cancelledByUser = "cancelled by a user"

// CancelTasks cancels some tasks of a batch. The others continue.
func (m *Machine) CancelTasks(now time.Time, r CancelTasksRequest) ([]Submitted, error) {
	b, err := m.find(r.Batch)
	if err != nil {
		return nil, err
	}

	for _, s := range r.Tasks {
		if s.First < 1 || s.Last < s.First || s.Last > b.items.Count {
			return nil, fmt.Errorf("--task %d-%d is out of range: %s has %s, numbered from 1",
				s.First, s.Last, b.title(), units.Count(b.items.Count, "task"))
		}
	}

	before := b.unfinished()
	if before > 0 {
		m.record(b, &record.BatchEvent{Time: now, CancelTasks: r.Tasks})
	}

	s := Submitted{Changed: before - b.unfinished()}
	s.Batch.Number = b.Number
	return []Submitted{s}, nil
}

// isUnfinished reports whether a task is queued or running.
func (b *batch) isUnfinished(index int) bool {
	return b.task(index).state == pending && b.cancelled == "" && !b.cancelledTasks.contains(index)
}

// cancelledExcept returns the cancelled tasks that are not among the given ones.
func (b *batch) cancelledExcept(tasks []Span) spanSet {
	if b.cancelled != "" {
		return newSpanSet(tasks).complement(b.items.Count)
	}
	return newSpanSet(tasks, b.cancelledTasks.complement(b.items.Count)).complement(b.items.Count)
}
