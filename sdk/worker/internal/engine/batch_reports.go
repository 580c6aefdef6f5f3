package engine

import (
	"context"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

const (
	saveOutcomesTimeout = 2 * time.Second  // for the scheduler to save a stopping worker's outcomes
	stopCommandsTimeout = 15 * time.Second // exceeds the grace period of a command

	// maxReportDelay is how long a held report may wait. Tasks that take longer are reported immediately.
	maxReportDelay = 8 * time.Millisecond
)

// heldReports groups the reports of short batch tasks, because waking the scheduler costs a
// good part of what starting a command does. Reports wait only while the worker has enough
// queued tasks to stay busy, and any other message takes them along. Starts always wait, because
// a short task needs no such report.
type heldReports struct {
	messages []wire.Msg  // in the order they will be sent
	finished int         // successes among the messages
	timer    *time.Timer // started for the first message; it sets due through the inbox
	due      bool        // the first message has waited for maxReportDelay
}

// sendOrHold sends messages to the scheduler in order, unless they can wait.
func (w *Worker) sendOrHold(s *taskState, stream *wire.Stream, messages []wire.Msg) {
	held := &s.held
	canWait := !held.due && !slices.ContainsFunc(messages, isUrgent) && !w.leaving.Load()
	if !canWait && len(held.messages) == 0 {
		stream.Send(messages...)
		return
	}

	for _, m := range messages {
		held.add(m)
	}

	// Half of the queue is left for the time until the scheduler has refilled it.
	minReady := max(held.finished, 2*w.settings.NThreads)
	hold := canWait && (held.finished == 0 || s.machine.Stats().Ready >= minReady)

	switch {
	case !hold:
		stream.Send(held.messages...)
		held.drop()
	case held.timer == nil:
		held.timer = time.AfterFunc(maxReportDelay, func() {
			// The timer may fire just before the messages are sent and dropped, and then nothing is due.
			w.inbox.Post(func(s *taskState) { s.held.due = len(s.held.messages) > 0 })
		})
	}
}

// add appends m. A success replaces the report of its start.
func (h *heldReports) add(m wire.Msg) {
	if f, ok := m.(*wire.TaskFinished); ok {
		h.finished++
		h.messages = slices.DeleteFunc(h.messages, func(other wire.Msg) bool {
			start, ok := other.(*wire.TaskStarted)
			return ok && start.Key == f.Key
		})
	}
	h.messages = append(h.messages, m)
}

// drop forgets the held messages and stops their timer.
func (h *heldReports) drop() {
	if h.timer != nil {
		h.timer.Stop()
	}
	clear(h.messages)
	*h = heldReports{messages: h.messages[:0]}
}

// isUrgent reports whether m is anything but a start or the success of a short batch task. A failure
// may stop its batch.
func isUrgent(m wire.Msg) bool {
	if _, ok := m.(*wire.TaskStarted); ok {
		return false
	}

	f, ok := m.(*wire.TaskFinished)
	return !ok || f.Outcome == nil || f.Outcome.Stop-f.Outcome.Start > maxReportDelay.Seconds()
}

// awaitSavedOutcomes keeps a stopping worker connected until its batch tasks have stopped and
// the scheduler has saved their outcomes. Otherwise they would run again, possibly concurrently.
func (w *Worker) awaitSavedOutcomes(tasksFinished <-chan struct{}) {
	w.waitWhileConnected(stopCommandsTimeout, func(s *taskState) (running bool) {
		select {
		case <-tasksFinished:
			return false
		default:
		}

		s.machine.Each(func(t *state.Task) {
			if r, ok := t.Run.(*exec.Run); ok && r.Item() != nil {
				running = true
			}
		})
		return running
	})

	w.waitWhileConnected(saveOutcomesTimeout, func(s *taskState) bool { return len(s.machine.UnsavedOutcomes()) > 0 })
}

// waitWhileConnected waits while the worker is connected and isPending holds, for at most timeout.
func (w *Worker) waitWhileConnected(timeout time.Duration, isPending func(*taskState) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	for w.session.stream.Load() != nil {
		pending := false
		w.inbox.Do(func(s *taskState) { pending = isPending(s) })

		if !pending {
			return
		}
		if err := wait.Sleep(ctx, 5*time.Millisecond); err != nil {
			return
		}
	}
}
