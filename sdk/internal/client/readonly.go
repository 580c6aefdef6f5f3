package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// DialReadOnly is like [Dial], for a client with the read-only token. Such a client has no
// session on the scheduler: it can send requests, and everything that needs the stream
// fails with a *security.ReadOnlyError. It never uses Settings.InProcessAddress, because
// in-process connections cannot be restricted.
func DialReadOnly(ctx context.Context, address string, s Settings) (*Client, error) {
	c := &Client{
		address:  address,
		dialled:  address,
		id:       newID(s.Name),
		settings: s.withDefaults(),
		keys:     newKeyStates(),
		cluster:  clusterInfo{file: s.SchedulerFile},
		refused:  refusedCalls{report: s.CallsRefused},
		err:      &security.ReadOnlyError{Operation: "submitting tasks or sending messages to the scheduler"},
	}

	nc, err := s.Transports.Dial(ctx, address)
	var conn *wire.Conn
	if err == nil {
		conn, err = wire.NewConn(ctx, nc, c.settings.Wire)
	}
	if err != nil {
		// Unwrap a handshake error, whose message would repeat the address.
		if h, ok := errors.AsType[*wire.HandshakeError](err); ok {
			err = h.Err
		}
		return nil, fmt.Errorf("cannot connect to the scheduler at %s: %w", address, err)
	}

	c.link.capabilities = readCapabilities(conn, &wire.StreamStart{})
	_ = conn.Close() // it only verified the token; requests use the pool

	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	c.pool = wire.NewPool(s.Transports.Dial, c.settings.Wire, s.ConnectionLimit)
	c.setUpRoutes(conn)
	c.programs = c.newProgramSender()
	return c, nil
}
