package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler recognizes a repeated coordination request by its ID, so
// requests are repeated until they have a response. The protocol is described in
// core/scheduler/coord/receipts.go.

// request is a coordination request.
type request struct {
	op       string
	fields   []any
	blocking bool      // it may block on the scheduler, which then enforces the deadline
	id       requestID // zero unless the scheduler recognizes repeats

	// session is the one in which it was last sent to such a scheduler, or 0.
	session int
}

// needsID is the set of operations that must not take effect twice, or must be undone if
// their caller gives up.
var needsID = map[string]bool{
	"queue_create":       true,
	"queue_put":          true,
	"queue_get":          true,
	"variable_set":       true,
	"event_set":          true,
	"event_clear":        true,
	"semaphore_acquire":  true,
	"semaphore_release":  true,
	"semaphore_close":    true,
	"multi_lock_acquire": true,
	"multi_lock_release": true,
}

// requestID identifies a request. A lane has one request at a time.
type requestID struct {
	lane   string
	number int64
}

// lanes holds the latest ID of each lane that is not in use.
type lanes struct {
	mu   sync.Mutex
	free []requestID
}

func (l *lanes) take() requestID {
	l.mu.Lock()
	defer l.mu.Unlock()

	n := len(l.free)
	if n == 0 {
		return requestID{lane: rand.Text(), number: 1}
	}

	last := l.free[n-1]
	l.free = l.free[:n-1]
	return requestID{lane: last.lane, number: last.number + 1}
}

func (l *lanes) put(id requestID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = append(l.free, id)
}

// recognizesRepeats reports whether requests get IDs.
func (c *Client) recognizesRepeats() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.recognizesRepeats
}

// perform sends r and returns its response. If ctx ends first, the scheduler gives back
// the items or locks that r may have acquired.
func (c *Client) perform(ctx context.Context, r *request) (wire.Opaque, error) {
	if ctx.Err() != nil {
		return wire.Opaque{}, context.Cause(ctx)
	}

	c.recordSharedTasks(r.op)
	if !c.recognizesRepeats() {
		o, err := c.sendWithoutID(ctx, r)
		return r.result(ctx, o, err)
	}

	if needsID[r.op] {
		if err := c.awaitStream(ctx, firstResume); err != nil {
			return r.result(ctx, wire.Opaque{}, err)
		}
		r.id = c.lanes.take()
	}

	o, err := c.sendWithRetry(ctx, r)
	switch {
	case !needsID[r.op]:
		// There is no lane to free.
	case err != nil && !isFinalResponse(err) && r.session != 0:
		// The request was sent, and its outcome is unknown.
		c.abandon(ctx, r.id)
		if r.op == "queue_put" {
			err = fmt.Errorf("the item may or may not have been added: %w", err)
		}
	case err == nil && r.op == "queue_get":
		// The caller frees the lane with confirm.
	default:
		c.lanes.put(r.id)
	}

	return r.result(ctx, o, err)
}

// result converts the outcome of r to what callers expect.
func (r *request) result(ctx context.Context, o wire.Opaque, err error) (wire.Opaque, error) {
	if err != nil {
		return o, explainCall(ctx, fmt.Errorf("%s request to the scheduler failed: %w", r.op, err))
	}
	return encodeReference(o)
}

// isFinalResponse reports whether err is the scheduler's final response to a request.
func isFinalResponse(err error) bool {
	_, remote := errors.AsType[*wire.RemoteError](err)
	return remote && !errors.Is(err, knownerrors.ErrNotHandled)
}

// sendWithoutID sends r to a scheduler that cannot recognize a repeated request.
func (c *Client) sendWithoutID(ctx context.Context, r *request) (wire.Opaque, error) {
	c.mu.Lock()
	confirms := r.op == "queue_get" && c.link.isGDask
	c.mu.Unlock()

	plain := operations[r.op]
	call := c.senderFor(plain)
	if confirms { // if the caller stops waiting or the connection breaks, the scheduler reclaims the items
		plain.repeat = repeatAlways
		call = c.pool.CallConfirmed
		r.fields = append(r.fields, "confirm", true)
	}

	return c.deliver(ctx, plain, func() (wire.Opaque, error) {
		return c.sendOnce(ctx, r, call)
	})
}

// maxDrops is how often a request's connection may break within one session. The pauses
// in between give the client time to notice if the session has ended too.
const maxDrops = 8

// dropBackoff is the delay before repeating a request whose connection broke.
var dropBackoff = retry.Policy{Initial: 50 * time.Millisecond}

// sendWithRetry sends r, and repeats it whenever its connection breaks.
func (c *Client) sendWithRetry(ctx context.Context, r *request) (wire.Opaque, error) {
	for drops := 0; ; drops++ {
		session, err := c.awaitSession(ctx, 0)
		if err != nil {
			return wire.Opaque{}, err
		}

		if err := c.awaitStream(ctx, operations[r.op].follows); err != nil {
			return wire.Opaque{}, err
		}
		if session != r.session {
			r.session = session
			drops = 0
		}

		o, err := c.sendOnce(ctx, r, c.callInSession)
		if ctx.Err() == nil && c.waitsForPause(err) {
			drops--
			continue
		}
		if err == nil || ctx.Err() != nil || drops == maxDrops {
			return o, err
		}
		if !isLost(err) && !errors.Is(err, knownerrors.ErrNotHandled) {
			return o, err
		}

		if c.latest().ctx.Err() == nil { // otherwise detectExit needs them first
			c.pool.Forget(c.dialled)
		}
		if dropBackoff.Wait(ctx, drops) != nil {
			return o, err
		}
	}
}

// callInSession gives up on a request when the session's connection ends, since its own may hang for much longer.
func (c *Client) callInSession(ctx context.Context, address string, m wire.Msg) (wire.Opaque, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	if n := c.latest(); n.lockGrace > 0 {
		stop := context.AfterFunc(n.ctx, func() { cancel(net.ErrClosed) }) //nolint:contextcheck // either one ends the call
		defer stop()
	}
	return c.pool.CallOnce(ctx, address, m)
}

// awaitSession waits until the client is connected in a session later than the given one.
func (c *Client) awaitSession(ctx context.Context, after int) (session int, err error) {
	for {
		c.mu.Lock()
		session := c.link.sessions
		connected := c.link.current != nil
		err := c.err
		if err != nil || (connected && session > after) {
			c.mu.Unlock()
			return session, err
		}

		changed := c.link.changed.Next()
		c.mu.Unlock()

		select {
		case <-changed:
		case <-ctx.Done():
			return 0, fmt.Errorf("still reconnecting to the scheduler: %w", context.Cause(ctx))
		}
	}
}

// sendOnce sends r with the time that remains on ctx. The scheduler enforces the deadline
// of a waiting request, so the client waits slightly longer for one, unless ctx is cancelled.
func (c *Client) sendOnce(ctx context.Context, r *request, call sender) (wire.Opaque, error) {
	fields := append(slices.Clip(r.fields), "client", c.id)
	if r.id.lane != "" {
		fields = append(fields, "gdask_lane", r.id.lane, "gdask_number", r.id.number, "gdask_session", r.session)
	}

	callCtx := ctx
	if deadline, ok := ctx.Deadline(); ok && r.blocking {
		timeout := max(time.Until(deadline), time.Millisecond)
		fields = append(fields, "timeout", timeout.Seconds())

		var cancel context.CancelFunc
		callCtx, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(lateResponseTimeout))
		defer cancel()

		stop := context.AfterFunc(ctx, func() {
			if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
				cancel()
			}
		})
		defer stop()
	}

	m, err := wire.NewRequest(r.op, fields...)
	if err != nil {
		return wire.Opaque{}, err
	}
	return call(callCtx, c.dialled, m)
}

// confirm acknowledges the items of a get, and reports false if they went back to the
// queue first. It keeps trying for as long as the client is usable.
func (c *Client) confirm(ctx context.Context, id requestID) (kept bool, err error) {
	defer c.lanes.put(id)

	r := &request{op: "coordination_confirm", id: id}
	for {
		o, err := c.sendWithRetry(ctx, r)
		if isFinalResponse(err) { // a successor without receipts does not have the items either
			return true, nil
		}
		if err == nil || c.Err() != nil {
			return readBool(r.result(ctx, o, err))
		}

		c.settings.Logger.Warn("failed to confirm a get from a queue; still trying", "error", err)
		_ = wait.Sleep(ctx, noticeTimeout)
	}
}

// abandon tells the scheduler, in the background, that a request has no caller anymore.
func (c *Client) abandon(ctx context.Context, id requestID) {
	c.inBackground(ctx, func(ctx context.Context) {
		r := &request{op: "coordination_abandon", id: id}
		if _, err := c.sendWithRetry(ctx, r); err == nil {
			c.lanes.put(id)
		}
	})
}

// inBackground runs f with a context that outlives ctx, and ends when the client closes
// or stop is called. It does nothing if the client is closed.
func (c *Client) inBackground(ctx context.Context, f func(context.Context)) (stop func(), started bool) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	started = c.Go(func() {
		defer cancel()

		unregister := c.onClose(cancel)
		defer unregister()

		f(ctx)
	})
	return cancel, started
}
