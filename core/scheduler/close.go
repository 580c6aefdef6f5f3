package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// closeTimeout limits how long each part of Close or Suspend may take.
	closeTimeout = 10 * time.Second

	// drainTimeout limits the time spent replying to pending callers that they should
	// retry with the next scheduler. Clients repeat the requests that get no reply.
	drainTimeout = time.Second
)

// Close shuts down the workers, notifies clients, stops listening, deletes the journal,
// and waits for all of the scheduler's goroutines to exit. It closes any remaining
// connections once ctx is done or 10 seconds have passed. It is safe to call more than once.
func (s *Scheduler) Close(ctx context.Context) error { return s.stop(ctx, s.endSession) }

// Suspend stops the scheduler for a restart. Workers and clients wait for the next
// scheduler at the same address, which continues from the journal as it does after a
// crash. waiting is how long they are expected to wait, for the log. Suspend returns an
// error if the journal could not be written.
//
// Close, in contrast, terminates the session. Only the first call to either method takes
// effect.
func (s *Scheduler) Suspend(ctx context.Context, waiting time.Duration) error {
	return s.stop(ctx, func(ctx context.Context) error {
		if workers, _, err := s.Workers(ctx); err == nil && len(workers) > 0 {
			s.log.Warn("scheduler stopping; workers will keep running and wait for a new scheduler at the same address. To "+
				"stop them too, run `gdask stop` while a scheduler is running, or stop `gdask worker`",
				"address", s.Address(), "workers", len(workers), "waiting for up to", waiting.String())
		}
		return s.suspendSession(ctx)
	})
}

// stop stops the scheduler, unless another call does. leavePeers disconnects the workers
// and clients.
func (s *Scheduler) stop(ctx context.Context, leavePeers func(context.Context) error) error {
	s.closeOnce.Do(func() { s.closeErr = s.shutdown(ctx, leavePeers) })
	select {
	case <-s.done:
		return s.closeErr
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Scheduler) shutdown(ctx context.Context, leavePeers func(context.Context) error) error {
	defer close(s.done)

	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	started := s.enterClosing()
	err := s.info.Dashboard.Close(ctx)
	if started {
		err = errors.Join(err, leavePeers(ctx))
	}

	s.stopListening()
	s.cancel(loop.ErrClosed)
	s.closeConns()
	err = errors.Join(err, s.pool.Close(), s.waitForGoroutines(ctx))
	s.requests.Close()
	s.loop.Close()

	if started {
		err = errors.Join(err, s.loop.Wait(ctx))
	}
	return errors.Join(err, s.closeBatches(ctx), s.closeJournal(ctx))
}

// endSession tells the workers to exit and the clients that their futures are gone.
func (s *Scheduler) endSession(ctx context.Context) error {
	_ = s.loop.Do(ctx, s.loop.Session().CancelBatches) // if the loop has stopped, the next scheduler continues them
	s.cancelJobs(ctx)
	s.loop.Plugins().BeforeClose(ctx)
	s.sessionEnded = s.loop.FlushAndClose(ctx)
	s.stopListening() // only now, so that no worker finds the scheduler gone before it is told to exit
	s.loop.Plugins().Close(ctx)
	s.preloads.End(ctx, s.info)
	return nil
}

// cancelJobs cancels the Slurm jobs of cancelled batches. It leaves time for the rest of the shutdown.
func (s *Scheduler) cancelJobs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout/2)
	defer cancel()
	s.requests.Batches.StopJobs(ctx)
}

// suspendSession tells the workers and clients to wait for the next scheduler.
func (s *Scheduler) suspendSession(ctx context.Context) error {
	s.stopListening()
	s.loop.Plugins().BeforeClose(ctx)
	s.loop.Plugins().Close(ctx)
	s.preloads.End(ctx, s.info)

	// User code may have used up the time.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()

	err := s.loop.Suspend(ctx)
	s.cancel(loop.ErrClosed)

	responding, stop := context.WithTimeout(ctx, drainTimeout)
	defer stop()
	s.requests.WaitForResponses(responding)
	return err
}

// stopIfReplaced stops the scheduler once a later one has taken over its journal, as can happen on a file
// system without locks. Its peers are told nothing, so they look for the later one as after a crash.
func (s *Scheduler) stopIfReplaced(j *journal.Journal) {
	select {
	case <-s.ctx.Done():
		return
	case <-j.Replaced():
	}

	go func() { // stop waits for this function
		_ = s.stop(context.Background(), func(context.Context) error { return nil }) // closing the journal gives the reason
	}()
}

// closeBatches saves the batches, with its own deadline like closeJournal.
func (s *Scheduler) closeBatches(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return s.requests.Batches.Close(ctx)
}

// closeJournal deletes the journal if the session has ended, and otherwise leaves it to the
// next scheduler. It has its own deadline, so that slow user code cannot cause data loss.
func (s *Scheduler) closeJournal(ctx context.Context) error {
	s.mu.Lock()
	j := s.journal
	s.mu.Unlock()

	if j == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()

	if s.sessionEnded {
		err := j.Remove(ctx)
		statefile.RemoveLastOwner(j.Status().Directory)
		return err
	}
	return j.Close(ctx)
}

// enterClosing reports whether Start was called, and makes later calls to it fail.
func (s *Scheduler) enterClosing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	started := s.state != fresh
	s.state = closing
	return started
}

// stopListening does nothing after its first call.
func (s *Scheduler) stopListening() {
	s.mu.Lock()
	wasListening := s.state != unreachable
	s.state = unreachable
	listeners := s.listeners
	s.mu.Unlock()

	if wasListening {
		for _, l := range listeners {
			_ = l.Close()
		}
	}
}

func (s *Scheduler) closeConns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.Close()
	}
}

// waitForGoroutines waits for all goroutines except the loop to exit.
func (s *Scheduler) waitForGoroutines(ctx context.Context) error {
	select {
	case <-wait.Done(&s.wg):
		return nil
	case <-ctx.Done():
		return fmt.Errorf("scheduler: timed out waiting for connections to close: %w", context.Cause(ctx))
	}
}

// closeWithTimeout is called when the scheduler shuts itself down: on request, when idle,
// or after a panic. Close does not wait for the calling goroutine.
func (s *Scheduler) closeWithTimeout() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = s.Close(ctx)
}
