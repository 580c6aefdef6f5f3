package delivery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// Call sends a request to the scheduler and decodes the response into reply.
type Call func(ctx context.Context, request wire.Msg, reply wire.Body) error

const (
	// callTimeout limits a single request. The scheduler responds to program requests
	// well within it.
	callTimeout = time.Minute

	// lostTimeout is how long a request is retried while the scheduler is unreachable.
	lostTimeout = 30 * time.Second

	// retryDelay is the interval between retries.
	retryDelay = 200 * time.Millisecond
)

// retryWhileUnreachable sends an idempotent request, retrying while the scheduler is unreachable.
// Errors reported by the scheduler are returned without the op and address prefix.
func (c Call) retryWhileUnreachable(ctx context.Context, request wire.Msg, reply wire.Body) error {
	return c.retry(ctx, lostTimeout, request, reply)
}

// refusal is an error reported by the scheduler.
type refusal struct {
	text  string
	cause error // set if an admission plugin has rejected the program, so that its tasks fail with that type
}

func (r refusal) Error() string { return r.text }
func (r refusal) Unwrap() error { return r.cause }

func refusalOf(remote *wire.RemoteError) refusal {
	if rejection, ok := errors.AsType[*wire.AdmissionError](remote); ok {
		return refusal{remote.ExceptionText, rejection}
	}
	return refusal{text: remote.ExceptionText}
}

// retry is like retryWhileUnreachable, but gives up once the scheduler has been unreachable for timeout.
func (c Call) retry(ctx context.Context, timeout time.Duration, request wire.Msg, reply wire.Body) error {
	start := time.Now()
	for {
		err := c.once(ctx, request, reply)
		if remote, ok := errors.AsType[*wire.RemoteError](err); ok && remote.ExceptionText != "" {
			return refusalOf(remote)
		}
		if err == nil {
			return nil
		}

		permanent := ctx.Err() != nil || errors.Is(err, wire.ErrPoolClosed) || wire.IsFinal(err)
		if permanent || time.Since(start) > timeout {
			return fmt.Errorf("request to scheduler failed: %w", err)
		}

		_ = wait.Sleep(ctx, retryDelay) // the next attempt reports cancellation
	}
}

func (c Call) once(ctx context.Context, request wire.Msg, reply wire.Body) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c(ctx, request, reply)
}
