package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// withHalfDeadline returns a context that expires after half of ctx's remaining time or
// retireTimeout, whichever is shorter.
func withHalfDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	d := retireTimeout
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, d)
}

// retire asks the scheduler to move the worker's data to other workers. Only the first
// call sends a request. Later calls wait for its result until their own ctx is done.
func (w *Worker) retire(ctx context.Context) error {
	s := &w.status

	s.mu.Lock()
	first := s.retiring == nil
	if first {
		s.retiring = make(chan struct{})
	}
	s.mu.Unlock()

	if first {
		s.retireErr = w.requestRetirement(ctx)
		close(s.retiring)
	}

	if !waitFor(ctx, s.retiring) {
		return fmt.Errorf("worker %s: failed to retire: %w", w.address, context.Cause(ctx))
	}
	return s.retireErr
}

// askedToRetire reports whether retire has been called. Such a worker is being stopped, and has no time
// to wait for a lost scheduler.
func (w *Worker) askedToRetire() bool {
	w.status.mu.Lock()
	defer w.status.mu.Unlock()
	return w.status.retiring != nil
}

// waitFor blocks until done is closed or ctx is done, and reports whether done is closed.
// If both are ready, it returns true.
func waitFor(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
	}

	select {
	case <-done:
		return true
	default:
		return false
	}
}

func (w *Worker) requestRetirement(ctx context.Context) error {
	if w.hasLeft() {
		return nil
	}
	if w.session.stream.Load() == nil {
		return w.disconnectedError()
	}

	w.setStatus("closing_gracefully")
	m, err := retireRequest(ctx, w.address, w.isGDaskScheduler())
	var reply wire.Opaque
	if err == nil {
		reply, err = w.pool.CallRaw(ctx, w.settings.Scheduler, m)
	}

	kept, _ := reply.Field("kept")
	reason, wasKept := kept.Field(w.address)
	switch {
	case err == nil && wasKept:
		return fmt.Errorf("worker %s: failed to retire: %s", w.address, reason.Text())
	case err == nil:
		return nil
	case w.session.lostWhileRetiring.Load():
		return w.disconnectedError()
	case w.hasLeft(): // the scheduler has closed it
		return nil
	}
	return fmt.Errorf("worker %s: failed to retire: %w", w.address, err)
}

// disconnectedError returns the error of a retirement that has no scheduler to complete it, or nil if
// the worker has nothing to hand off.
func (w *Worker) disconnectedError() error {
	stats := w.stats.Load()
	values := stats.InMemory + stats.OnDisk
	if values == 0 {
		return nil
	}
	return fmt.Errorf("worker %s: failed to retire: it is disconnected from scheduler %s, so its %d values were not "+
		"copied to other workers; scattered data among them may have to be sent again", w.address, w.Scheduler(), values)
}

// hasLeft reports whether the worker has left the cluster, after which its requests fail.
func (w *Worker) hasLeft() bool { return w.ctx.Err() != nil }

// retireRequest builds a retire_workers request with a timeout slightly shorter than that
// of ctx. The timeout is omitted for Dask schedulers, which do not accept one.
func retireRequest(ctx context.Context, address string, gdask bool) (wire.Msg, error) {
	fields := []any{
		"workers", []string{address},
		"close_workers", false,
		"remove", false,
		"stimulus_id", "worker-retire",
	}
	if !gdask {
		return wire.NewRequest("retire_workers", fields...)
	}

	seconds := retireTimeout.Seconds()
	if deadline, ok := ctx.Deadline(); ok {
		seconds = 0.9 * time.Until(deadline).Seconds()
	}
	fields = append(fields, "timeout", fmt.Sprintf("%.3f s", seconds), "report", true)
	return wire.NewRequest("retire_workers", fields...)
}
