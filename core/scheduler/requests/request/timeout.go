package request

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// timeoutStep is the most that one pause of the scheduler takes from a request's time.
const timeoutStep = time.Second

// WithRequestTimeout applies Options.RequestTimeout to a worker or nanny request. Only time during which
// the scheduler runs counts. At the timeout, the context's cause is context.DeadlineExceeded.
func (s *Scheduler) WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)

	go func() { // exits when ctx is done
		for left := s.Options.RequestTimeout; left > 0 && ctx.Err() == nil; left -= timeoutStep {
			_ = wait.Sleep(ctx, min(left, timeoutStep))
		}
		cancel(context.DeadlineExceeded)
	}()

	return ctx, func() { cancel(nil) }
}
