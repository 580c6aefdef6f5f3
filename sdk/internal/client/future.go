package client

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/wire"
)

// A Future represents the result of a task. All futures for a key share its state. Once
// the last one is released, the scheduler may drop the result.
type Future struct {
	c        *Client
	state    *keyState
	released atomic.Bool
}

// Key returns the task's key.
func (f *Future) Key() wire.Key { return f.state.key }

// Client returns the client that the future belongs to.
func (f *Future) Client() *Client { return f.c }

// Status returns the status most recently reported by the scheduler.
func (f *Future) Status() Status {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.state.status
}

// Done reports whether the task has finished, failed or been cancelled.
func (f *Future) Done() bool { return f.Status().done() }

// Typename returns the name of the result's type, or "" if the task has not finished.
func (f *Future) Typename() string {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.state.resultType
}

// Nbytes returns the size of the result, or 0 if the task has not finished.
func (f *Future) Nbytes() int64 {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.state.nbytes
}

// MarkRuntimeTask records that the task belongs to a runtime that a worker class defines,
// which determines how its result is decoded.
func (f *Future) MarkRuntimeTask() {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.state.hasSpec = true
}

// IsRuntimeTask reports whether MarkRuntimeTask was called on a future for the same key.
func (f *Future) IsRuntimeTask() bool {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.state.hasSpec
}

// Wait blocks until the future is done. It fails only if ctx is done first; use Exception
// to get the task's error.
func (f *Future) Wait(ctx context.Context) error {
	c := f.c
	s := f.state

	c.mu.Lock()
	for !s.status.done() {
		if s.doneSignal == nil {
			s.doneSignal = make(chan struct{})
		}

		done := s.doneSignal
		c.mu.Unlock()

		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}

		c.mu.Lock()
	}
	c.mu.Unlock()

	return nil
}

// Exception waits until the future is done and returns nil if it has a result. Otherwise
// it returns a [*TaskError], [*KilledWorkerError], [*CancelledError] or
// [*ConnectionError].
func (f *Future) Exception(ctx context.Context) error {
	if err := f.Wait(ctx); err != nil {
		return err
	}

	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.state.received = true
	return markObserved(f.state.err)
}

// Release signals that the result is no longer needed. Subsequent calls do nothing.
func (f *Future) Release() {
	if f.released.Swap(true) {
		return
	}

	f.c.mu.Lock()
	f.c.releaseLocked(f.state)
	f.c.mu.Unlock()
}

// ReleaseAll releases fs, taking the lock only once for consecutive futures of the same client.
func ReleaseAll(fs []Future) {
	var c *Client
	for i := range fs {
		f := &fs[i]
		if f.c == nil || f.released.Swap(true) {
			continue
		}

		if c != f.c {
			if c != nil {
				c.mu.Unlock()
			}
			c = f.c
			c.mu.Lock()
		}
		c.releaseLocked(f.state)
	}

	if c != nil {
		c.mu.Unlock()
	}
}

// Abandon releases the pending futures in fs. Unless their keys have other futures, they then
// fail with err. Unlike a cancellation, this does not affect dependent tasks.
func Abandon(fs []Future, err error) {
	for i := range fs {
		f := &fs[i]
		f.c.mu.Lock()
		if f.state.status == Pending && !f.released.Swap(true) {
			if f.state.futures == 1 {
				f.c.complete(f.state, Cancelled, err)
			}
			f.c.releaseLocked(f.state)
		}
		f.c.mu.Unlock()
	}
}

// AddDoneCallback arranges for call to run when the future is done, whether or not it
// succeeded. A client runs its callbacks one at a time on a dedicated goroutine.
func (f *Future) AddDoneCallback(call func()) {
	c := f.c
	s := f.state

	c.mu.Lock()
	defer c.mu.Unlock()

	if s.status.done() {
		c.callbacks.add(call)
		return
	}
	s.waiters = &waiterEntry{waiter: &waiter{call: call}, next: s.waiters}
}

// releaseLocked is like Release, but the caller must hold c.mu.
func (c *Client) releaseLocked(s *keyState) {
	s.futures--
	if s.futures > 0 {
		return
	}

	// The scheduler may now drop the result, so it can no longer be read.
	if s.status != Erred && s.status != Cancelled {
		s.value = nil
		c.complete(s, Cancelled, ErrReleased)
	}

	c.keys.held.add(-s.nbytes)
	s.nbytes = 0
	s.workers = nil // the table allocates states in blocks, which may outlive s

	latest := s
	if !s.inTable {
		latest = c.keys.table.Get(s.key)
	}
	if latest == nil || c.err != nil {
		return
	}

	latest.dropUnwanted()
	if latest.futures > 0 || latest.earlier != nil {
		return
	}

	latest.inTable = false
	c.keys.table.Remove(latest)
	c.keys.released = append(c.keys.released, s.key)
	signal(c.keys.wakeReleases)
}

// sendReleases notifies the scheduler of released keys, batching those released since the
// last message.
func (c *Client) sendReleases() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.keys.wakeReleases:
			c.mu.Lock()
			c.flushReleases()
			c.mu.Unlock()
		}
	}
}

// flushReleases immediately notifies the scheduler of released keys. It must be called
// before submitting or requesting keys, which may have just been released. The caller
// must hold c.mu.
func (c *Client) flushReleases() {
	if len(c.keys.released) == 0 {
		return
	}
	c.send(&wire.ClientReleasesKeys{Keys: c.keys.released, Client: c.id})
	c.keys.released = nil
}

// SubmitError returns the future's error if its task was never sent to the scheduler, and
// nil otherwise.
func (f *Future) SubmitError() error {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()

	if f.state.neverSent {
		return markObserved(f.state.err)
	}
	return nil
}

// callbacks runs the functions passed to AddDoneCallback one at a time, on a goroutine
// that exits when the queue is empty.
type callbacks struct {
	mu     sync.Mutex
	queue  []func()
	idle   chan struct{} // closed when the goroutine exits; nil if none is running
	closed bool
}

func (cb *callbacks) add(f func()) {
	cb.mu.Lock()
	defer cb.mu.Unlock()

	if cb.closed {
		return
	}

	cb.queue = append(cb.queue, f)
	if cb.idle == nil {
		cb.idle = make(chan struct{})
		go cb.run(cb.idle) // close waits for it
	}
}

func (cb *callbacks) run(idle chan struct{}) {
	defer close(idle)

	for {
		cb.mu.Lock()
		queued := cb.queue
		cb.queue = nil
		if len(queued) == 0 {
			cb.idle = nil
		}
		cb.mu.Unlock()

		if len(queued) == 0 {
			return
		}

		for _, f := range queued {
			f()
		}
	}
}

// close rejects new callbacks and waits for the queued ones. If a callback closes its own
// client, this blocks until ctx is done.
func (cb *callbacks) close(ctx context.Context) {
	cb.mu.Lock()
	cb.closed = true
	idle := cb.idle
	cb.mu.Unlock()

	if idle == nil {
		return
	}

	select {
	case <-idle:
	case <-ctx.Done():
	}
}
