package request

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// Conn is a connection on which a peer sends requests.
type Conn struct {
	*wire.Conn
	Owner         coord.Owner    // identifies the sender for locks and leases
	Opened        time.Time      // when it was accepted, which can be long before its handshake ends
	MayOwn        bool           // a request may have acquired a lock or lease for Owner
	FromPython    bool           // used by Python code running in the scheduler
	ReplyExpected bool           // the caller is waiting for a response to the current request
	AfterResponse func()         // if non-nil, called after the response is sent
	admission     *admitter.Peer // set by the first call of Admit
	keptOpen      bool           // see KeepOpen
	next          chan received  // delivers the next request during read-ahead; otherwise nil
}

// received is the result of a read from the connection.
type received struct {
	in  wire.Incoming
	err error
}

// NewConn wraps c for serving requests. The caller must call Finish when done.
func (s *Scheduler) NewConn(c *wire.Conn) *Conn {
	return &Conn{Conn: c, Owner: coord.Owner{Conn: s.lastConnID.Add(1), Host: comm.PeerHost(c.NetConn())}}
}

// maxKeptOpen leaves most file descriptors to streams and to other requests.
var maxKeptOpen = sync.OnceValue(func() int64 { return maxOpenFiles() / 8 })

// KeepOpen exempts a connection that carries heartbeats from the limit on idle connections, if there are enough
// file descriptors. Heartbeats take turns, so above that limit each would need a new connection.
func (s *Scheduler) KeepOpen(c *Conn) {
	if !c.keptOpen && s.keptOpen.Load() < maxKeptOpen() {
		c.keptOpen = true
		s.keptOpen.Add(1)
	}
}

// Finish closes the connection and releases anything that only it owned.
func (s *Scheduler) Finish(c *Conn) {
	_ = c.Close()
	if c.keptOpen {
		s.keptOpen.Add(-1)
	}
	if c.next != nil { // wait for CancelOnDisconnect's goroutine
		<-c.next
	}
	if c.MayOwn {
		s.Loop.Post(func() { s.Loop.Session().ConnClosed(c.Owner) })
	}
}

// Next returns the next request.
func (c *Conn) Next() (wire.Incoming, error) {
	if c.MayOwn || c.keptOpen { // closing an owner would release its lock
		return c.receive()
	}
	return c.WaitForRequest(c.receive)
}

func (c *Conn) receive() (wire.Incoming, error) {
	if c.next == nil {
		return c.Recv()
	}
	next := <-c.next
	c.next = nil
	return next.in, next.err
}

var errNoConfirmation = errors.New("caller did not acknowledge the response")

// AwaitConfirmation waits for the caller to acknowledge the response.
func (c *Conn) AwaitConfirmation() error {
	in, err := c.Next()
	if err == nil && len(in.Msgs) > 0 {
		err = errNoConfirmation
	}
	return err
}

// CancelOnDisconnect returns a context that is cancelled when the connection closes. Only
// a read can detect a disconnect, so it reads the next request while the current one is
// running.
func (c *Conn) CancelOnDisconnect(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	ahead := make(chan received, 1)
	c.next = ahead

	go func() { // awaited by Next or Finish
		in, err := c.Recv()
		if err != nil {
			cancel()
		}
		ahead <- received{in, err}
	}()
	return ctx, cancel
}
