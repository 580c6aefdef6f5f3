package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

// noticeTimeout is how long the client waits, after a request fails, to detect that the
// scheduler is gone.
const noticeTimeout = 2 * time.Second

// repeat sends a request, and retries it if the scheduler exits and a new one resumes the
// session. If once is set, it retries only if the old scheduler definitely did not handle
// the request.
func (c *Client) repeat(ctx context.Context, once bool, ask func() (wire.Opaque, error)) (wire.Opaque, error) {
	for {
		c.mu.Lock()
		session := c.link.sessions
		c.mu.Unlock()

		o, err := ask()
		if err == nil || ctx.Err() != nil {
			return o, err
		}

		notHandled := errors.Is(err, knownerrors.ErrNotHandled)
		if (!notHandled && !isLost(err)) || !c.awaitNextSession(ctx, session) {
			return o, err
		}
		if once && !notHandled && !isNotSent(err) && !c.endedOnPurpose(session) {
			return o, err
		}
	}
}

// isLost reports whether err means that the request's connection broke or could not be
// established.
func isLost(err error) bool {
	if _, answered := errors.AsType[*wire.RemoteError](err); answered {
		return false
	}
	if _, failed := errors.AsType[*net.OpError](err); failed {
		return true
	}

	return slices.ContainsFunc([]error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE}, func(lost error) bool {
		return errors.Is(err, lost)
	})
}

// isNotSent reports whether err means that the request was never sent because dialing failed.
func isNotSent(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}

// endedOnPurpose reports whether the scheduler closed the session with a restart notice,
// which guarantees that it handled only the requests that it responded to.
func (c *Client) endedOnPurpose(session int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.restarted == session
}

// awaitNextSession waits for the client to reconnect after the given session and reports
// whether it did. It returns false if that session is still alive, or if no new one
// starts before ctx is done.
func (c *Client) awaitNextSession(ctx context.Context, session int) bool {
	noticed := time.NewTimer(noticeTimeout)
	defer noticed.Stop()

	for {
		c.mu.Lock()
		changed := c.link.changed.Next()
		link := &c.link
		failed := c.err != nil
		ended := link.current == nil || link.sessions != session
		next := link.current != nil && link.sessions != session
		c.mu.Unlock()

		if failed || next {
			return next && !failed
		}

		over := noticed.C
		if ended {
			over = nil
		}

		select {
		case <-changed:
		case <-over:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
