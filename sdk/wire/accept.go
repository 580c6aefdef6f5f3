package wire

import (
	"context"
	"net"
	"time"

	"github.com/gdask/gdask/sdk/security"
)

// firstRequestTimeout is how long a peer has to start its first request after the handshake.
const firstRequestTimeout = 30 * time.Second

// AcceptConn is the server-side counterpart of NewConn. If the peer fails to
// authenticate, AcceptConn sends it the reason and returns an *UnauthenticatedError. Read
// requests with [Conn.WaitForRequest].
func AcceptConn(ctx context.Context, nc net.Conn, s Settings) (*Conn, error) {
	if _, byReference := nc.(ValueConn); byReference {
		return NewConn(ctx, nc, s)
	}

	c := NewPlainConn(nc, s)
	c.readers.admits = s.AdmitsReaders && s.Access != nil
	c.connections = s.Connections
	if c.connections == nil {
		c.connections = processConnections()
	}

	handshakes := &c.connections.handshakes
	entry := handshakes.enter(nc)
	err := c.establish(ctx, s.HandshakeTimeout, func(ctx context.Context) error {
		if err := c.accept(ctx, s.Access); err != nil || c.packageError == nil {
			return err
		}
		return c.refusePackage()
	})
	handshakes.leave(entry)
	if err != nil {
		return nil, err
	}

	c.awaitsFirst = true
	c.reader.onMessageStart = c.onRequestStart
	return c, nc.SetReadDeadline(time.Now().Add(firstRequestTimeout))
}

// accept performs the server side of the handshake and authenticates the peer.
func (c *Conn) accept(ctx context.Context, access *security.Access) error {
	if t, ok := c.nc.(interface{ HandshakeContext(context.Context) error }); ok { // TLS
		if err := t.HandshakeContext(ctx); err != nil {
			return err
		}
	}

	anonymous := security.IsAnonymous(c.nc)
	if anonymous && !c.readers.admits {
		return &UnauthenticatedError{Reason: errReader}
	}

	c.requiresProof = !access.AdmitsAll()

	var challenge []byte
	if anonymous || !access.Authenticated(c.nc) {
		challenge = access.Challenge()
	}

	if err := c.exchangeHandshakes(challenge); err != nil {
		return err
	}

	c.readers.readOnly = anonymous || c.readers.peerRequested
	if c.readers.readOnly && !c.readers.admits {
		return &UnauthenticatedError{Reason: errReader}
	}

	if challenge == nil {
		// The peer needs no token to be admitted. It is challenged anyway if it announced the
		// read-only token, or if it wants this server to prove the token in return.
		wantsServerProof := c.requiresProof && c.serverProof.peerRequested
		if !c.readers.readOnly && !wantsServerProof {
			return nil
		}

		challenge = access.Challenge()
		if err := c.SendValue(map[string]any{challengeField: challenge}); err != nil {
			return err
		}
	}

	return c.awaitProof(access, challenge)
}

// WaitForRequest calls receive, which should wait for the next request on an accepted
// connection. Until the request starts to arrive, the connection counts as idle and may
// be closed if there are too many idle connections; see [Connections].
func (c *Conn) WaitForRequest(receive func() (Incoming, error)) (Incoming, error) {
	if c.connections == nil {
		return receive()
	}

	c.waiting.Store(c.connections.idle.enter(c.nc))
	defer c.stopWaiting()
	return receive()
}

// onRequestStart is called when the first bytes of a message arrive. It lifts the idle
// limits, since reading a large value can take much longer than they allow.
func (c *Conn) onRequestStart() {
	c.stopWaiting()
	if c.awaitsFirst {
		c.awaitsFirst = false
		_ = c.nc.SetReadDeadline(time.Time{}) // the read reports a closed connection
	}
}

func (c *Conn) stopWaiting() {
	if entry := c.waiting.Swap(nil); entry != nil {
		c.connections.idle.leave(entry)
	}
}
