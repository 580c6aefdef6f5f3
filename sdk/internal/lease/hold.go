package lease

import (
	"context"
	"errors"
)

// A Hold is a period in which code relies on a lock.
type Hold struct {
	lease  *Lease
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// A Task is cancelled and runs again if one of its holds is lost.
type Task interface{ AddHold(*Hold) }

// TaskKey is the context key for the running [Task].
type TaskKey struct{}

// End ends the hold if it is still active. It counts as lost if cause wraps [ErrLost].
func (h *Hold) End(cause error) {
	h.lease.mu.Lock()
	defer h.lease.mu.Unlock()

	h.lease.expireLocked()
	h.cancel(cause)
	delete(h.lease.holds, h)
}

// Cause returns why the hold ended, or nil. It reads the clock, because a process that was stopped can
// resume its work before its timers fire.
func (h *Hold) Cause() error {
	h.lease.expire()
	return context.Cause(h.ctx)
}

// IsLost reports whether the lock may have passed to another holder during the hold.
func (h *Hold) IsLost() bool { return errors.Is(h.Cause(), ErrLost) }

// AfterEnd is like [context.AfterFunc].
func (h *Hold) AfterEnd(f func()) (stop func() bool) { return context.AfterFunc(h.ctx, f) }

// Context returns a context that is cancelled when the hold ends.
func (h *Hold) Context(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	c := &holdContext{Context: ctx, hold: h, cancel: cancel}
	stop := h.AfterEnd(c.update)

	return c, func() {
		stop()
		cancel(nil)
	}
}

// holdContext checks its hold on every use; see [Hold.Cause].
type holdContext struct {
	context.Context
	hold   *Hold
	cancel context.CancelCauseFunc
}

func (c *holdContext) update() {
	if cause := c.hold.Cause(); cause != nil && c.Context.Err() == nil {
		c.cancel(cause)
	}
}

// Done implements context.Context.
func (c *holdContext) Done() <-chan struct{} {
	c.update()
	return c.Context.Done()
}

// Err implements context.Context.
func (c *holdContext) Err() error {
	c.update()
	return c.Context.Err()
}
