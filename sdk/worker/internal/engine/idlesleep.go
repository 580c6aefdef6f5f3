package engine

import (
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/worker/state"
)

// restInterval is the time between two looks at memory and tasks while a worker with a Python process has nothing to do. Looking ten
// times a second would be most of its processor time.
const restInterval = time.Second

// rest lets the goroutines that watch the worker sleep until it has work.
type rest struct {
	wake atomic.Pointer[chan struct{}] // nil while nobody sleeps
}

// end wakes all that sleep.
func (r *rest) end() {
	if r.wake.Load() == nil { // as after nearly all batches of events
		return
	}
	if wake := r.wake.Swap(nil); wake != nil {
		close(*wake)
	}
}

// woken returns the channel that the next call of end closes.
func (r *rest) woken() <-chan struct{} {
	for {
		if wake := r.wake.Load(); wake != nil {
			return *wake
		}
		r.wake.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// isIdle reports whether nothing has happened since the worker had the figures last, and nothing is under way.
func (w *Worker) isIdle(last *state.Stats) bool {
	return w.settings.Python != nil && w.stats.Load() == last && last.Executing+last.LongRunning+last.InFlight == 0 &&
		w.memory.used.Load() <= w.settings.MemoryLimit/2
}

// restWhileIdle sleeps for up to restInterval if the worker is idle, and returns its figures for the next call.
func (w *Worker) restWhileIdle(last *state.Stats) *state.Stats {
	if w.isIdle(last) {
		wake := w.rest.woken()
		timer := time.NewTimer(time.Until(time.Now().Truncate(restInterval).Add(restInterval))) // so that all wake together
		defer timer.Stop()
		if w.isIdle(last) { // else the work came before there was a channel
			select {
			case <-wake:
			case <-timer.C:
			case <-w.ctx.Done():
			}
		}
	}
	return w.stats.Load()
}
