package requests

import (
	"context"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// maxRelays limits the relayed connections, each of which takes two sockets and 64 KiB of buffers.
const maxRelays = 2048

var relayHandlers = request.Handlers{
	wire.LinkHealedOp: func(c *request.Call) (any, error) {
		return nil, c.Apply(state.LinkReport{From: c.Text("from"), To: c.Text("worker"), Healed: true})
	},
}

// serveRelay handles [wire.RelayOp], which takes over the connection.
func (s *Server) serveRelay(conn *request.Conn, m wire.Msg) {
	c := &request.Call{Scheduler: s.scheduler, Ctx: s.scheduler.Lifetime, Msg: m, Conn: conn}
	if err := s.relay(c); err != nil {
		s.scheduler.Log.Debug("request failed", "op", m.Op(), "error", err)
		_ = conn.SendValue(message.Failure(err)) // the caller may have found a direct route and left
	}
}

func (s *Server) relay(c *request.Call) error {
	for _, op := range []string{wire.RelayOp, "proxy"} { // a relay can do everything that proxy can
		if err := hook.Blocked(op, "Scheduler", c.Options.BlockedHandlers); err != nil {
			return err
		}
	}
	if err := c.Parse(c.Msg); err != nil {
		return err
	}

	open := s.relays.Add(1)
	defer s.relays.Add(-1)
	if open > maxRelays {
		return message.PythonError("OSError", "the scheduler already relays %d connections, which is its limit", maxRelays)
	}

	address := c.Text("worker")
	registered, err := request.Query(c, func(l *loop.Loop) context.Context {
		if w := l.Session().Worker(address); w != nil {
			return loop.WorkerContext(w)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if registered == nil {
		return message.PythonError("OSError", "no worker %q", address)
	}

	ctx, cancel := request.MergeCancel(c.Ctx, registered)
	defer cancel()

	worker, err := connectOnBehalf(ctx, c, address)
	if err != nil {
		return message.PythonError("OSError", "the scheduler cannot reach worker %s: %v", address, err)
	}

	if from := c.Text("from"); from != "" {
		c.Loop.Post(func() { c.Loop.Apply(state.LinkReport{From: from, To: address}) })
	}

	c.Conn.Relay(ctx, worker)
	return nil
}

func connectOnBehalf(ctx context.Context, c *request.Call, address string) (*wire.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Options.ConnectTimeout)
	defer cancel()

	nc, err := c.Options.Transports.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return c.Conn.ConnectOnBehalf(ctx, nc, c.Options.Wire)
}
