package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// schedulerLink tracks the client's connection to the scheduler across reconnects.
type schedulerLink struct {
	capabilities // of the latest scheduler

	current     *connection // nil while disconnected, and until the session is resumed
	latest      *connection // like current, but never nil
	outbox      outbox
	markers     map[string]wire.Msg // stream markers that requests are waiting for; see callWithMarker
	epoch       wire.Epoch          // epoch of the latest session
	newest      wire.Epoch          // latest epoch that is not zero; used only by connect
	loss        string              // why the scheduler may not know the keys of resumed futures
	abandoned   error               // for Close to report, if the client failed with lasting messages unconfirmed
	newInterval chan float64        // heartbeat intervals requested by the scheduler, in seconds
	sessions    int                 // number of connections so far
	restarted   int                 // last session in which the scheduler announced a restart
	changed     wait.Notifier       // notified when current, sessions or Client.err changes
	confirmed   wait.Notifier       // notified when messages leave the outbox or are resent, or a generation is acknowledged
}

// connection is one connection to the scheduler.
type connection struct {
	capabilities

	conn     *wire.Conn
	stream   *wire.Stream
	address  string
	epoch    wire.Epoch
	lost     string        // see wire.StreamStart
	failure  error         // error in the batch that resumed the session
	received chan struct{} // capacity 1; signals traffic since the last heartbeat

	direct bool        // no proxy is involved
	paused atomic.Bool // closed because the scheduler was silent although its host was not
	exited atomic.Bool // closed by the scheduler's exit

	// These are guarded by Client.mu. The times are those at which requests were sent; see requestCount.
	revoked      bool
	lastRequest  time.Time
	lastAnswered time.Time
	unanswered   []time.Time

	ctx    context.Context // cancelled by close
	cancel context.CancelFunc
}

func (n *connection) close() {
	n.cancel()
	n.stream.Abort()
}

// latest returns the current connection, or else the previous one.
func (c *Client) latest() *connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.latest
}

var errOutdated = errors.New("the scheduler has been replaced by a later one; " +
	"stop it, or start it with the current state directory")

// connect dials the scheduler and registers the client.
func (c *Client) connect(ctx context.Context) (*connection, error) {
	address := cmp.Or(c.settings.InProcessAddress, c.Address())
	nc, err := c.settings.Transports.Dial(tcpsocket.WithRedial(ctx), address)
	if err != nil {
		return nil, err
	}

	conn, err := wire.NewConn(ctx, nc, c.settings.Wire)
	if err != nil {
		return nil, err
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	n := &connection{conn: conn, address: address, received: make(chan struct{}, 1)}
	if err := c.register(n); err != nil {
		_ = conn.Close()
		return nil, errors.Join(err, ctx.Err())
	}

	n.stream = c.newStream(conn)
	n.ctx, n.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return n, nil
}

func (c *Client) register(n *connection) error {
	conn := n.conn
	m := &wire.RegisterClient{Client: c.id, Worker: c.settings.Worker}
	if conn.Peer().GDask { // Dask's scheduler rejects unknown fields
		m.Process = describeProcess()
		m.Weight = c.settings.Weight
	}

	n.lastRequest = time.Now()
	if err := conn.Send(m); err != nil {
		return err
	}

	in, err := conn.Recv()
	if err != nil {
		return err
	}
	if len(in.Msgs) != 1 {
		return fmt.Errorf("handshake returned %d messages, want a single stream-start; "+
			"check that the address is a scheduler's", len(in.Msgs))
	}

	start, ok := in.Msgs[0].(*wire.StreamStart)
	if !ok {
		return fmt.Errorf("handshake returned %q, want stream-start; check that the address is a scheduler's",
			in.Msgs[0].Op())
	}
	if start.Error != "" {
		return fmt.Errorf("the scheduler rejected this client: %s", start.Error)
	}
	if start.Epoch.Precedes(c.link.newest) {
		return fmt.Errorf("its epoch is %d, but this client has seen %d: %w",
			start.Epoch.Number, c.link.newest.Number, errOutdated)
	}

	n.epoch = start.Epoch
	n.lost = start.Lost
	n.capabilities = readCapabilities(conn, start)
	c.link.newest = cmp.Or(start.Epoch, c.link.newest)

	n.lastAnswered = n.lastRequest
	if n.lockGrace > 0 {
		n.direct = n.isDirect(start.Source)
		tcpsocket.Monitor(conn.NetConn(), restartTimeout)
	}

	if start.Warning != "" {
		c.settings.Logger.Warn("warning from scheduler", "warning", start.Warning)
	}

	return nil
}

// run reads from conn, reconnecting as needed, until the client closes or cannot reconnect.
func (c *Client) run(conn *connection) {
	for {
		// Close only closes the connection that was current when it was called.
		stop := context.AfterFunc(c.ctx, func() { _ = conn.conn.Close() })
		cause := c.read(conn)
		stop()
		conn.close()

		if c.ctx.Err() != nil || c.Err() != nil {
			return
		}
		if errors.Is(cause, errSessionClosed) { // the scheduler is shutting down, so do not reconnect
			c.fail(cause)
			return
		}

		c.mu.Lock()
		timeout := c.settings.ReconnectTimeout
		if timeout == 0 {
			timeout = lostTimeout
			if !conn.epoch.IsZero() || c.link.restarted == c.link.sessions {
				timeout = restartTimeout
			}
		}

		// The next scheduler may lack the unconfirmed messages, and report on the lives that they ended.
		c.generations.acknowledged = min(c.generations.acknowledged, c.generationBefore(c.link.outbox.messages))
		c.link.current = nil
		c.link.changed.Notify()
		c.mu.Unlock()

		c.detectExit(conn, cause)
		c.pool.Forget(c.dialled) // pooled connections are dead too
		c.settings.Logger.Warn("lost connection to the scheduler; reconnecting",
			"address", c.Address(), "timeout", timeout, "error", cause)

		next, err := c.reconnect(timeout)

		// A paused scheduler needs no journal to continue, so it gets as long as one that restarts.
		mayResume := conn.paused.Load() && c.settings.ReconnectTimeout == 0
		for waited := timeout; mayResume && isStalled(err) && waited < restartTimeout; waited += timeout {
			next, err = c.reconnect(timeout)
		}
		if err != nil {
			c.fail(errors.Join(cause, err))
			return
		}
		conn = next
	}
}

// fail fails the client after the scheduler is permanently lost.
func (c *Client) fail(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.err != nil {
		return
	}

	err := &ConnectionError{Address: c.Address(), Err: cause}
	if n := c.link.outbox.countDurable(); n > 0 && !errors.Is(cause, errSessionClosed) {
		c.link.abandoned = unconfirmedError(n, err)
	}
	if c.link.revokes {
		c.loseLocks(err.Error())
	}
	c.failLocked(err)
}

// heartbeats sends heartbeats and detects a scheduler that is connected but unresponsive.
// It counts missed replies instead of elapsed time, so that suspending this process does
// not look like a scheduler failure.
func (c *Client) heartbeats() {
	ticker := time.NewTicker(c.settings.Heartbeat)
	defer ticker.Stop()

	missed := 0
	interval := 0.0
	for {
		select {
		case <-c.ctx.Done():
			return
		case seconds := <-c.link.newInterval:
			// The scheduler also repeats an unchanged interval, which must not postpone heartbeats.
			if seconds != interval {
				interval = seconds
				period := time.Duration(seconds * float64(time.Second))
				ticker.Reset(max(period, time.Millisecond))
			}
		case <-ticker.C:
			missed = c.heartbeat(missed)
		}
	}
}

// heartbeat sends one heartbeat and returns the number of consecutive missed replies. It
// closes the connection if there are too many.
func (c *Client) heartbeat(missed int) int {
	c.mu.Lock()
	current := c.link.current
	if current != nil && c.err == nil {
		current.stream.Send(&wire.HeartbeatClient{})
		c.requestConfirmation()
	}
	c.mu.Unlock()

	if current == nil {
		return 0
	}

	select {
	case <-current.received:
		return 0
	default:
	}

	if c.lease.users.Load() > 0 && c.lease.Age() < current.leaseDuration() { // the lease depends on this connection
		return missed
	}

	missed++
	state, _ := tcpsocket.Inspect(current.conn.NetConn())
	isCut := current.revokes && state.Retrying && missed > 1 // dialing again is faster than TCP's backoff
	if isCut || missed > c.settings.MissedHeartbeats {
		current.recordSilence()
		c.settings.Logger.Warn("scheduler is unresponsive; closing the connection",
			"address", c.Address(), "missed heartbeats", missed)
		_ = current.conn.Close()
		return 0
	}
	return missed
}
