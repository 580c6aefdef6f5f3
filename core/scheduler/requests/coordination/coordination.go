// Package coordination handles requests for Dask's Queue, Variable, Event, Semaphore,
// Lock and MultiLock.
package coordination

import (
	"errors"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

var errCallerDisconnected = errors.New("caller disconnected")

// Handlers returns the package's request handlers.
func Handlers() []request.Handlers {
	return []request.Handlers{lockHandlers, queueHandlers, variableHandlers, repeatHandlers}
}

// submit submits a request and waits until it completes or times out, the caller
// disconnects, or the scheduler closes.
func submit(c *request.Call, r session.CoordinationRequest) (reply coord.Reply, err error) {
	defer func() { c.AwaitSync = reply.Unsynced }()

	c.Conn.MayOwn = true
	ch := make(chan coord.Reply, 1)
	caller := coord.Caller{Owner: c.Conn.Owner, NoWait: r.Timeout == 0, Request: requestID(c)}
	caller.Owner.Client = c.Text("client")
	r.Worker = c.Text("gdask_worker_id")
	r.Opened = c.Conn.Opened

	connection := int(c.Float("gdask_session", 0))
	unknown := false
	err = c.Change(func(l *loop.Loop) {
		if client := l.Session().Client(caller.Owner.Client); client != nil {
			unknown = !client.AdmitRequest(connection)
		} else if caller.Owner.Client != "" {
			caller.Owner.Client = ""
			unknown = !c.FromDask()
		}
		if !unknown {
			caller.Ticket = l.Session().SubmitRequest(caller, r, func(reply coord.Reply) { ch <- reply })
		}
	})

	if unknown { // anything it acquired would be released immediately
		err = notHandledError{message.PythonError("RuntimeError",
			"client %s is not known to the scheduler; it may be reconnecting, so retry the request", c.Text("client"))}
	}

	if err != nil {
		return coord.Reply{}, err
	}

	select {
	case response := <-ch:
		return response, replyError(response)
	default:
	}

	return waitForReply(c, caller.Ticket, ch, r.Timeout)
}

func waitForReply(c *request.Call, t coord.Ticket, ch chan coord.Reply, timeout time.Duration) (coord.Reply, error) {
	ctx, cancel := c.Conn.CancelOnDisconnect(c.Ctx)
	defer cancel()

	var expired <-chan time.Time
	if timeout >= 0 {
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		expired = timer.C
	}

	select {
	case reply := <-ch:
		c.CallerGone = ctx.Err() != nil
		return reply, replyError(reply)
	case <-expired:
		if err := c.Change(func(l *loop.Loop) { l.Session().ExpireRequest(t) }); err != nil {
			return coord.Reply{}, err
		}
		reply := <-ch // ExpireRequest guarantees a response
		return reply, replyError(reply)
	case <-ctx.Done():
		return abandon(c, t, ch)
	}
}

// abandon cancels a request whose caller has disconnected. If the request was granted in
// the meantime, the function calling abandon must undo it.
func abandon(c *request.Call, t coord.Ticket, ch chan coord.Reply) (coord.Reply, error) {
	err := c.Change(func(l *loop.Loop) { l.Session().AbandonRequest(t) })
	if err == nil {
		c.CallerGone = true
		err = errCallerDisconnected
	}

	select {
	case reply := <-ch: // even if the scheduler closed right afterward
		return reply, replyError(reply)
	default:
		return coord.Reply{}, err
	}
}

func replyError(reply coord.Reply) error {
	if reply.Err == nil {
		return nil
	}

	err := message.PythonError(reply.Err.Class, "%s", reply.Err.Text)
	if errors.Is(reply.Err, coord.ErrOwnerLost) {
		return notHandledError{err}
	}
	return err
}

// timeoutField reads the timeout field, given in seconds or as a string such as "2 s". A
// negative result means no limit.
func timeoutField(c *request.Call, fallback time.Duration) time.Duration {
	d := c.Duration("timeout", fallback)
	if c.Has("timeout") && c.Float("timeout", 0) < 0 {
		return 0
	}
	return d
}

// noTimeout lets a request wait indefinitely.
const noTimeout = time.Duration(-1)

// submitNamed submits a request for the primitive given by the name field and waits for
// the response.
func submitNamed(
	c *request.Call, timeout time.Duration, event func(caller coord.Caller, name wire.Key) coord.Event,
) (coord.Reply, error) {
	name, err := c.Name()
	if err != nil {
		return coord.Reply{}, err
	}

	return submit(c, session.CoordinationRequest{
		Timeout: timeout,
		Make:    func(caller coord.Caller) coord.Event { return event(caller, name) },
	})
}

// coordinate is like submitNamed, for requests that return only an error.
func coordinate(c *request.Call, event func(caller coord.Caller, name wire.Key) coord.Event) (any, error) {
	_, err := submitNamed(c, noTimeout, event)
	return nil, err
}
