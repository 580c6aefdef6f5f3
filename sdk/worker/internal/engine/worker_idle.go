package engine

import (
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/worker/state"
)

// idlePollInterval is how often an idle worker with a Python process polls its memory and
// tasks. Polling ten times per second would account for most of its CPU time.
const idlePollInterval = time.Second

// idleSleep lets the monitoring goroutines sleep until the worker has work.
type idleSleep struct {
	wake atomic.Pointer[chan struct{}] // nil if no goroutine is sleeping
}

// wakeAll wakes all sleeping goroutines.
func (r *idleSleep) wakeAll() {
	if r.wake.Load() == nil { // fast path, taken after almost every batch
		return
	}
	if wake := r.wake.Swap(nil); wake != nil {
		close(*wake)
	}
}

// wakeChan returns a channel that is closed by the next call to wakeAll.
func (r *idleSleep) wakeChan() <-chan struct{} {
	for {
		if wake := r.wake.Load(); wake != nil {
			return *wake
		}
		r.wake.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// isIdle reports whether the worker's stats are unchanged since last and no work is in progress.
func (w *Worker) isIdle(last *state.Stats) bool {
	if !w.python.isRunning() || w.stats.Load() != last {
		return false
	}
	inProgress := last.Executing + last.LongRunning + last.InFlight
	return inProgress == 0 && w.memory.used.Load() <= w.settings.MemoryLimit/2
}

// sleepWhileIdle sleeps for up to idlePollInterval if the worker is idle. It returns the stats
// to pass to the next call.
func (w *Worker) sleepWhileIdle(last *state.Stats) *state.Stats {
	if !w.isIdle(last) {
		return w.stats.Load()
	}

	wake := w.idleSleep.wakeChan()

	// Align the timers so that all goroutines wake up together.
	wakeAt := time.Now().Truncate(idlePollInterval).Add(idlePollInterval)
	timer := time.NewTimer(time.Until(wakeAt))
	defer timer.Stop()

	// Check again, since work may have arrived before the channel existed.
	if w.isIdle(last) {
		select {
		case <-wake:
		case <-timer.C:
		case <-w.ctx.Done():
		}
	}

	return w.stats.Load()
}
