package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// closeTimeout limits how long Close may take.
const closeTimeout = 10 * time.Second

// Close shuts down the workers, notifies clients, stops listening, and waits for all of
// the scheduler's goroutines to exit. It closes any remaining connections once ctx is
// done or 10 seconds have passed. It is safe to call more than once.
func (s *Scheduler) Close(ctx context.Context) error {
	s.closeOnce.Do(func() { s.closeErr = s.shutdown(ctx) })
	select {
	case <-s.done:
		return s.closeErr
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Scheduler) shutdown(ctx context.Context) error {
	defer close(s.done)
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	started := s.enterClosing()
	err := s.info.Dashboard.Close(ctx)
	if started {
		s.loop.SchedulerPlugins.BeforeClose(ctx)
		s.loop.FlushAndClose(ctx)
		s.loop.SchedulerPlugins.Close(ctx)
		s.preloads.End(ctx, s.info)
	}
	s.cancel(loop.ErrClosed)
	s.closeConns()
	err = errors.Join(err, s.pool.Close(), s.waitForGoroutines(ctx))
	s.requests.Close()
	s.loop.Close()
	if !started {
		return err
	}
	return errors.Join(err, s.loop.Wait(ctx))
}

// enterClosing stops accepting new connections. It reports whether Start was called.
func (s *Scheduler) enterClosing() bool {
	s.mu.Lock()
	was := s.state
	s.state = closing
	listeners := s.listeners
	s.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close()
	}
	return was != fresh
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
