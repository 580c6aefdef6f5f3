package engine

import (
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// status is what a worker does, in Dask's words: init, running, paused,
// closing_gracefully, closing or closed.
type status struct {
	mu      sync.Mutex
	current string
	blocked bool // see setBlocked
	changes wait.Notifier
	ordered []string // statuses that the scheduler has ordered and that are not applied, oldest first
	// cancelRetirement allows one change from closing_gracefully back to another
	// status. Otherwise a worker that leaves never comes back.
	cancelRetirement bool
	retiring         chan struct{} // nil until the worker retires by itself; closed when its data is handed on
	retireErr        error         // valid after retiring is closed
}

func newStatus() status { return status{current: "init"} }

// Status is what the worker does, in Dask's words: init, running, paused,
// closing_gracefully, closing or closed.
func (w *Worker) Status() string {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.current
}

// StatusChange returns the status, and a channel that is closed when it changes.
func (w *Worker) StatusChange() (string, <-chan struct{}) {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.current, w.status.changes.Next()
}

// leavingStage orders the statuses of a worker that leaves; -1 for all others.
func leavingStage(status string) int {
	return slices.Index([]string{"closing_gracefully", "closing", "closed"}, status)
}

func isLeaving(status string) bool { return leavingStage(status) >= 0 }

// setStatus changes the status and tells the scheduler. It ignores changes that
// would bring a leaving worker back.
func (w *Worker) setStatus(status string) {
	previous, changed := w.status.set(status)
	if !changed {
		return
	}
	w.logs.Info("status changed", "from", previous, "to", status)
	switch status {
	case "running", "closing_gracefully": // a worker that retires still runs the tasks that it has
		w.post(state.Unpause{})
	default:
		w.post(state.Pause{})
	}
	if w.settings.Python != nil && status != "closed" {
		w.tellPython(&wire.WorkerStatusChange{Status: status})
	}
	w.sendStatus()
}

// sendStatus tells the scheduler the status, unless the worker is new or has ended.
func (w *Worker) sendStatus() {
	w.status.mu.Lock() // so that the last status is the last one sent
	defer w.status.mu.Unlock()
	status := w.status.current
	if status == "running" && w.status.blocked {
		status = "paused"
	}
	if stream := w.session.stream.Load(); stream != nil && status != "init" && status != "closed" {
		stream.Send(&wire.WorkerStatusChange{Status: status})
	}
}

func (s *status) set(status string) (previous string, changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous = s.current
	back := leavingStage(status) < leavingStage(previous)
	if status == previous || back && !(s.cancelRetirement && previous == "closing_gracefully") {
		return previous, false
	}
	s.current, s.cancelRetirement = status, false
	s.changes.Notify()
	return previous, true
}

// orderStatus applies a status that the scheduler orders, after those that it has
// ordered before. A goroutine does that, because the caller must not wait.
func (w *Worker) orderStatus(status string) {
	s := &w.status
	s.mu.Lock()
	s.ordered = append(s.ordered, status)
	first := len(s.ordered) == 1
	s.mu.Unlock()
	if first {
		w.wg.Go(w.applyOrderedStatuses)
	}
}

func (w *Worker) applyOrderedStatuses() {
	s := &w.status
	for {
		s.mu.Lock()
		next := s.ordered[0]
		// The scheduler can only take back a retirement that it has ordered itself.
		s.cancelRetirement = s.current == "closing_gracefully" && s.retiring == nil
		s.mu.Unlock()
		w.setStatus(next)
		s.mu.Lock()
		s.cancelRetirement = false
		s.ordered = s.ordered[1:]
		left := len(s.ordered)
		s.mu.Unlock()
		if left == 0 {
			return
		}
	}
}
