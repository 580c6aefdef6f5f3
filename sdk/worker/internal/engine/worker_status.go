package engine

import (
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// status tracks the worker's status, using Dask's names: init, running, paused,
// closing_gracefully, closing or closed.
type status struct {
	mu      sync.Mutex    // guards the fields below, except retireErr
	current string        // changed only by set
	blocked bool          // set by setBlocked while a task holds the GIL; running is then reported as paused
	changes wait.Notifier // wakes the callers of StatusChange

	// requested holds the changes that the scheduler has requested, oldest first. Each stays until it has been applied,
	// so a goroutine is running applyRequestedStatuses exactly while the list is not empty.
	requested []string

	// cancelRetirement permits one transition from closing_gracefully back to an earlier status. Shutdown is otherwise
	// irreversible. applyRequestedStatuses sets it for the duration of one change.
	cancelRetirement bool

	// The first call to retire sets these.
	retiring  chan struct{} // nil until the worker initiates retirement; closed after the handoff
	retireErr error         // valid once retiring is closed
}

func newStatus() status { return status{current: "init"} }

// Status returns the worker's status, using Dask's names: init, running, paused,
// closing_gracefully, closing or closed.
func (w *Worker) Status() string {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.current
}

// StatusChange returns the current status and a channel that is closed when it changes.
func (w *Worker) StatusChange() (string, <-chan struct{}) {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.current, w.status.changes.Next()
}

// shutdownStage returns the position of status in the shutdown sequence, or -1 if it is
// not part of it.
func shutdownStage(status string) int {
	return slices.Index([]string{"closing_gracefully", "closing", "closed"}, status)
}

// isLeaving reports whether status is part of the shutdown sequence.
func isLeaving(status string) bool { return shutdownStage(status) >= 0 }

// setStatus updates the status and notifies the scheduler. It ignores changes that would
// reverse a shutdown.
func (w *Worker) setStatus(status string) {
	previous, changed := w.status.set(status)
	if !changed {
		return
	}
	w.logs.Info("status changed", "from", previous, "to", status)

	// Two concurrent changes can post in the opposite order, so a call that finds a newer status afterward posts that too.
	for posted := ""; posted != status; status = w.Status() {
		posted = status
		if status == "running" || status == "closing_gracefully" { // a retiring worker still runs its assigned tasks
			w.post(state.Unpause{})
		} else {
			w.post(state.Pause{})
		}
	}

	w.python.notifyStatus()
	w.sendStatus()
}

// sendStatus reports the status to the scheduler, unless it is init or closed.
func (w *Worker) sendStatus() {
	w.status.mu.Lock() // held while sending to keep updates in order
	defer w.status.mu.Unlock()

	status := w.status.current
	if status == "running" && w.status.blocked {
		status = "paused"
	}
	if stream := w.outgoingStream(); stream != nil && status != "init" && status != "closed" {
		stream.Send(&wire.WorkerStatusChange{Status: status})
	}
}

// set changes the status, unless it is the same or the change would reverse a shutdown.
func (s *status) set(status string) (previous string, changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	previous = s.current
	reversesShutdown := shutdownStage(status) < shutdownStage(previous)
	mayReverse := s.cancelRetirement && previous == "closing_gracefully"
	if status == previous || (reversesShutdown && !mayReverse) {
		return previous, false
	}

	s.current = status
	s.cancelRetirement = false
	s.changes.Notify()
	return previous, true
}

// requestStatus queues a status change requested by the scheduler. Changes are applied in
// order on a separate goroutine, because the caller must not block.
func (w *Worker) requestStatus(status string) {
	s := &w.status

	s.mu.Lock()
	s.requested = append(s.requested, status)
	first := len(s.requested) == 1
	s.mu.Unlock()

	if first {
		w.wg.Go(w.applyRequestedStatuses)
	}
}

// applyRequestedStatuses applies the queued status changes until none is left.
func (w *Worker) applyRequestedStatuses() {
	s := &w.status
	for {
		s.mu.Lock()
		next := s.requested[0]

		// The scheduler can cancel only a retirement that it initiated.
		s.cancelRetirement = s.current == "closing_gracefully" && s.retiring == nil
		s.mu.Unlock()

		w.setStatus(next)

		s.mu.Lock()
		s.cancelRetirement = false
		s.requested = s.requested[1:]
		left := len(s.requested)
		s.mu.Unlock()

		if left == 0 {
			return
		}
	}
}

// setBlocked is called when tasks start or stop waiting behind a task that holds the GIL.
// While blocked, the worker reports itself as paused, which stops both Dask and gdask
// schedulers from sending it tasks.
func (w *Worker) setBlocked(blocked bool) {
	if blocked {
		w.logs.Info("a task is holding the Python GIL; moving queued tasks to other workers")
	} else {
		w.logs.Info("Python GIL released")
	}

	w.inbox.Do(func(s *taskState) {
		w.status.mu.Lock()
		w.status.blocked = blocked
		w.status.mu.Unlock()

		w.sendStatus()
		w.apply(s, state.Blocked(blocked))
		if blocked {
			// Take back the runs that were submitted but have not started, so that other workers can have them.
			w.revoke(s, executingKeys(s.machine)...)
		}
	})
}

// executingKeys returns the keys of the tasks that were given to the executor and have not seceded.
func executingKeys(m *state.Machine) (keys []wire.Key) {
	m.Each(func(t *state.Task) {
		if t.State == state.Executing {
			keys = append(keys, t.Key)
		}
	})
	return keys
}
