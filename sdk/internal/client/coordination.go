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
	"github.com/gdask/gdask/sdk/helper/wait"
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

// lateAnswerTimeout is how long a request keeps waiting for a response after its
// deadline, so that an item or lock that is already in flight is not lost.
const lateAnswerTimeout = time.Second

// releaseTimeout is how long the client keeps trying to release a lock or lease in the
// background.
const releaseTimeout = 10 * time.Second

// errorsByClass maps Python exception classes to the equivalent Go errors.
var errorsByClass = map[string]error{"builtins.KeyError": ErrNotFound, "builtins.TimeoutError": context.DeadlineExceeded}

// withKnownError wraps a remote exception so that it matches the Go equivalent of its
// class, if there is one.
func withKnownError(err error) error {
	remote, ok := errors.AsType[*wire.RemoteError](err)
	if !ok {
		return err
	}
	if known := errorsByClass[pickle.Inspect([]byte(remote.Exception.Text())).Class]; known != nil {
		return fmt.Errorf("%w: %w", known, err)
	}
	return err
}

// callNow sends a coordination request that the scheduler responds to immediately.
func (c *Client) callNow(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	if ctx.Err() != nil {
		return wire.Opaque{}, context.Cause(ctx)
	}
	o, err := c.Call(ctx, op, append(fields, "client", c.id)...)
	return o, explainCall(ctx, err)
}

// callAndWait sends a request that may block on the scheduler until ctx is done.
func (c *Client) callAndWait(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	return c.withDeadline(ctx, fields, func(ctx context.Context, fields []any) (wire.Opaque, error) { return c.Call(ctx, op, fields...) })
}

// callForLock tries to acquire a lock or lease and reports whether it succeeded. If wait
// is true, it blocks until one is available.
func (c *Client) callForLock(ctx context.Context, wait bool, op string, fields ...any) (bool, error) {
	if wait {
		return readBool(c.callAndWait(ctx, op, fields...))
	}
	return readBool(c.callNow(ctx, op, append(fields, "timeout", 0)...))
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

// acquire is like callAndWait, for requests that consume an item. If the caller stops
// waiting, the scheduler reclaims the item.
func (c *Client) acquire(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	if c.link.peer.GDask == 0 {
		return c.callAndWait(ctx, op, fields...)
	}
	return c.withDeadline(ctx, append(fields, "confirm", true), func(ctx context.Context, fields []any) (wire.Opaque, error) {
		m, err := wire.NewRequest(op, fields...)
		if err != nil {
			return wire.Opaque{}, err
		}
		o, err := c.repeat(ctx, false, func() (wire.Opaque, error) { return c.pool.CallConfirmed(ctx, c.dialled, m) })
		if err != nil {
			return o, fmt.Errorf("client: %s request to the scheduler failed: %w", op, err)
		}
		return encodeReference(o)
	})
}

// withDeadline adds the client's ID and the time remaining on ctx to the request's
// fields. The scheduler enforces the deadline; the request itself is abandoned only
// slightly later, or when ctx is cancelled.
func (c *Client) withDeadline(ctx context.Context, fields []any, call func(context.Context, []any) (wire.Opaque, error)) (wire.Opaque, error) {
	if ctx.Err() != nil {
		return wire.Opaque{}, context.Cause(ctx)
	}
	fields = append(fields, "client", c.id)
	inner := ctx
	if deadline, ok := ctx.Deadline(); ok {
		fields = append(fields, "timeout", max(time.Until(deadline), time.Millisecond).Seconds())
		var cancel context.CancelFunc
		inner, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(lateAnswerTimeout))
		defer cancel()
		stop := context.AfterFunc(ctx, func() {
			if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
				cancel()
			}
		})
		defer stop()
	}
	o, err := call(inner, fields)
	return o, explainCall(ctx, err)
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
	if _, refused := errors.AsType[*wire.RemoteError](err); refused {
		return fmt.Errorf("%w: %w", ErrNotHeld, err)
	}
	c.releaseInBackground(ctx, op, fields...)
	return fmt.Errorf("client: no response to %s; retrying in the background for up to %v: %w", op, releaseTimeout, err)
}

// releaseInBackground releases a lock or lease after a request got no response: the
// scheduler may have granted an acquire, or missed a release. It retries several times,
// because the release can overtake the request that preceded it.
func (c *Client) releaseInBackground(ctx context.Context, op string, fields ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return // the scheduler releases everything a closed client holds
	}
	c.background.Go(func() {
		bound, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		defer c.onClose(cancel)()
		for pause := 50 * time.Millisecond; pause <= time.Second; pause *= 4 {
			if _, err := c.callNow(bound, op, fields...); err == nil || wait.Sleep(bound, pause) != nil {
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
