package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
)

// DialFunc connects to a Dask address such as "tcp://127.0.0.1:8786".
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// ErrPoolClosed is returned by calls on a closed Pool.
var ErrPoolClosed = errors.New("wire: connection pool closed")

// Pool sends requests over reusable connections. Like Dask's ConnectionPool, it uses one
// connection per request in flight.
type Pool struct {
	dial     DialFunc
	settings Settings
	slots    chan struct{} // semaphore for connections in use
	router   *router       // nil unless UseRelay was called

	ctx   context.Context // cancelled by Close
	close context.CancelCauseFunc

	mu        sync.Mutex
	idle      map[string][]*Conn
	idleCount int // total connections in idle
	inUse     map[*Conn]struct{}
	pending   map[*pendingCall]struct{}
	closed    bool
	calls     sync.WaitGroup
}

// idlePerAddress limits the idle connections to a single address. The total across
// addresses has the same limit as the connections in use.
const idlePerAddress = 8

// NewPool returns a pool that uses at most limit connections at a time. A limit of 0 means 512.
func NewPool(dial DialFunc, s Settings, limit int) *Pool {
	p := &Pool{
		dial:     dial,
		settings: s,
		slots:    make(chan struct{}, orDefault(limit, 512)),
		idle:     map[string][]*Conn{},
		inUse:    map[*Conn]struct{}{},
		pending:  map[*pendingCall]struct{}{},
	}
	p.ctx, p.close = context.WithCancelCause(context.Background())
	return p
}

// Call sends req to address and decodes the response into reply, or discards it if reply
// is nil. A response with status "uncaught-error" is returned as a *RemoteError. If ctx
// is done before the call completes, the connection is closed instead of being returned
// to the pool.
func (p *Pool) Call(ctx context.Context, address string, req Msg, reply Body) error {
	return p.withConn(ctx, address, req.Op(), func(c *Conn) error {
		if m, ok := req.(*UpdateData); ok && m.Placement != 0 && !c.Peer().GDask { // Dask rejects unknown fields
			return call(c, address, &UpdateData{Data: m.Data}, reply)
		}
		return call(c, address, req, reply)
	})
}

// CallRaw is like Call but returns the reply without decoding it.
func (p *Pool) CallRaw(ctx context.Context, address string, req Msg) (Opaque, error) {
	var o Opaque
	err := p.withConn(ctx, address, req.Op(), func(c *Conn) (err error) {
		o, err = callRaw(c, address, req)
		return err
	})
	return o, err
}

// CallOnce is like CallRaw, for requests that must not run twice. If a pooled connection
// turns out to be broken, the call fails instead of retrying, because the request may
// have been delivered.
func (p *Pool) CallOnce(ctx context.Context, address string, req Msg) (Opaque, error) {
	var o Opaque
	err := p.tryWithConn(ctx, address, req.Op(), true, func(c *Conn) (err error) {
		o, err = callRaw(c, address, req)
		return err
	})
	return o, err
}

// CallConfirmed is like CallRaw, for requests that remove something from the peer. It
// acknowledges the response. If the call is interrupted before that, the peer restores
// what it removed.
func (p *Pool) CallConfirmed(ctx context.Context, address string, req Msg) (Opaque, error) {
	var o Opaque
	err := p.withConn(ctx, address, req.Op(), func(c *Conn) (err error) {
		if o, err = callRaw(c, address, req); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx) // the caller gave up; closing the connection notifies the peer
		}
		return c.SendValue("OK")
	})
	return o, err
}

// GetData calls get_data and sends the trailing "OK". The caller is responsible for
// retrying if the peer is busy.
func (p *Pool) GetData(ctx context.Context, address string, req *GetData) (*GetDataReply, error) {
	out := new(GetDataReply)
	err := p.withConn(ctx, address, req.Op(), func(c *Conn) error {
		if err := c.getData(address, *req, out); err != nil {
			return err
		}
		if out.Status != "OK" {
			return nil
		}
		return c.SendValue("OK")
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// withConn calls f with a connection, and returns the connection to the pool if f
// succeeded or the peer reported a failure. It retries f on a new connection if a pooled
// connection turns out to be broken, or if shared memory descriptors were lost, in which
// case the peer resends the response over the socket.
func (p *Pool) withConn(ctx context.Context, address, op string, f func(*Conn) error) error {
	return p.tryWithConn(ctx, address, op, false, f)
}

func (p *Pool) tryWithConn(ctx context.Context, address, op string, once bool, f func(*Conn) error) error {
	ctx, done := p.track(ctx, address)
	defer done()

	for {
		c, reused, err := p.acquire(ctx, address)
		if err != nil {
			return fmt.Errorf("wire: %s to %s: %w", op, address, err)
		}

		stop := context.AfterFunc(ctx, func() { _ = c.Close() })
		stopWatching := p.watchCall(address, c, once) //nolint:contextcheck // probes outlive the call
		err = f(c)
		linkBroke := stopWatching()
		cancelled := !stop()

		_, isRemote := errors.AsType[*RemoteError](err)
		healthy := !cancelled && (err == nil || isRemote)
		wrongRoute := linkBroke || (c.relayed && !p.Relayed(address))
		p.release(address, c, healthy && !wrongRoute)

		switch {
		case err == nil:
			return nil
		case cancelled:
			return fmt.Errorf("wire: %s to %s: %w", op, address, context.Cause(ctx))
		case !healthy && p.isClosed():
			return fmt.Errorf("wire: %s to %s: %w", op, address, ErrPoolClosed)
		}

		if once || healthy {
			return err
		}
		retryable := linkBroke || (reused && isConnectionLost(err)) || errors.Is(err, ErrFilesLost)
		if !retryable {
			return err
		}
	}
}

func (p *Pool) acquire(ctx context.Context, address string) (c *Conn, reused bool, err error) {
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, false, context.Cause(ctx)
	case <-p.ctx.Done():
		return nil, false, ErrPoolClosed
	}

	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		<-p.slots
		return nil, false, ErrPoolClosed
	}

	p.calls.Add(1)

	if conns := p.idle[address]; len(conns) > 0 {
		c = conns[len(conns)-1]
		p.setIdleLocked(address, conns[:len(conns)-1])
		p.inUse[c] = struct{}{}
		p.mu.Unlock()
		return c, true, nil
	}
	p.mu.Unlock()

	if c, err = p.connect(ctx, address); err != nil {
		p.calls.Done()
		<-p.slots
	}

	return c, false, err
}

func (p *Pool) connect(ctx context.Context, address string) (*Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	connected := make(chan struct{})
	defer close(connected)

	go func() { // exits when connect returns
		select {
		case <-p.ctx.Done():
			cancel(ErrPoolClosed)
		case <-connected:
		}
	}()

	c, err := p.connectRouted(ctx, address)
	if err != nil {
		return nil, p.orClosed(err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return nil, errors.Join(ErrPoolClosed, ignoreClosed(c.Close()))
	}

	p.inUse[c] = struct{}{}
	return c, nil
}

// orClosed returns ErrPoolClosed if the pool is closed, since that is the likely cause of
// err. Otherwise it returns err.
func (p *Pool) orClosed(err error) error {
	if p.isClosed() {
		return ErrPoolClosed
	}
	return err
}

func (p *Pool) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

func (p *Pool) release(address string, c *Conn, healthy bool) {
	p.mu.Lock()
	delete(p.inUse, c)
	drop := c
	if healthy && !p.closed && len(p.idle[address]) < idlePerAddress {
		drop = p.makeRoomLocked()
		p.setIdleLocked(address, append(p.idle[address], c))
	}
	p.mu.Unlock()

	if drop != nil {
		_ = drop.Close() // the call reports its own error
	}

	<-p.slots
	p.calls.Done()
}

// makeRoomLocked removes and returns an idle connection if there are too many. Without
// it, connections to addresses that are no longer used would stay open forever.
func (p *Pool) makeRoomLocked() *Conn {
	if p.idleCount < cap(p.slots) {
		return nil
	}

	for address, conns := range p.idle {
		p.setIdleLocked(address, conns[1:])
		return conns[0]
	}
	return nil
}

// setIdleLocked replaces the idle connections to an address.
func (p *Pool) setIdleLocked(address string, conns []*Conn) {
	p.idleCount += len(conns) - len(p.idle[address])
	if len(conns) == 0 {
		delete(p.idle, address)
		return
	}
	p.idle[address] = conns
}

// Forget closes the idle connections to an address that no longer exists.
func (p *Pool) Forget(address string) {
	p.mu.Lock()
	conns := p.idle[address]
	p.setIdleLocked(address, nil)
	p.mu.Unlock()

	for _, c := range conns {
		_ = c.Close()
	}
}

// Close closes all connections, which aborts the calls in flight, and waits for those
// calls to return. Calls that are waiting for a connection fail with ErrPoolClosed. It is
// safe to call Close more than once.
func (p *Pool) Close() error {
	p.mu.Lock()
	p.closed = true
	p.close(ErrPoolClosed)

	var conns []*Conn
	for _, idle := range p.idle {
		conns = append(conns, idle...)
	}
	for c := range p.inUse {
		conns = append(conns, c)
	}

	p.idle = nil
	p.idleCount = 0
	p.mu.Unlock()

	var errs []error
	for _, c := range conns {
		errs = append(errs, ignoreClosed(c.Close()))
	}

	p.calls.Wait()
	return errors.Join(errs...)
}
