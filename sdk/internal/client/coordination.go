package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/wire"
)

// Errors returned by scheduler requests.
var (
	// ErrNotFound means that the named queue, dataset or metadata does not exist.
	ErrNotFound = errors.New("not found")

	// ErrExists means that a dataset with the same name already exists.
	ErrExists = errors.New("already exists")

	// ErrNotHeld means that the client tried to release a lock or lease that it does not
	// hold. Either it was already released, or the scheduler revoked it because it
	// considered the client lost.
	ErrNotHeld = errors.New("client: not held")
)

// lateResponseTimeout is how long a request keeps waiting for a response after its
// deadline, so that an item or lock that is already in flight is not lost.
const lateResponseTimeout = time.Second

// releaseTimeout is how long the client keeps trying to release a lock or lease in the
// background, if requests have no IDs. Otherwise the lock outlasts any outage, so
// the client keeps trying until it closes.
const releaseTimeout = 10 * time.Second

// errorsByClass maps Python exception classes to the equivalent Go errors.
var errorsByClass = map[string]error{
	"builtins.KeyError":     ErrNotFound,
	"builtins.TimeoutError": context.DeadlineExceeded,
}

// withKnownError wraps a remote exception so that it matches the Go equivalent of its
// class, if there is one.
func withKnownError(err error) error {
	remote, ok := errors.AsType[*wire.RemoteError](err)
	if !ok {
		return err
	}

	exception := pickle.Inspect([]byte(remote.Exception.Text()))
	if known := errorsByClass[exception.Class]; known != nil {
		return fmt.Errorf("%w: %w", known, err)
	}
	return err
}

// callNow sends a coordination request that the scheduler responds to immediately.
func (c *Client) callNow(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	return c.perform(ctx, &request{op: op, fields: fields})
}

// callAndWait sends a request that may block on the scheduler until ctx is done.
func (c *Client) callAndWait(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	return c.perform(ctx, &request{op: op, fields: fields, blocking: true})
}

// timeoutError returns the error for a request that timed out on the scheduler, which can
// happen just before ctx expires.
func timeoutError(ctx context.Context, what string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("client: %s: %w", what, context.Cause(ctx))
	}
	return fmt.Errorf("client: %s: %w", what, context.DeadlineExceeded)
}

// readBool decodes a response as a bool, or passes err through.
func readBool(o wire.Opaque, err error) (bool, error) {
	if err != nil {
		return false, err
	}
	ok, _, err := msgp.ReadBoolBytes(o.Raw)
	return ok, err
}

// readInt decodes a response as an int, or passes err through.
func readInt(o wire.Opaque, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	n, _, err := msgp.ReadIntBytes(o.Raw)
	return n, err
}

// sendOp sends a one-way message that has no dedicated struct type.
func (c *Client) sendOp(op string, fields ...any) error {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.err != nil {
		return c.err
	}

	c.send(m)
	return nil
}

// randomName returns a unique name with the given prefix.
func randomName(kind string) string { return kind + "-" + strings.ToLower(rand.Text()) }

// nameOrRandom returns name, or a random name if it is empty.
func nameOrRandom(kind, name string) string {
	if name == "" {
		return randomName(kind)
	}
	return name
}

// explainCall wraps a request's error so that it matches what callers test for: the
// context's cause, or a known error.
func explainCall(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w (%w)", context.Cause(ctx), err)
	}
	return withKnownError(err)
}

// release releases a lock or lease. It returns [ErrNotHeld] if the scheduler refuses. If
// ctx is done before the scheduler responds, the client keeps trying in the background,
// because ctx is often cancelled along with the work that needed the lock.
func (c *Client) release(ctx context.Context, op string, fields ...any) error {
	_, err := c.callNow(ctx, op, fields...)
	if err == nil {
		return nil
	}
	if isFinalResponse(err) {
		return fmt.Errorf("%w: %w", ErrNotHeld, err)
	}

	c.releaseInBackground(ctx, op, fields...)
	return fmt.Errorf("client: no response to %s; retrying in the background: %w", op, err)
}

// releaseInBackground releases a lock or lease after a request got no response: the
// scheduler may have granted an acquire, or missed a release. It retries several times,
// because the release can overtake the request that preceded it.
func (c *Client) releaseInBackground(ctx context.Context, op string, fields ...any) {
	if c.Err() != nil {
		return // the scheduler releases everything a closed client holds
	}

	c.inBackground(ctx, func(ctx context.Context) {
		if !c.recognizesRepeats() {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, releaseTimeout)
			defer cancel()
		}

		backoff := retry.Policy{Initial: 50 * time.Millisecond, Factor: 4}
		for attempt := range 3 {
			if _, err := c.callNow(ctx, op, fields...); err == nil {
				return
			}
			if err := backoff.Wait(ctx, attempt); err != nil {
				return
			}
		}
	})
}

// onClose calls f when the client closes, unless stop is called first.
func (c *Client) onClose(f func()) (stop func() bool) { return context.AfterFunc(c.ctx, f) }

// ctxMutex is a mutex whose Lock can be cancelled by a context.
type ctxMutex chan struct{}

func newCtxMutex() ctxMutex { return make(ctxMutex, 1) }

// Lock acquires the mutex, or returns an error if ctx is done first.
func (t ctxMutex) Lock(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (t ctxMutex) Unlock() { <-t }
