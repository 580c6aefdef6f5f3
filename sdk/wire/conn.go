package wire

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/security"
)

// Settings configures a connection. The zero value uses the defaults.
type Settings struct {
	Limits Limits

	// HandshakeTimeout limits the duration of the handshake. The default is 10 seconds.
	// (Dask has no such timeout.)
	HandshakeTimeout time.Duration

	// WriteTimeout limits how long a single write may block on a peer that is not
	// reading. The default is 5 minutes.
	WriteTimeout time.Duration

	// Access controls who may connect to a server, and holds the token for connecting to
	// other servers. If nil, a server accepts all peers.
	Access *security.Access

	// AdmitsReaders lets peers with the read-only token connect to a server, which must
	// then check [Conn.ReadOnly] for every request. By default, they are rejected.
	AdmitsReaders bool

	// RefusesRuntimeUpdates makes a scheduler tell its workers and nannies not to start Python on
	// demand; see [Conn.TakesRuntimeUpdates].
	RefusesRuntimeUpdates bool

	// OnlySchedulers declares that a [Pool] never connects to workers, so that it can require
	// every local server that the system cannot identify to prove the token, as [NewConn] does.
	OnlySchedulers bool

	// Connections limits the idle connections to a server. If nil, a limit shared by all
	// servers in the process applies.
	Connections *Connections
}

// Conn is a connection that has completed its handshake. One goroutine may read while
// others write; writes are serialized by a lock.
type Conn struct {
	nc            net.Conn
	values        ValueConn // non-nil if messages are passed by reference
	peer          Peer
	challenge     []byte // the server's token challenge, or nil
	requiresProof bool   // this is a server that challenges unknown peers
	writeTimeout  time.Duration
	reader        *frameReader
	decoder       *decoder
	connections   *Connections                 // server-side idle limits; nil on a client
	awaitsFirst   bool                         // the server has not received a request yet
	waiting       atomic.Pointer[list.Element] // entry in the idle list; nil if not idle
	files         *fileSocket                  // nc, if it can pass file descriptors; otherwise nil
	ahead         chan received                // next request, if EndWithPeer is reading ahead; otherwise nil

	onBehalfOf *Conn           // the other leg, if this is the scheduler's leg of a relay to a worker
	relayed    bool            // the scheduler relays this connection
	progress   *progressReader // non-nil if the connection could be replaced by a relay

	closeOnce sync.Once
	closeErr  error

	mu     sync.Mutex // guards the fields below
	writer *frameWriter
	broken error // set by a write that may have sent a partial message

	readers               readerHandshake
	serverProof           serverProofHandshake
	refusesRuntimeUpdates bool          // see Settings.RefusesRuntimeUpdates
	runtimeUpdates        bool          // see TakesRuntimeUpdates
	packageError          *VersionError // set by the handshake if the peer is a Python package with another version
}

// ValueConn is implemented by the net.Conn of an in-process transport, which passes Go
// values by reference instead of encoding them.
type ValueConn interface {
	SendValue(v any) error
	RecvValue() (any, error)
}

// NewConn performs the client side of the handshake on nc and returns the connection. If
// nc implements [ValueConn], messages are passed without encoding. On error, nc is
// closed. Retrying does not help after a *security.TokenError, *security.OtherUserError
// or *VersionError; see [IsFinal].
func NewConn(ctx context.Context, nc net.Conn, s Settings) (*Conn, error) {
	return newConn(ctx, nc, s, false)
}

// newConn implements NewConn. For mayBeWorker, see [Conn.authenticate].
func newConn(ctx context.Context, nc net.Conn, s Settings, mayBeWorker bool) (*Conn, error) {
	if v, ok := nc.(ValueConn); ok {
		// There is no handshake that could restrict the connection to reading.
		if s.Access.ReadOnly() {
			return nil, errors.Join(&security.ReadOnlyError{Operation: "an in-process connection"}, nc.Close())
		}
		return &Conn{nc: nc, values: v, peer: Peer{GDask: true}}, nil
	}

	return NewPlainConn(nc, s).greet(ctx, s, mayBeWorker)
}

// greet performs the client side of the handshake, and returns c. On error, c is closed.
func (c *Conn) greet(ctx context.Context, s Settings, mayBeWorker bool) (*Conn, error) {
	c.readers.readOnly = s.Access.ReadOnly()
	c.serverProof.requested = c.needsServerProof(s.Access)

	err := c.establish(ctx, s.HandshakeTimeout, func(context.Context) error {
		if err := c.exchangeHandshakes(nil); err != nil {
			return err
		}
		if c.readers.readOnly {
			return c.proveReadOnly(s.Access)
		}
		return c.authenticate(s.Access, mayBeWorker)
	})
	if err != nil {
		return nil, err
	}

	return c, nil
}

// NewPlainConn returns a connection that skips Dask's handshake, for protocols that use
// the same message format but their own handshake.
func NewPlainConn(nc net.Conn, s Settings) *Conn {
	c := &Conn{
		nc:           nc,
		writeTimeout: orDefault(s.WriteTimeout, 5*time.Minute),
		files:        newFileSocket(nc),
		reader:       &frameReader{limits: s.Limits.withDefaults()},
		decoder:      newDecoder(),
		writer:       newFrameWriter(),

		refusesRuntimeUpdates: s.RefusesRuntimeUpdates,
	}
	c.writer.limits = c.reader.limits

	socket := withRawCalls(nc)
	if c.files != nil {
		socket = c.files
	}
	c.reader.src = socket
	c.writer.socket = socket
	return c
}

// ByReference reports whether messages are passed in-process, without encoding.
func (c *Conn) ByReference() bool { return c.values != nil }

// Peer returns the information from the peer's handshake.
func (c *Conn) Peer() Peer { return c.peer }

// SetWriteTimeout overrides Settings.WriteTimeout. It must be called before other
// goroutines use the connection.
func (c *Conn) SetWriteTimeout(d time.Duration) { c.writeTimeout = d }

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.nc }

// CanShareMemory reports whether this side can read shared memory sent by the peer. It is
// intended for connections that skip Dask's handshake.
func (c *Conn) CanShareMemory() bool { return c.files != nil }

// ShareMemory declares that the peer can read shared memory, so large frames need not be
// copied through the socket. [NewConn] and [AcceptConn] negotiate this automatically. It
// must not be called concurrently with reads or writes.
func (c *Conn) ShareMemory() {
	c.writer.shared.socket = c.files
	c.reader.shared.socket = c.files
}

// Close closes the connection. It is safe to call more than once and from any goroutine.
func (c *Conn) Close() error {
	c.closeOnce.Do(func() {
		c.closeErr = c.nc.Close()
		if c.files != nil {
			c.files.close()
		}
	})
	return c.closeErr
}

// Send writes a single message as a map, the format used for requests and for opening a stream.
func (c *Conn) Send(m Msg) error {
	if c.values != nil {
		return c.values.SendValue(m)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.writer.collect(m)
	b, err := appendMsg(c.writer.begin(), m)
	c.writer.sent(m)
	return c.finish(b, err)
}

// SendBatch writes messages as a list, the format used by streams. The caller must not
// touch ms until SendBatch returns. If ByReference is true, ownership of ms passes to the
// receiver.
func (c *Conn) SendBatch(ms []Msg) error {
	if c.values != nil {
		return c.values.SendValue(ms)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	for _, m := range ms {
		c.writer.collect(m)
	}

	b := msgp.AppendArrayHeader(c.writer.begin(), uint32(len(ms)))
	var err error
	for _, m := range ms {
		if b, err = appendMsg(b, m); err != nil {
			break
		}
	}

	for _, m := range ms {
		c.writer.sent(m)
	}
	return c.finish(b, err)
}

// SendValue writes a reply: a Body, an Opaque, a string, nil, bool or number,
// or slices and maps of these.
func (c *Conn) SendValue(v any) error {
	if c.values != nil {
		return c.values.SendValue(reply{v})
	}

	if o, ok := v.(Opaque); ok {
		v = &opaqueReply{o}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.writer.collect(v)

	b := c.writer.begin()
	var err error
	r, isData := v.(*GetDataReply)
	if isData {
		b, err = c.writer.appendData(b, r)
	} else {
		b, err = AppendValue(b, v)
	}

	c.writer.sent(v)
	if isData && r.Checksum {
		return c.finishWithChecksum(b, err)
	}
	return c.finish(b, err)
}

// reply wraps a response on a connection that passes Go values.
type reply struct{ value any }

type opaqueReply struct{ o Opaque }

func (o *opaqueReply) EachOpaque(f func(*Opaque))          { f(&o.o) }
func (o *opaqueReply) MarshalMsg(b []byte) ([]byte, error) { return o.o.MarshalMsg(b) }

// finish sends the message whose frame 0 is at the end of b. If encoding failed, nothing
// is sent and the connection remains usable.
func (c *Conn) finish(b []byte, err error) error {
	return c.finishWith(b, err, func() error { return c.writer.flush(c.nc, c.writeTimeout) })
}

func (c *Conn) finishWith(b []byte, err error, flush func() error) error {
	defer c.writer.reset()

	if err != nil {
		return err
	}
	if err := c.writer.check(b); err != nil {
		return err
	}

	// After a partial write, the peer would mistake this message for the rest of that one.
	if c.broken != nil {
		return c.broken
	}

	c.writer.end(b)
	if err := flush(); err != nil {
		c.broken = &WriteError{Addr: c.nc.RemoteAddr(), Err: err}
	}
	return c.broken
}

// WriteError is returned when a message could not be written in full. No further messages
// can be sent on the connection.
type WriteError struct {
	Addr net.Addr // peer address
	Err  error
}

func (e *WriteError) Error() string { return fmt.Sprintf("wire: write to %s: %v", e.Addr, e.Err) }
func (e *WriteError) Unwrap() error { return e.Err }

// asEOF maps the errors of a closed connection to io.EOF.
func asEOF(err error) error {
	if errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) {
		return io.EOF
	}
	return err
}

// ignoreClosed returns nil if err comes from closing a connection twice.
func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// isConnectionLost reports whether err indicates that the peer closed an idle connection.
func isConnectionLost(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, io.ErrClosedPipe) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}
