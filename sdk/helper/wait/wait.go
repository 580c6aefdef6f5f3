// Package wait provides helpers for waiting on timers, goroutines and state changes.
package wait

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d. If ctx is done first, it returns the context's cause.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Done returns a channel that is closed when group.Wait returns, for use in a select statement.
func Done(group *sync.WaitGroup) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		group.Wait()
		close(done)
	}()
	return done
}
