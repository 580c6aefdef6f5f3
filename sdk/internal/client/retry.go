package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

// noticeTimeout is how long the client waits, after a request fails, to detect that the
// scheduler is gone.
const noticeTimeout = 2 * time.Second

// deliver calls send after the messages that r follows, and again after a broken connection if r allows that.
func (c *Client) deliver(ctx context.Context, r rule, send func() (wire.Opaque, error)) (wire.Opaque, error) {
	for drops := 0; ; {
		if err := c.awaitStream(ctx, r.follows); err != nil {
			return wire.Opaque{}, err
		}

		c.mu.Lock()
		session := c.link.sessions
		c.mu.Unlock()

		o, err := send()
		if err == nil || ctx.Err() != nil {
			return o, err
		}

		if c.waitsForPause(err) {
			continue
		}

		notHandled := errors.Is(err, knownerrors.ErrNotHandled)
		if !notHandled && !isLost(err) {
			return o, err
		}

		if c.awaitNextSession(ctx, session) {
			mayBeHandled := !notHandled && !isNotSent(err) && !c.closedForRestart(session)
			if mayBeHandled && r.repeat == repeatNever {
				return o, err
			}
			continue
		}

		// A fault can break a request's connection, yet spare the session's.
		isDropped := isLost(err) && ctx.Err() == nil && c.Err() == nil
		if !isDropped || r.repeat != repeatAlways || drops == maxDrops {
			return o, err
		}
		drops++
		c.pool.Forget(c.dialled)
	}
}

// isStalled reports whether a connection was neither established nor refused in time, as happens while the
// scheduler is paused.
func isStalled(err error) bool {
	_, dialing := errors.AsType[*comm.DialError](err)
	_, greeting := errors.AsType[*wire.HandshakeError](err)
	return (dialing || greeting) && errors.Is(err, context.DeadlineExceeded) && !isRefusal(err)
}

// waitsForPause reports whether to repeat a request that could not be sent. The session decides when to give up.
func (c *Client) waitsForPause(err error) bool {
	if !isStalled(err) || c.Err() != nil || !c.latest().revokes {
		return false
	}

	c.settings.Logger.Warn("scheduler is not accepting connections; still trying", "address", c.Address(), "error", err)
	return true
}

// isLost reports whether err means that the request's connection broke or could not be
// established.
func isLost(err error) bool {
	if _, isRemote := errors.AsType[*wire.RemoteError](err); isRemote {
		return false
	}
	if _, isNetwork := errors.AsType[*net.OpError](err); isNetwork {
		return true
	}

	lost := []error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE}
	return slices.ContainsFunc(lost, func(target error) bool { return errors.Is(err, target) })
}

// isNotSent reports whether err means that the request was never sent because dialing failed.
func isNotSent(err error) bool {
	opErr, ok := errors.AsType[*net.OpError](err)
	return ok && opErr.Op == "dial"
}

// closedForRestart reports whether the scheduler closed the session with a restart notice,
// which guarantees that it handled only the requests that it responded to.
func (c *Client) closedForRestart(session int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.restarted == session
}

// awaitNextSession waits for the client to reconnect after the given session and reports
// whether it did. It returns false if that session is still alive, or if no new one
// starts before ctx is done.
func (c *Client) awaitNextSession(ctx context.Context, session int) bool {
	timer := time.NewTimer(noticeTimeout)
	defer timer.Stop()

	for {
		c.mu.Lock()
		changed := c.link.changed.Next()
		link := &c.link
		failed := c.err != nil
		disconnected := link.current == nil || link.sessions != session
		reconnected := link.current != nil && link.sessions != session
		c.mu.Unlock()

		if failed {
			return false
		}
		if reconnected {
			return true
		}

		// The timeout applies only to detecting the disconnect, not to reconnecting.
		timeout := timer.C
		if disconnected {
			timeout = nil
		}

		select {
		case <-changed:
		case <-timeout:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
