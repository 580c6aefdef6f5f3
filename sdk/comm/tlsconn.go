package comm

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tlsHandshakeTimeout is the handshake timeout for accepted connections.
	tlsHandshakeTimeout = 10 * time.Second

	// refusalTimeout is how long a rejected peer has to read the reason.
	refusalTimeout = time.Second

	// tlsCloseTimeout is how long Close may block on a peer that is not reading.
	tlsCloseTimeout = 200 * time.Millisecond

	// tlsWriteStep is the number of bytes encrypted before they are sent and the write
	// deadline is rechecked.
	tlsWriteStep = 256 << 10
)

// tlsConn is a TLS connection that behaves like a plain one. It remains usable after a
// write times out, and tolerates peers that close without a close_notify alert, as Python
// peers do.
type tlsConn struct {
	*tls.Conn
	underlying *recordConn
	handshake  chan struct{} // closed once the handshake has finished

	writing       sync.Mutex
	writeDeadline atomic.Int64 // Unix nanoseconds; 0 means no deadline
}

// newTLSConn wraps nc without performing the handshake. side is tls.Client or tls.Server.
func newTLSConn(nc net.Conn, config *tls.Config, side func(net.Conn, *tls.Config) *tls.Conn) *tlsConn {
	below := &recordConn{Conn: nc}
	return &tlsConn{Conn: side(below, config), underlying: below, handshake: make(chan struct{})}
}

// acceptHandshake performs the handshake on an accepted connection. Reads and writes
// block until it finishes. If a deadline expires during the handshake, the connection
// fails.
func (c *tlsConn) acceptHandshake() {
	defer close(c.handshake)

	ctx, cancel := context.WithTimeout(context.Background(), tlsHandshakeTimeout)
	defer cancel()

	err := c.Conn.HandshakeContext(ctx)
	if err == nil || isTimeout(err) { // a silent peer needs no explanation
		return
	}

	// crypto/tls sends nothing to a peer that does not speak TLS, so explain the failure here.
	if headerErr, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		response := "\x15\x03\x03\x00\x02\x02\x0a" // fatal unexpected_message alert, which gdask peers recognize
		if string(headerErr.RecordHeader[:]) == "GET /" {
			response = "HTTP/1.1 400 Bad Request\r\n" +
				"Connection: close\r\n" +
				"Content-Type: text/plain\r\n" +
				"\r\n" +
				"This server requires TLS: use https:// or wss:// in the URL.\n"
		}
		_, _ = io.WriteString(c.underlying.Conn, response)
	}

	// Drain the connection, since closing it with unread data would reset it and discard
	// our reply.
	half, ok := c.underlying.Conn.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	if err := half.CloseWrite(); err != nil {
		return
	}
	_ = c.underlying.Conn.SetReadDeadline(time.Now().Add(refusalTimeout))
	_, _ = io.Copy(io.Discard, c.underlying.Conn)
}

// HandshakeContext waits for the handshake to finish and returns its error.
func (c *tlsConn) HandshakeContext(ctx context.Context) error {
	select {
	case <-c.handshake:
	case <-ctx.Done():
		return ctx.Err()
	}

	if err := c.Conn.HandshakeContext(ctx); err != nil {
		return explainTLS(c.underlying, err)
	}
	return nil
}

// PeerAuthenticated reports whether the peer presented a cluster certificate, which the
// handshake has verified.
func (c *tlsConn) PeerAuthenticated() bool {
	s := c.ConnectionState()
	return s.HandshakeComplete && len(s.PeerCertificates) > 0
}

// Read implements net.Conn.
func (c *tlsConn) Read(p []byte) (int, error) {
	<-c.handshake

	n, err := c.Conn.Read(p)
	switch {
	case err == nil || errors.Is(err, io.EOF):
	case errors.Is(err, io.ErrUnexpectedEOF): // no close_notify; safe because messages are length-prefixed
		err = io.EOF
	default:
		err = explainTLS(c.underlying, err)
	}
	return n, err
}

// Write implements net.Conn.
func (c *tlsConn) Write(p []byte) (n int, err error) {
	<-c.handshake

	c.writing.Lock()
	defer c.writing.Unlock()

	for {
		if deadline := c.writeDeadline.Load(); deadline != 0 && time.Now().UnixNano() >= deadline {
			return n, os.ErrDeadlineExceeded
		}
		if err := c.underlying.flush(); err != nil {
			return n, err
		}
		if n == len(p) {
			return n, nil
		}

		chunk := p[n:min(len(p), n+tlsWriteStep)]
		c.underlying.collect(len(chunk) > maxTLSRecord)
		written, err := c.Conn.Write(chunk)
		c.underlying.collect(false)
		n += written

		if err != nil {
			return n, explainTLS(c.underlying, err)
		}
	}
}

// CloseWrite shuts down the writing side of the connection. The peer can still send.
func (c *tlsConn) CloseWrite() error {
	<-c.handshake
	return c.Conn.CloseWrite()
}

// SetDeadline implements net.Conn.
func (c *tlsConn) SetDeadline(t time.Time) error {
	c.storeDeadline(t)
	return c.Conn.SetDeadline(t)
}

// SetWriteDeadline implements net.Conn.
func (c *tlsConn) SetWriteDeadline(t time.Time) error {
	c.storeDeadline(t)
	return c.Conn.SetWriteDeadline(t)
}

func (c *tlsConn) storeDeadline(t time.Time) {
	if t.IsZero() {
		c.writeDeadline.Store(0)
		return
	}
	c.writeDeadline.Store(max(t.UnixNano(), 1))
}

// Close implements net.Conn. Failure to notify the peer is not an error.
func (c *tlsConn) Close() error {
	select {
	case <-c.handshake:
	default:
		err := c.underlying.Conn.Close() // aborts the handshake
		<-c.handshake
		return err
	}

	timer := time.AfterFunc(tlsCloseTimeout, func() { _ = c.underlying.Conn.Close() })
	defer timer.Stop()

	_ = c.Conn.Close()
	return nil
}

// maxTLSRecord is the maximum payload of a TLS record.
const maxTLSRecord = 16 << 10

// recordConn is the connection underneath TLS. It batches the records of a large Write,
// which crypto/tls would send one at a time. If a write times out, it buffers the
// remainder and sends it before the next record, since a partial record would corrupt the
// stream.
type recordConn struct {
	net.Conn

	mu         sync.Mutex
	unsent     []byte
	collecting bool
}

// NetConn returns the underlying connection.
func (c *recordConn) NetConn() net.Conn { return c.Conn }

// collect sets whether Write buffers records until flush is called.
func (c *recordConn) collect(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.collecting = on
	if on && c.unsent == nil {
		c.unsent = writeBuffers.Get().(*writeBuffer)[:0]
	}
}

// writeBuffer holds the records for one step of a large Write.
type writeBuffer [tlsWriteStep + tlsWriteStep/maxTLSRecord*maxTLSOverhead]byte

// maxTLSOverhead is the per-record overhead: header, nonce, tag and content type.
const maxTLSOverhead = 64

// writeBuffers is shared by all connections, since few are in a large Write at any one time.
var writeBuffers = sync.Pool{New: func() any { return new(writeBuffer) }}

// maxUnsent limits the bytes buffered for a peer that is not reading. Such a peer could
// request key updates endlessly, and crypto/tls replies to each one.
const maxUnsent = 2 * tlsWriteStep

// Write sends or buffers a record.
func (c *recordConn) Write(record []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.unsent)+len(record) > maxUnsent {
		return 0, fmt.Errorf("peer %s is not reading; %d bytes are pending", c.RemoteAddr(), len(c.unsent))
	}
	if c.collecting || len(c.unsent) > 0 {
		c.unsent = append(c.unsent, record...)
		return len(record), nil
	}

	n, err := c.Conn.Write(record)
	if isTimeout(err) {
		c.unsent = append(c.unsent, record[n:]...)
		return len(record), nil
	}
	return n, err
}

// flush sends the buffered records.
func (c *recordConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.unsent) == 0 {
		return nil
	}

	n, err := c.Conn.Write(c.unsent)
	remaining := copy(c.unsent, c.unsent[n:])
	c.unsent = c.unsent[:remaining]

	if len(c.unsent) == 0 && cap(c.unsent) == len(writeBuffer{}) {
		writeBuffers.Put((*writeBuffer)(c.unsent[:cap(c.unsent)]))
		c.unsent = nil
	}
	return err
}

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}
