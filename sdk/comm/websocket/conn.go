package websocket

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/security"
)

const (
	// pingInterval is the interval between server pings. Proxies close connections that
	// are idle for a minute.
	pingInterval = 30 * time.Second

	// closeTimeout limits how long sending the close frame may block on a peer that is
	// not reading.
	closeTimeout = time.Second
)

// conn carries a byte stream in WebSocket binary messages.
type conn struct {
	net.Conn // underlying TCP or TLS connection
	remote   net.Addr

	readMu sync.Mutex // held during a read
	in     frameReader
	out    frameWriter

	mu       sync.Mutex // guards the fields below
	closed   bool
	replying bool     // whether a control frame is being sent
	unsent   *control // next control frame to send, if any
	pings    *time.Timer
	controls sync.WaitGroup // goroutine that sends control frames
}

// newConn wraps a connection that has completed the handshake. buffered, if not nil,
// holds bytes read past the handshake.
func newConn(nc net.Conn, buffered *bufio.Reader, side ws.State) *conn {
	c := &conn{Conn: nc, remote: nc.RemoteAddr()}
	c.in = frameReader{src: nc, state: side, onControl: c.handleControl, buf: make([]byte, readBuffer)}
	if buffered != nil && buffered.Buffered() > 0 {
		early, _ := buffered.Peek(buffered.Buffered()) // cannot fail, since it does no I/O
		c.in.src = &earlyReader{early: *bytes.NewReader(bytes.Clone(early)), next: nc}
	}

	c.out = frameWriter{dst: nc, masks: side.ClientSide()}
	return c
}

// earlyReader returns the bytes buffered during the handshake and then reads from the
// connection.
type earlyReader struct {
	early bytes.Reader
	next  io.Reader
}

func (r *earlyReader) Read(p []byte) (int, error) {
	if r.early.Len() > 0 {
		return r.early.Read(p)
	}
	return r.next.Read(p)
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn }

// RemoteAddr implements net.Conn. The result is not a *net.TCPAddr if a proxy forwarded
// the request.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// PeerAuthenticated implements security.AuthenticatedConn. It defers to the underlying
// connection, and returns false if the peer is behind a proxy.
func (c *conn) PeerAuthenticated() bool {
	_, byProxy := c.remote.(forwarded)
	return !byProxy && security.IsAuthenticated(c.Conn)
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()

	for c.in.left == 0 {
		if err := c.in.nextFrame(); err != nil {
			return 0, err
		}
	}
	return c.in.readPayload(p)
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (n int, err error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()

	for n < len(p) && err == nil {
		if c.out.left == 0 {
			c.out.begin(ws.OpBinary, len(p)-n)
		}

		var sent int
		sent, err = c.out.writePayload(p[n:])
		n += sent
	}
	return n, err
}

// sendPings sends pings until the connection is closed.
func (c *conn) sendPings() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return
	}

	c.pings = time.AfterFunc(pingInterval, func() {
		c.sendControl(ws.OpPing, nil)
		c.sendPings()
	})
}

// handleControl handles a control frame from the peer.
func (c *conn) handleControl(op ws.OpCode, payload []byte) {
	if op == ws.OpPing {
		c.sendControl(ws.OpPong, bytes.Clone(payload))
	}
}

// control is a ping or pong frame.
type control struct {
	op      ws.OpCode
	payload []byte
}

// sendControl queues a control frame without blocking, since the peer may not be reading.
// While another frame is being sent, only the latest pong is kept, as one pong may
// acknowledge several pings.
func (c *conn) sendControl(op ws.OpCode, payload []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed || (c.unsent != nil && op == ws.OpPing) {
		return
	}

	c.unsent = &control{op: op, payload: payload}
	if !c.replying {
		c.replying = true
		c.controls.Go(c.writeControls)
	}
}

func (c *conn) writeControls() {
	for {
		c.mu.Lock()
		next := c.unsent
		c.unsent = nil
		c.replying = next != nil && !c.closed
		stop := !c.replying
		c.mu.Unlock()

		if stop {
			return
		}
		c.writeControl(next)
	}
}

func (c *conn) writeControl(f *control) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()

	if c.out.left == 0 { // otherwise a write failed mid-frame
		c.out.add(f.op, f.payload)
		_ = c.out.flush() // the next write reports the error
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	if c.pings != nil {
		c.pings.Stop()
	}
	c.mu.Unlock()

	// If a write holds the lock, skip the close frame. Closing the connection interrupts that write.
	if first && c.out.mu.TryLock() {
		if c.out.left == 0 {
			_ = c.Conn.SetWriteDeadline(time.Now().Add(closeTimeout))
			c.out.add(ws.OpClose, ws.NewCloseFrameBody(ws.StatusNormalClosure, ""))
			_ = c.out.flush() // the peer may have closed first
		}
		c.out.mu.Unlock()
	}

	err := c.Conn.Close()
	if first && errors.Is(err, net.ErrClosed) { // closed by a concurrent Close
		err = nil
	}

	c.controls.Wait()
	return err
}
