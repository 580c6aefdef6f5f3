package engine

import (
	"sync"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// Dask's names for a worker's status.
const (
	statusInit     = "init"
	statusRunning  = "running"
	statusPaused   = "paused"
	statusDraining = "closing_gracefully"
	statusClosing  = "closing"
	statusClosed   = "closed"
)

// duty holds the facts from which the worker's status follows. They change independently, so the end of a drain neither
// begins nor ends a pause.
type duty struct {
	started  bool // set by Start once the plugins are set up
	paused   bool // set by setPaused while memory is low, or on a user's request
	blocked  bool // set by setBlocked while a task holds the GIL
	draining bool // set and cleared by the scheduler
	stopping bool // set when the worker begins a drain of its own, which the scheduler cannot end
	closing  bool // set by startLeaving
	closed   bool // set when the shutdown is complete
}

func (d duty) status() string {
	switch {
	case d.closed:
		return statusClosed
	case d.closing:
		return statusClosing
	case d.draining || d.stopping:
		return statusDraining
	case !d.started:
		return statusInit
	case d.paused:
		return statusPaused
	}
	return statusRunning
}

// isLeaving reports whether the worker is draining or shutting down.
func (d duty) isLeaving() bool { return d.draining || d.stopping || d.closing }

// status tracks the worker's duty.
type status struct {
	mu      sync.Mutex    // guards the fields below, except retireErr
	duty    duty          // changed only by changeDuty
	changes wait.Notifier // wakes the callers of StatusChange

	// The first call to retire sets these.
	retiring  chan struct{} // nil until the worker initiates retirement; closed after the handoff
	retireErr error         // valid once retiring is closed
}

func (w *Worker) duty() duty {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.duty
}

// Status returns the worker's status, using Dask's names: init, running, paused,
// closing_gracefully, closing or closed.
func (w *Worker) Status() string { return w.duty().status() }

// StatusChange returns the current status and a channel that is closed when it changes.
func (w *Worker) StatusChange() (string, <-chan struct{}) {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.duty.status(), w.status.changes.Next()
}

// changeDuty applies a change, and announces the status if that has changed as a result.
func (w *Worker) changeDuty(change func(*duty)) {
	previous, status := w.status.update(change)
	if status == previous {
		return
	}
	w.logs.Info("status changed", "from", previous, "to", status)

	// Two concurrent changes can post in the opposite order, so a call that finds a newer status afterward posts that too.
	for posted := ""; posted != status; status = w.Status() {
		posted = status
		if status == statusRunning || status == statusDraining { // a draining worker still runs its assigned tasks
			w.post(state.Unpause{})
		} else {
			w.post(state.Pause{})
		}
	}

	w.python.notifyStatus()
	w.sendStatus()
}

// update applies a change, and returns the status before and after it.
func (s *status) update(change func(*duty)) (before, after string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	before = s.duty.status()
	change(&s.duty)
	after = s.duty.status()
	if after != before {
		s.changes.Notify()
	}
	return before, after
}

// sendStatus reports the status to the scheduler, unless it is init or closed.
func (w *Worker) sendStatus() {
	w.status.mu.Lock() // held while sending to keep updates in order
	defer w.status.mu.Unlock()

	status := w.status.duty.status()
	if status == statusRunning && w.status.duty.blocked {
		status = statusPaused
	}
	if stream := w.outgoingStream(); stream != nil && status != statusInit && status != statusClosed {
		stream.Send(&wire.WorkerStatusChange{Status: status})
	}
}

// handleStatusRequest handles a scheduler's worker-status-change.
func (w *Worker) handleStatusRequest(status string) {
	w.changeDuty(func(d *duty) {
		switch {
		case status == statusDraining:
			d.draining = true
		case d.draining: // any other status ends the drain; the worker knows best whether it is paused
			d.draining = false
		case status == statusRunning || status == statusPaused: // Dask's protocol also lets a scheduler pause a worker
			d.paused = status == statusPaused
		}
	})
}

func (w *Worker) setPaused(paused bool) {
	w.changeDuty(func(d *duty) { d.paused = paused })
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
		w.changeDuty(func(d *duty) { d.blocked = blocked })
		w.sendStatus() // only the scheduler sees this as a new status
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
