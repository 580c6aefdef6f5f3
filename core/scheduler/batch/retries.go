package batch

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
)

// A retry waits for a delay that doubles with each failure, so that a short outage does not use up all of them.
// Meanwhile it takes no place in the batch's window or --limit. Delays do not survive a restart.
const firstRetryDelay, maxRetryDelay = time.Second, 10 * time.Second

func (m *Machine) delayRetry(now time.Time, b *batch, index int) {
	if _, active := b.active[index]; active || !b.isUnfinished(index) {
		return
	}

	if b.delayed == nil {
		b.delayed = map[int]time.Time{}
	}
	if len(b.delayed) == 0 && !slices.Contains(m.delaying, b) {
		m.delaying = append(m.delaying, b)
	}
	b.delayed[index] = now.Add(min(firstRetryDelay<<min(b.task(index).failures-1, 10), maxRetryDelay))
}

// QueueRetries queues the retries whose delay is over. It must be called periodically.
func (m *Machine) QueueRetries(now time.Time) {
	m.delaying = slices.DeleteFunc(m.delaying, func(b *batch) bool {
		queued := len(b.retryQueue)
		maps.DeleteFunc(b.delayed, func(index int, due time.Time) bool {
			if !now.Before(due) {
				b.retryQueue = append(b.retryQueue, index)
			}
			return !now.Before(due)
		})

		if len(b.retryQueue) > queued {
			slices.Sort(b.retryQueue[queued:])
			m.update(b)
		}
		return len(b.delayed) == 0
	})
}

// failedAt returns where a task that has retries left failed last, or the zero value.
func (b *batch) failedAt(index int) state.Location {
	t := b.task(index)
	if t.failures == 0 {
		return state.Location{}
	}

	where := b.workers.get(t.worker)
	return state.Location{Worker: where.worker, Host: where.host}
}

// WarnOfRest tells a batch's user about a worker that its failures have put to rest. The warning outlasts the worker.
func (m *Machine) WarnOfRest(now time.Time, r state.Rest) {
	if b := m.batchOf(r.LastFailure); b != nil {
		m.record(b, &record.BatchEvent{Time: now, Warning: r.String()})
	}
}
