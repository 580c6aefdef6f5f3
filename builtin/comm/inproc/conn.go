package inproc

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// conn is one end of a connection. The ordering of bytes relative to values is undefined.
type conn struct {
	in, out       *stream
	local, remote net.Addr
	closeOnce     sync.Once
}

// newConnPair returns the two ends of a connection.
func newConnPair(near, far addr) (a, b *conn) {
	aToB, bToA := newStream(), newStream()
	a = &conn{in: bToA, out: aToB, local: near, remote: far}
	b = &conn{in: aToB, out: bToA, local: far, remote: near}
	return a, b
}

// SendValue passes v to the peer by reference; the sender must not modify it afterward.
// It blocks while the peer's queue is full, until the write deadline. It returns
// net.ErrClosed once either end is closed.
func (c *conn) SendValue(v any) error { return c.wrap("write", c.out.send(v)) }

// RecvValue waits for the peer's next value, until the read deadline. After the peer
// closes, it returns the remaining values and then io.EOF.
func (c *conn) RecvValue() (any, error) {
	v, err := c.in.recv()
	return v, c.wrap("read", err)
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p)
	return n, c.wrap("read", err)
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p)
	return n, c.wrap("write", err)
}

// CloseWrite shuts down the writing side. The connection can still be read.
func (c *conn) CloseWrite() error {
	c.out.closeWrite()
	return nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	err := c.wrap("close", net.ErrClosed)
	c.closeOnce.Do(func() {
		c.out.closeWrite()
		c.in.closeRead()
		err = nil
	})
	return err
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn. The deadline applies to values as well as bytes.
func (c *conn) SetDeadline(at time.Time) error {
	return errors.Join(c.SetReadDeadline(at), c.SetWriteDeadline(at))
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(at time.Time) error {
	c.in.setReadDeadline(at)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(at time.Time) error {
	c.out.setWriteDeadline(at)
	return nil
}

func (c *conn) wrap(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: Name, Source: c.local, Addr: c.remote, Err: err}
}
