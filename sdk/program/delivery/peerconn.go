package delivery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// connectTimeout allows for a lost packet. The kernel accepts connections even for a busy process.
	connectTimeout = 2 * time.Second

	// stallTimeout is how long a peer may send no byte. A chunk may take any time while bytes arrive.
	stallTimeout = 8 * time.Second

	// pendingTimeout is how long a responsive peer may wait for a chunk itself.
	pendingTimeout = 2 * callTimeout

	// maxSilent is the number of successive unresponsive peers that suggests a firewall.
	maxSilent = 2

	// silenceMemory is how long unresponsive peers are avoided.
	silenceMemory = 2 * time.Minute
)

var errSilent = errors.New("the peer does not respond")

// peerConn reads one file from a peer. It does not use a [wire.Pool], which would relay through the
// scheduler, and cannot tell a slow peer from a frozen one.
type peerConn struct {
	peers    *Peers
	source   *Source
	conn     *wire.Conn  // nil before the first read
	advanced func() bool // see [wire.Conn.TrackReads]
}

// read returns the response to a request, once the peer has the chunk.
func (c *peerConn) read(ctx context.Context, request Read) (*ReadReply, error) {
	if c.peers.silent.has(c.source.Address) {
		return nil, errSilent
	}

	request.Ticket = c.source.Ticket
	for start := time.Now(); time.Since(start) < pendingTimeout; {
		reply, err := c.call(ctx, &request)
		c.peers.silent.record(c.source.Address, err)
		if err != nil || !reply.Pending {
			return reply, err
		}
	}
	return nil, fmt.Errorf("the peer has not received the chunk at offset %d after %v", request.Offset, pendingTimeout)
}

func (c *peerConn) call(ctx context.Context, request *Read) (*ReadReply, error) {
	if c.conn == nil {
		if err := c.connect(ctx); err != nil {
			return nil, err
		}
	}

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// Counting intervals instead of reading the clock does not blame the peer for a pause of this process.
	watching.Go(func() {
		for idle := time.Duration(0); idle < stallTimeout && wait.Sleep(ctx, time.Second) == nil; idle += time.Second {
			if c.advanced() {
				idle = 0
			}
		}
		cancel(errSilent)
	})
	defer context.AfterFunc(ctx, c.close)()

	reply := new(ReadReply)
	err := c.conn.Call(request, reply)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return reply, err
}

func (c *peerConn) connect(ctx context.Context) error {
	start := time.Now()
	dialing, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	nc, err := c.peers.Dial(dialing, c.source.Address)
	if err == nil {
		settings := c.peers.Wire
		settings.HandshakeTimeout = stallTimeout
		c.conn, err = wire.NewConn(ctx, nc, settings)
	}

	switch {
	case err != nil && time.Since(start) >= connectTimeout: // transports report timeouts in different ways
		return fmt.Errorf("%w: %w", errSilent, err)
	case err != nil:
		return err
	case c.conn.ByReference():
		return errors.New("the peer is in this process")
	}

	c.advanced = c.conn.TrackReads()
	return nil
}

func (c *peerConn) close() {
	if c.conn != nil {
		_ = c.conn.Close() // reads report their own errors
	}
}

// silentPeers remembers the peers that did not respond, so that an environment with hundreds of files
// waits for each of them only once.
type silentPeers struct {
	mu         sync.Mutex
	addresses  map[string]bool
	successive int // peers added since any peer responded
	lastAdded  time.Time
}

// record takes note of the outcome of a request.
func (s *silentPeers) record(address string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hasExpired() {
		s.addresses = map[string]bool{}
		s.successive = 0
	}

	switch {
	case err == nil:
		s.successive = 0
	case errors.Is(err, errSilent) && !s.addresses[address]:
		s.addresses[address] = true
		s.successive++
		s.lastAdded = time.Now()
	}
}

func (s *silentPeers) hasExpired() bool { return time.Since(s.lastAdded) > silenceMemory }

func (s *silentPeers) has(address string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addresses[address] && !s.hasExpired()
}

// suggestsFirewall reports whether other peers are unlikely to respond either.
func (s *silentPeers) suggestsFirewall() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.successive >= maxSilent && !s.hasExpired()
}
