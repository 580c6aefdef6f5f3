package memorynet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// bufferSize is the amount of unread data at which Write blocks.
const bufferSize = 256 << 10

// conn is one end of a connection. Unlike [net.Pipe], it has a buffer, so both ends can
// write before either reads.
type conn struct {
	*link
	peer    *conn
	address net.Addr

	unread        bytes.Buffer
	closed        bool
	readDeadline  time.Time
	writeDeadline time.Time
}

// link guards the state of both ends.
type link struct {
	mu      sync.Mutex
	changed wait.Notifier
}

func newPair(clientAddress, serverAddress net.Addr) (client, server *conn) {
	shared := new(link)
	client = &conn{link: shared, address: clientAddress}
	server = &conn{link: shared, address: serverAddress, peer: client}
	client.peer = server
	return client, server
}

func (c *conn) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case hasPassed(c.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case c.unread.Len() > 0:
			c.changed.Notify()
			return c.unread.Read(b)
		case c.peer.closed:
			return 0, io.EOF
		}
		c.awaitChange(c.readDeadline)
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	written := 0
	for {
		switch {
		case c.closed:
			return written, net.ErrClosed
		case hasPassed(c.writeDeadline):
			return written, os.ErrDeadlineExceeded
		case c.peer.closed:
			return written, syscall.EPIPE
		}

		n := min(len(b)-written, bufferSize-c.peer.unread.Len())
		if n > 0 {
			c.peer.unread.Write(b[written : written+n])
			written += n
			c.changed.Notify()
		}
		if written == len(b) {
			return written, nil
		}
		c.awaitChange(c.writeDeadline)
	}
}

func (c *conn) Close() error { return c.update(func() { c.closed = true }) }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.update(func() { c.readDeadline = t }) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.update(func() { c.writeDeadline = t }) }

func (c *conn) LocalAddr() net.Addr  { return c.address }
func (c *conn) RemoteAddr() net.Addr { return c.peer.address }

// PeerAuthenticated implements security.AuthenticatedConn. The peer is this process.
func (*conn) PeerAuthenticated() bool { return true }

// update applies a change to an open connection and wakes blocked calls.
func (c *conn) update(change func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return net.ErrClosed
	}
	change()
	c.changed.Notify()
	return nil
}

// awaitChange releases mu until either end changes or the deadline, if any, passes.
func (l *link) awaitChange(deadline time.Time) {
	changed := l.changed.Next()
	l.mu.Unlock()
	defer l.mu.Lock()

	var expired <-chan time.Time
	if !deadline.IsZero() {
		expired = time.After(time.Until(deadline))
	}
	select {
	case <-changed:
	case <-expired:
	}
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }
