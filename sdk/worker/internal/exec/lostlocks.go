package exec

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/task"
)

// AddHold implements lease.Task.
func (r *Run) AddHold(h *lease.Hold) {
	r.holds.CompareAndSwap(nil, new(sync.Map))
	holds := r.holds.Load()
	holds.Store(h, nil)

	h.AfterEnd(func() {
		if !h.IsLost() {
			holds.Delete(h)
			return
		}

		r.Cancel(r.checkLocks())
		r.Worker().Logger().Warn("cancelling a task that lost its lock", "key", r.key.Short(), "error", h.Cause())
	})
}

// checkLocks cancels the run's context and returns the reason if the run has lost a lock.
func (r *Run) checkLocks() error {
	holds := r.holds.Load()
	if holds == nil {
		return nil
	}

	var err error
	holds.Range(func(key, _ any) bool {
		if h := key.(*lease.Hold); h.IsLost() {
			err = fmt.Errorf("%w: %w", context.Canceled, h.Cause())
			r.ctx.cancel(err)
		}
		return err == nil
	})
	return err
}

// HasLocks reports whether the run has acquired a lock, whose loss would cancel it.
func (r *Run) HasLocks() bool { return r.holds.Load() != nil }

// unlessLockLost returns the given outcome, or reschedules a run that lost a lock, since its work may be incomplete.
func (r *Run) unlessLockLost(value any, err error) (any, error) {
	lost := r.checkLocks()
	if lost == nil {
		return value, err
	}

	r.dropResult(value, err)
	return nil, errors.Join(task.ErrReschedule, lost)
}
