package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
)

// Drain hands off the worker's data and tasks to other workers and then shuts it down. If
// ctx is done before the handoff completes, the worker still shuts down and Drain returns
// an error.
func (w *Worker) Drain(ctx context.Context) error {
	retireErr := w.retire(ctx)
	leaveErr := w.leave(ctx, nil)
	return errors.Join(retireErr, leaveErr)
}

// Stop shuts the worker down within the deadline of ctx. It spends at most half of that
// time handing off data that no other worker holds. Stop may be called more than once.
func (w *Worker) Stop(ctx context.Context, reason string) error {
	w.logs.Info("stopping", "reason", reason)

	// A worker that was replaced does not retire. Its results have already been moved, and
	// retiring would unpause it, so queued tasks would start although memory is low.
	if reason != "worker-replaced" && w.stats.Load().Tasks > 0 {
		retireCtx, cancel := withHalfDeadline(ctx)
		if err := w.retire(retireCtx); err != nil {
			w.logs.Warn("failed to hand off some data to other workers", "reason", reason, "error", err)
		}
		cancel()
	}
	return w.leave(ctx, nil)
}

// Abort shuts the worker down because a process that it depends on has died. Once it returns,
// no outcome of a task reaches the scheduler, which runs those tasks again.
func (w *Worker) Abort(cause error) {
	if !w.leaving.Load() {
		w.logs.Error("shutting down worker", "error", cause)
	}

	w.crash(cause, func() error {
		// A cause would be final, but the supervisor's report says more about the process that died.
		m, err := wire.NewRequest("worker_exited", "address", w.address, "pid", os.Getpid(), "code", 1,
			"reason", "aborted", "last_log", []string{cause.Error()})
		if err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(w.ctx, reportTimeout)
		defer cancel()
		return w.pool.Call(ctx, w.settings.Scheduler, m, nil)
	})
	w.executor.Close(context.Canceled)
}

// crash leaves the cluster like a worker whose process died. report tells the scheduler why.
func (w *Worker) crash(cause error, report func() error) {
	// Detach the stream so that no per-task errors are sent.
	w.session.resumable.Store(nil)
	stream := w.session.stream.Swap(nil)
	if stream != nil && w.isGDaskScheduler() && !w.leaving.Load() {
		if err := report(); err != nil {
			w.logs.Debug("failed to report exit to scheduler", "error", err)
		}
	}

	w.startLeaving(cause)
	if stream != nil {
		stream.Abort()
	}
}

// leave shuts the worker down and waits until it has exited or ctx is done.
func (w *Worker) leave(ctx context.Context, reason error) error {
	w.startLeaving(reason) //nolint:contextcheck // the shutdown outlives ctx
	if !waitFor(ctx, w.done) {
		return fmt.Errorf("worker %s: failed to stop: tasks that ignore cancellation are still running: %w",
			w.address, context.Cause(ctx))
	}
	return nil
}

// startLeaving starts an asynchronous shutdown, which cancels running tasks, notifies the
// scheduler and releases all resources. It does not block, so it is safe to call from
// goroutines that shutdown waits for. Only the first call has an effect. Later calls must
// not wait for the first, because changeDuty may process messages, including a shutdown
// request.
func (w *Worker) startLeaving(reason error) {
	wasLeaving := w.leaving.Swap(true)
	if wasLeaving {
		return
	}

	w.changeDuty(func(d *duty) { d.closing = true }) // first, or the disconnect would trigger a reconnect
	w.logs.Info("leaving cluster", "reason", reason)
	go w.close(reason)
}

// close shuts down the worker's components in order. It is called only by startLeaving.
func (w *Worker) close(reason error) {
	// A run that has ignored an interrupt ends only with its process.
	isStuck := false
	w.inbox.Do(func(s *taskState) { isStuck = s.machine.HasInterruptedRuns() })
	isFrozen := isStuck && w.python.isUnresponsive()

	tasksFinished := w.executor.Close(context.Canceled)
	w.awaitSavedOutcomes(tasksFinished)
	w.closePlugins()

	if stream := w.session.stream.Load(); stream != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeStreamTimeout)
		_ = stream.Close(ctx, true) // the scheduler may be gone
		cancel()
	}

	// The scheduler has had its last messages, so everything that uses the network can stop.
	w.cancel(actors.ErrStopping)
	_ = w.listener.Close() // existing connections stay open
	w.closeSession()
	w.server.Close()
	_ = w.pool.Close()
	w.dashboard.close()

	if isFrozen {
		w.programs.Close(w.ctx) // which is cancelled, so this kills them
	}
	w.closePrograms()
	if !isStuck || !w.settings.OwnProcess {
		<-tasksFinished
	}
	w.wg.Wait()
	w.actors.Close()
	w.settings.Process.remove(w)

	w.err = errors.Join(reason, w.directory.Close())
	w.changeDuty(func(d *duty) { d.closed = true })
	close(w.done)
}

// undoStart releases the resources acquired by a failed start.
func (w *Worker) undoStart(reason error) {
	w.cancel(reason)
	if w.listener != nil {
		_ = w.listener.Close() // the address has not been advertised yet
	}
	w.server.Close()
	_ = w.pool.Close()
	w.dashboard.close()
	if w.programs != nil {
		w.closePrograms()
	}

	w.wg.Wait()
	if w.directory != nil {
		_ = w.directory.Close() // the caller returns the original error
	}
}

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

// requestRetirement sends retire_workers for this worker, and waits until its results have been copied.
func (w *Worker) requestRetirement(ctx context.Context) error {
	if w.hasLeft() {
		return nil
	}
	if w.session.stream.Load() == nil {
		return w.disconnectedError()
	}

	w.changeDuty(func(d *duty) { d.stopping = true })
	m, err := retireRequest(ctx, w.address, w.isGDaskScheduler())
	var reply wire.Opaque
	if err == nil {
		reply, err = w.pool.CallRaw(ctx, w.settings.Scheduler, m)
	}

	// A gdask scheduler lists the workers that it did not retire, with the reasons.
	kept, _ := reply.Field("kept")
	reason, wasKept := kept.Field(w.address)
	_, isUnregistered := reply.Field("unregistered")
	switch {
	case err == nil && isUnregistered: // the response came before the worker noticed that its stream had broken
		return w.disconnectedError()
	case err == nil && wasKept:
		return fmt.Errorf("worker %s: failed to retire: %s", w.address, reason.Text())
	case err == nil:
		return nil
	// Losing the connection makes the worker leave too. Checking hasLeft first would report that as a success.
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
	values := stats.InMemory // includes the spilled ones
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
