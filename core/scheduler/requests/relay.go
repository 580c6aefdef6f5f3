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

// relayEquivalents are the operations that a relay could stand in for. Blocking any of them blocks it too.
var relayEquivalents = []string{wire.RelayOp, "proxy", "broadcast", "gather", "scatter"}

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
	for _, op := range relayEquivalents {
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
	registered, err := findRelayTarget(c, address)
	if err != nil {
		return err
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

// findRelayTarget returns a context that ends when the worker at address is removed.
func findRelayTarget(c *request.Call, address string) (registered context.Context, err error) {
	loopErr := c.Read(func(l *loop.Loop) {
		w := l.Session().Worker(address)
		switch {
		case w == nil:
			err = message.PythonError("OSError", "no worker %q", address)
		case w.PythonBanned && !w.EnforcesPythonBan: // the scheduler cannot check relayed requests
			err = message.PythonError("OSError", "no relay to worker %s, which may not enforce programs.senders: nobody", address)
		default:
			registered = loop.WorkerContext(w)
		}
	})
	if loopErr != nil {
		return nil, loopErr
	}
	return registered, err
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
