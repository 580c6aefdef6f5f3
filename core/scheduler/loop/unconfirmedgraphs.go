package loop

import (
	"sync/atomic"
	"time"
)

// fireAndForgetDelay is how long after its graph a fire_and_forget message is expected. Dask sends a batch every 10 ms.
const fireAndForgetDelay = 50 * time.Millisecond

// unconfirmedGraphs tracks the graphs of Dask's clients. Unlike gdask's, they close without waiting until
// the scheduler has handled their messages.
type unconfirmedGraphs struct {
	reading atomic.Int64
	lastEnd atomic.Pointer[time.Time]
}

// begin counts a graph until end is called.
func (g *unconfirmedGraphs) begin() (end func()) {
	g.reading.Add(1)
	return func() {
		g.lastEnd.Store(new(time.Now()))
		g.reading.Add(-1)
	}
}

// HasUnconfirmedGraphs reports whether a Dask client may have sent fire-and-forget tasks that the session does not
// know yet. Any goroutine may call it.
func (l *Loop) HasUnconfirmedGraphs() bool {
	if l.unconfirmedGraphs.reading.Load() > 0 {
		return true
	}
	last := l.unconfirmedGraphs.lastEnd.Load()
	return last != nil && time.Since(*last) < fireAndForgetDelay
}
