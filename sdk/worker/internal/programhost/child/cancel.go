package child

import (
	"context"
	"sync"

	"github.com/gdask/gdask/sdk/programhost"
)

// cancelRuns cancels the given runs. Runs that have not started are returned to the worker.
func (h *programHost) cancelRuns(cancels []programhost.Cancel) {
	// Record all IDs first, because some of the runs may be arriving now or as soon as
	// the worker learns that another has finished.
	for _, c := range cancels {
		h.cancelled.add(c.Run)
	}

	for _, c := range cancels {
		cause := context.Canceled
		if c.Cause == programhost.CauseTimeout {
			cause = context.DeadlineExceeded
		}
		for _, w := range h.workConnections() {
			w.cancelRun(c.Run, cause)
		}
	}
}

// cancelRun cancels the run with the given ID if it is on this connection.
func (w *workConnection) cancelRun(id uint64, cause error) {
	w.mu.Lock()
	for i := w.first; i < len(w.runs); i++ {
		r := &w.runs[i]
		if r.id != id || r.run == nil {
			continue
		}

		if r.run.Revoke() {
			w.recordResultLocked(i, programhost.Result{Outcome: programhost.NotBegun})
		} else {
			r.run.Cancel(cause)
		}
		break
	}

	ready := w.unfinished == 0
	w.mu.Unlock()

	if ready {
		w.send()
	}
}

// maxCancelled is the number of cancelled run IDs to remember.
const maxCancelled = 1024

// cancelledRuns remembers the most recent cancellations, because a run uses a different
// connection and may arrive after its cancellation.
type cancelledRuns struct {
	mu     sync.Mutex
	ids    map[uint64]bool
	oldest []uint64
}

func (c *cancelledRuns) add(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ids == nil {
		c.ids = make(map[uint64]bool)
	}
	if len(c.oldest) == maxCancelled {
		delete(c.ids, c.oldest[0])
		c.oldest = c.oldest[1:]
	}

	c.ids[id] = true
	c.oldest = append(c.oldest, id)
}

func (c *cancelledRuns) has(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ids[id]
}
