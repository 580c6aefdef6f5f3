package usercode

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// pythonEventsTimeout is how long a function waits for Python scheduler plugins that handle no earlier
// event. It then runs anyway, since a hook may be waiting for it.
const pythonEventsTimeout = 30 * time.Second

// runPythonFunction implements Dask's Client.run_on_scheduler.
func (u *Code) runPythonFunction(c *request.Call) (any, error) {
	process, err := c.Python("use Client.run on the workers")
	if err != nil {
		return nil, err
	}

	defer c.CancelOnDisconnect()()
	u.awaitEvents(c.Ctx)
	return process.Call(c.Ctx, c.Msg)
}

// awaitEvents waits until Python plugins have seen all events so far, which Dask
// guarantees when a function runs.
func (u *Code) awaitEvents(ctx context.Context) {
	if !u.plugins.wanted() {
		return
	}

	err := whileAdvancing(ctx, &u.plugins.delivered, func(ctx context.Context) error {
		return u.Loop.WaitForPlugin(ctx, pythonPluginsName)
	})
	if err != nil && ctx.Err() == nil {
		u.Log.Warn("running function before Python plugins have caught up", "error", err)
	}
}

// whileAdvancing calls f with a context that is done once progress has stayed the same for pythonEventsTimeout.
func whileAdvancing(ctx context.Context, progress *atomic.Int64, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)

	watching.Go(func() {
		for last := progress.Load(); wait.Sleep(ctx, pythonEventsTimeout) == nil; last = progress.Load() {
			if progress.Load() == last {
				cancel(fmt.Errorf("no hook has returned for %v", pythonEventsTimeout))
			}
		}
	})
	return f(ctx)
}

// setNames returns the handler that the Python process calls with a full list of
// plugin-defined operations whenever that list changes.
func (u *Code) setNames(list *atomic.Pointer[[]string]) request.Handler {
	return func(c *request.Call) (any, error) {
		names, err := c.Texts("names")
		if err != nil {
			return nil, err
		}

		before := list.Swap(&names)
		for _, op := range names {
			if u.IsBuiltIn(op) && (before == nil || !slices.Contains(*before, op)) {
				u.Log.Warn("ignoring a Python handler: built-in operations cannot be replaced; use another name",
					"op", op)
			}
		}
		return nil, nil
	}
}

// HandlesOnStream reports whether a Python plugin added a stream handler for op.
func (u *Code) HandlesOnStream(op string) bool {
	names := u.onStreams.Load()
	return names != nil && slices.Contains(*names, op)
}

// HandleOnStream passes a stream message to its Python handler and waits for it, as Dask
// does, so that a sender's messages stay in order. The role is "client" or "worker".
func (u *Code) HandleOnStream(role, sender string, m *wire.UnknownMsg) {
	ctx, cancel := context.WithTimeout(u.Lifetime, pythonCallTimeout)
	defer cancel()

	_, err := request.CallPython(ctx, u.process, "stream_message", "message", m.Map, role, sender)
	if err != nil && u.Lifetime.Err() == nil {
		u.Log.Warn("Python stream handler failed", "op", m.Name, role, sender, "error", err)
	}
}

// HandlerOf returns the handler for an operation added by a Python plugin, or nil if
// there is none.
func (u *Code) HandlerOf(op string) request.Handler {
	if names := u.handlers.Load(); names == nil || !slices.Contains(*names, op) {
		return nil
	}
	return u.forwardToPlugin
}

// forwardToPlugin forwards a request to the Python plugin that added the operation.
func (u *Code) forwardToPlugin(c *request.Call) (any, error) {
	defer c.CancelOnDisconnect()()
	return u.process.Call(c.Ctx, c.Msg)
}

// handlePythonRequest handles a request from Python code to the scheduler. The code may use any client
// operation, plus those in Code.PythonHandlers.
func (u *Code) handlePythonRequest(_ context.Context, call wire.Opaque) any {
	op, _ := call.Field("op")
	near, far := net.Pipe() // some handlers need a connection
	conn := u.NewConn(wire.NewPlainConn(near, u.Options.Wire))
	conn.FromPython = true
	defer func() {
		_ = far.Close()
		u.Finish(conn)
	}()
	return u.respond(conn, &wire.UnknownMsg{Name: op.Text(), Map: call})
}

// ServeFeed repeatedly sends a function's result to a client until the client
// disconnects. Dask's progress bars use it.
func (u *Code) ServeFeed(conn *request.Conn, m wire.Msg) {
	fail := func(err error) {
		u.Log.Warn("Python code for a progress bar or other feed failed", "error", err)
		_ = conn.SendValue(message.Failure(err)) // the client may have disconnected
	}
	if err := hook.Blocked(m.Op(), "Scheduler", u.Options.BlockedHandlers); err != nil {
		fail(err)
		return
	}

	process, err := u.Python("wait for futures with as_completed")
	if err != nil {
		fail(err)
		return
	}

	fields, err := message.ParseFields(m)
	if err != nil {
		fail(err)
		return
	}

	ctx, stop := conn.CancelOnDisconnect(u.Lifetime)
	defer stop()

	if err := u.feed(ctx, process, conn, fields); err != nil && ctx.Err() == nil {
		fail(err)
	}
}

func (u *Code) feed(ctx context.Context, process request.PythonProcess, conn *request.Conn, fields *message.Fields) error {
	interval := fields.Duration("interval", time.Second)
	id, err := request.CallPython(ctx, process, "feed_start",
		"setup", fields.Opaque("setup"), "function", fields.Opaque("function"), "teardown", fields.Opaque("teardown"))
	if err != nil {
		return err
	}
	defer u.stopFeed(process, id) //nolint:contextcheck // ctx is cancelled once the client disconnects

	for {
		value, err := request.CallPython(ctx, process, "feed_next", "feed", id)
		if err != nil {
			return err
		}
		if conn.SendValue(value) != nil { // the client disconnected
			return nil
		}

		if wait.Sleep(ctx, interval) != nil {
			return nil
		}
	}
}

// stopFeed calls the feed's teardown function. The caller is gone, so errors are only logged.
func (u *Code) stopFeed(process request.PythonProcess, id wire.Opaque) {
	ctx, cancel := u.WithRequestTimeout(u.Lifetime)
	defer cancel()
	if _, err := request.CallPython(ctx, process, "feed_stop", "feed", id); err != nil && u.Lifetime.Err() == nil {
		u.Log.Warn("failed to tear down feed", "error", err)
	}
}
