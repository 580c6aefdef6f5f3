package client

import (
	"context"
	"errors"

	"github.com/gdask/gdask/sdk/wire"
)

// addWaiter registers w on each of fs. Futures that are already done are counted
// immediately. The caller must hold c.mu.
func (c *Client) addWaiter(fs []*Future, w *waiter) {
	for _, f := range fs {
		if !f.state.status.done() {
			w.pending++
		}
	}

	// Allocate all list entries at once.
	entries := make([]waiterEntry, w.pending)
	for i, f := range fs {
		s := f.state
		if s.status.done() {
			w.failed = w.failed || s.status != Finished
			if w.completed != nil {
				w.completed.add(w, i)
			}
			continue
		}

		entries[0] = waiterEntry{waiter: w, index: i, next: s.waiters}
		s.waiters = &entries[0]
		entries = entries[1:]
	}
}

// removeWaiter unregisters w from the futures that are still pending. The caller must hold c.mu.
func (c *Client) removeWaiter(fs []*Future, w *waiter) {
	if w.pending == 0 {
		return
	}

	for _, f := range fs {
		for p := &f.state.waiters; *p != nil; {
			if (*p).waiter == w {
				*p = (*p).next
			} else {
				p = &(*p).next
			}
		}
	}
	w.pending = 0
}

// Wait blocks until all of fs, which must belong to c, are done, or until the first one
// fails if failFast is set. Task failures are not reported; Wait returns an error only if
// ctx is done.
func (c *Client) Wait(ctx context.Context, fs []*Future, failFast bool) error {
	w := &waiter{failFast: failFast, wake: make(chan struct{}, 1)}

	c.mu.Lock()
	c.addWaiter(fs, w)
	defer func() {
		c.removeWaiter(fs, w)
		c.mu.Unlock()
	}()

	for w.pending > 0 && !(failFast && w.failed) {
		c.mu.Unlock()

		select {
		case <-w.wake:
		case <-ctx.Done():
			c.mu.Lock()
			return context.Cause(ctx)
		}

		c.mu.Lock()
	}

	return nil
}

// CancelledOrLost returns a [*FuturesCancelledError] if any of fs were cancelled, or the
// client's error if they failed because the scheduler was lost. It ignores task failures.
func (c *Client) CancelledOrLost(fs []*Future) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	cancelled := &FuturesCancelledError{ByReason: map[string][]wire.Key{}}
	for _, f := range fs {
		if f.state.status == Erred && errors.Is(f.state.err, c.err) {
			return markObserved(f.state.err)
		}
		if f.state.status != Cancelled {
			continue
		}

		reason := "released"
		if e, ok := errors.AsType[*CancelledError](f.state.err); ok {
			reason = e.Reason
		}

		cancelled.ByReason[reason] = append(cancelled.ByReason[reason], f.state.key)
		cancelled.errs = append(cancelled.errs, f.state.err)
	}

	if len(cancelled.errs) > 0 {
		return cancelled
	}
	return nil
}

// Completed yields one client's futures in the order in which they complete. More can be
// added at any time. It is safe for concurrent use by multiple goroutines.
type Completed struct {
	c     *Client
	added map[*waiter]*addedFutures // one entry per call to Add
	count int                       // number of futures added but not yet taken
	queue *doneQueue
}

// addedFutures holds the futures from one call to Add.
type addedFutures struct {
	futures []*Future
	owner   any
	left    int // number of futures not yet taken
}

// doneQueue holds completed futures that have not been taken. Key states refer to it
// instead of the whole Completed, so that the garbage collector can release futures that
// the program has dropped.
type doneQueue struct {
	futures []doneFuture
	wake    chan struct{} // capacity 1
}

type doneFuture struct {
	waiter *waiter
	index  int
}

func (q *doneQueue) add(w *waiter, index int) {
	q.futures = append(q.futures, doneFuture{waiter: w, index: index})
	signal(q.wake)
}

// A CompletedFuture identifies a completed future by its index in a call to Add.
type CompletedFuture struct {
	Owner any // owner passed to Add
	Index int
}

// NewCompleted returns an empty Completed.
func (c *Client) NewCompleted() *Completed {
	return &Completed{c: c, added: map[*waiter]*addedFutures{}, queue: &doneQueue{wake: make(chan struct{}, 1)}}
}

// Add adds futures. Take identifies each one by owner and its index in fs.
func (d *Completed) Add(fs []*Future, owner any) {
	if len(fs) == 0 {
		return
	}

	w := &waiter{completed: d.queue}

	d.c.mu.Lock()
	defer d.c.mu.Unlock()

	d.added[w] = &addedFutures{futures: fs, owner: owner, left: len(fs)}
	d.count += len(fs)
	d.c.addWaiter(fs, w)
}

// Count returns the number of futures that have been added but not yet taken.
func (d *Completed) Count() int {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return d.count
}

// Take removes and returns up to limit completed futures, or all of them if limit is 0.
// It does not block.
func (d *Completed) Take(limit int) []CompletedFuture {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()

	n := len(d.queue.futures)
	if limit > 0 {
		n = min(n, limit)
	}

	taken := make([]CompletedFuture, n)
	for i, f := range d.queue.futures[:n] {
		added := d.added[f.waiter]
		taken[i] = CompletedFuture{Owner: added.owner, Index: f.index}
		added.left--
		if added.left == 0 {
			delete(d.added, f.waiter)
		}
	}

	d.queue.futures = d.queue.futures[n:]
	d.count -= n
	if len(d.queue.futures) > 0 || d.count == 0 { // wake any other waiting goroutine
		signal(d.queue.wake)
	}
	return taken
}

// Wait blocks until a future has completed. It returns false if no futures remain.
func (d *Completed) Wait(ctx context.Context) (bool, error) {
	for {
		d.c.mu.Lock()
		done := len(d.queue.futures)
		count := d.count
		if count == 0 {
			signal(d.queue.wake) // wake any other waiting goroutine
		}
		d.c.mu.Unlock()

		if done > 0 || count == 0 {
			return done > 0, nil
		}

		select {
		case <-d.queue.wake:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// Clear removes all futures.
func (d *Completed) Clear() {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()

	for w, a := range d.added {
		d.c.removeWaiter(a.futures, w)
	}

	clear(d.added)
	d.count = 0
	d.queue.futures = nil
	signal(d.queue.wake)
}
