package exec

import "github.com/gdask/gdask/sdk/worker/state"

// RequestSlot makes the next free slot call f, before it starts any queued run. Close discards
// the request.
func (e *Executor) RequestSlot(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if !e.closed {
		e.requests = append(e.requests, f)
		e.wakeSlotsLocked()
	}
}

// serveRequestLocked calls the oldest function from RequestSlot, without holding the lock.
func (e *Executor) serveRequestLocked() {
	f := e.requests[0]
	e.requests[0] = nil
	e.requests = e.requests[1:]

	e.mu.Unlock()
	defer e.mu.Lock()
	f()
}

// OutliveSlot keeps r in the running set until [Executor.Forget], since other slots may
// finish it. It must be called from the slot that dequeued r.
func (r *Run) OutliveSlot() { r.outlivesSlot = true }

// GiveBackWaiting returns the queued runs to the state machine, which stops prefetching.
func (e *Executor) GiveBackWaiting() {
	var runs []*Run

	e.mu.Lock()
	for _, r := range e.queue[e.head:] {
		if r.batch == nil { // otherwise its start has been reported
			runs = append(runs, r)
		}
	}
	e.mu.Unlock()

	var events []state.Event
	for _, r := range runs {
		if r.Revoke() { // the slot that dequeues it skips it
			events = append(events, r.GivenBack())
		}
	}
	e.Post(events)
}
