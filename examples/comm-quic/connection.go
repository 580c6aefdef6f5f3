package main

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

// lingerTimeout is how long a closed connection waits for the peer to receive all data
// and close its side.
const lingerTimeout = 30 * time.Second

// connection implements net.Conn using a single stream of a QUIC connection.
type connection struct {
	stream *quic.Stream
	quic   *quic.Conn
	closed atomic.Bool

	// unverified is set if the peer is a server whose certificate was not checked.
	unverified bool

	readMu  sync.Mutex
	writeMu sync.Mutex
}

// Read implements net.Conn.
func (c *connection) Read(p []byte) (int, error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()

	if c.closed.Load() {
		return 0, net.ErrClosed
	}

	n, err := c.stream.Read(p)
	if err != nil && c.closed.Load() {
		err = net.ErrClosed
	}
	return n, err
}

// Write implements net.Conn.
func (c *connection) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()

	if c.closed.Load() {
		return 0, net.ErrClosed
	}

	n, err := c.stream.Write(p)
	if err != nil && c.closed.Load() {
		err = net.ErrClosed
	}
	return n, err
}

// CloseWrite shuts down the writing side of the connection.
func (c *connection) CloseWrite() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.stream.Close()
}

// Close implements net.Conn. Data that was already written is still delivered.
func (c *connection) Close() error {
	if c.closed.Swap(true) {
		return net.ErrClosed
	}

	_ = c.stream.SetDeadline(time.Unix(1, 0)) // unblock pending Read and Write calls
	err := c.CloseWrite()
	go c.linger()
	return err
}

// linger closes the QUIC connection once both sides have received all data. Each side
// acknowledges this by opening a unidirectional stream. Closing earlier would drop data
// in flight.
func (c *connection) linger() {
	c.readMu.Lock()
	defer c.readMu.Unlock()

	ctx, cancel := context.WithTimeout(c.quic.Context(), lingerTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = c.stream.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	_ = c.stream.SetReadDeadline(time.Time{})
	if _, err := io.Copy(io.Discard, c.stream); err == nil {
		if received, err := c.quic.OpenUniStream(); err == nil {
			_ = received.Close()
		}
		_, _ = c.quic.AcceptUniStream(ctx)
	}
	_ = c.quic.CloseWithError(0, "")
}

// PeerAuthenticated reports whether the peer presented a cluster certificate. Peers
// without one must authenticate with the cluster's token.
func (c *connection) PeerAuthenticated() bool {
	return !c.unverified && len(c.quic.ConnectionState().TLS.PeerCertificates) > 0
}

// LocalAddr implements net.Conn.
func (c *connection) LocalAddr() net.Addr { return c.quic.LocalAddr() }

// RemoteAddr implements net.Conn.
func (c *connection) RemoteAddr() net.Addr { return c.quic.RemoteAddr() }

// SetDeadline implements net.Conn.
func (c *connection) SetDeadline(t time.Time) error { return c.stream.SetDeadline(t) }

// SetReadDeadline implements net.Conn.
func (c *connection) SetReadDeadline(t time.Time) error { return c.stream.SetReadDeadline(t) }

// SetWriteDeadline implements net.Conn.
func (c *connection) SetWriteDeadline(t time.Time) error { return c.stream.SetWriteDeadline(t) }
