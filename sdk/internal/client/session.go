package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// schedulerLink tracks the client's connection to the scheduler across reconnects.
type schedulerLink struct {
	peer        wire.Peer
	inProcess   bool        // whether the scheduler runs in this process
	current     *connection // nil while disconnected
	unconfirmed unconfirmed
	newInterval chan float64  // heartbeat intervals requested by the scheduler, in seconds
	sessions    int           // number of connections so far
	restarted   int           // last session in which the scheduler announced a restart
	changed     wait.Notifier // notified when current, sessions or Client.err changes
}

// connection is one connection to the scheduler.
type connection struct {
	conn     *wire.Conn
	stream   *wire.Stream
	received chan struct{} // capacity 1; signals traffic since the last heartbeat
}

// connect dials the scheduler and registers the client.
func (c *Client) connect(ctx context.Context) (*connection, error) {
	nc, err := c.settings.Transports.Dial(ctx, c.dialled)
	if err != nil {
		return nil, err
	}
	conn, err := wire.NewConn(ctx, nc, c.settings.Wire)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if err := c.register(conn); err != nil {
		_ = conn.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return &connection{conn: conn, stream: c.newStream(conn), received: make(chan struct{}, 1)}, nil
}

func (c *Client) register(conn *wire.Conn) error {
	m := &wire.RegisterClient{Client: c.id, Worker: c.settings.Worker}
	if conn.Peer().GDask > 0 { // Dask's scheduler rejects unknown fields
		m.Process, m.Weight = describeProcess(), c.settings.Weight
	}
	if err := conn.Send(m); err != nil {
		return err
	}
	in, err := conn.Recv()
	if err != nil {
		return err
	}
	if len(in.Msgs) != 1 {
		return fmt.Errorf("handshake returned %d messages, want a single stream-start; check that the address is a scheduler's", len(in.Msgs))
	}
	start, ok := in.Msgs[0].(*wire.StreamStart)
	if !ok {
		return fmt.Errorf("handshake returned %q, want stream-start; check that the address is a scheduler's", in.Msgs[0].Op())
	}
	if start.Error != "" {
		return fmt.Errorf("the scheduler rejected this client: %s", start.Error)
	}
	if start.Warning != "" {
		c.settings.Logger.Warn("warning from scheduler", "warning", start.Warning)
	}
	return nil
}

// run reads from n, reconnecting as needed, until the client closes or cannot reconnect.
func (c *Client) run(n *connection) {
	for {
		// Close only closes the connection that was current when it was called.
		stop := context.AfterFunc(c.ctx, func() { _ = n.conn.Close() })
		cause := c.read(n)
		stop()
		n.stream.Abort()
		if c.ctx.Err() != nil || c.Err() != nil {
			return
		}
		if errors.Is(cause, errSessionEnded) { // the scheduler is shutting down, so do not reconnect
			c.fail(cause)
			return
		}
		c.mu.Lock()
		timeout := c.settings.ReconnectTimeout
		if timeout == 0 {
			timeout = lostTimeout
			if c.link.restarted == c.link.sessions {
				timeout = restartTimeout
			}
		}
		c.link.current = nil
		c.link.unconfirmed.connectionLost()
		c.link.changed.Notify()
		c.mu.Unlock()
		c.pool.Forget(c.dialled) // pooled connections are dead too
		c.settings.Logger.Warn("lost connection to the scheduler; reconnecting", "address", c.address, "timeout", timeout, "error", cause)
		next, err := c.reconnect(timeout)
		if err != nil {
			c.fail(errors.Join(cause, err))
			return
		}
		n = next
	}
}

// fail fails the client after the scheduler is permanently lost.
func (c *Client) fail(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.failLocked(&ConnectionError{Address: c.address, Err: cause})
	}
}

// Defaults for Settings.ReconnectTimeout.
const (
	lostTimeout    = 30 * time.Second
	restartTimeout = 5 * time.Minute // after an announced restart; workers wait just as long
)

// reconnect retries connecting until the timeout expires.
func (c *Client) reconnect(timeout time.Duration) (*connection, error) {
	if timeout < 0 {
		return nil, errors.New("reconnecting is disabled")
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		n, err := c.connect(ctx)
		if err == nil {
			c.resume(n)
			return n, nil
		}
		if wire.IsFinal(err) {
			return nil, fmt.Errorf("could not reconnect: %w", err)
		}
		if wait.Sleep(ctx, pause) != nil {
			return nil, fmt.Errorf("could not reconnect within %v: %w", timeout, err)
		}
	}
}

// resume makes n the current connection. It resends the messages that the scheduler may
// have missed, then declares the keys that this client wants and requests their state.
func (c *Client) resume(n *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.link.current = n
	c.link.sessions++
	defer c.link.changed.Notify()
	c.resubscribe()
	c.resendUnconfirmed()
	keys := make([]wire.Key, 0, c.keys.table.Len())
	questions := make([]wire.Msg, 0, c.keys.table.Len()+1)
	for s := range c.keys.table.All() {
		if s.status == Cancelled || s.status == Erred {
			continue
		}
		keys = append(keys, s.key)
		questions = append(questions, &wire.ReportKey{Key: s.key})
		if s.status == Finished {
			s.reset(Lost)
		}
	}
	if len(keys) > 0 {
		c.send(&wire.ClientDesiresKeys{Keys: keys, Client: c.id})
		c.send(questions...)
	}
	c.settings.Logger.Info("reconnected to the scheduler", "address", c.address, "keys", len(keys))
}

// send sends messages immediately, or after the next reconnect if disconnected. The
// caller must hold c.mu, which keeps the messages for each key in order.
func (c *Client) send(ms ...wire.Msg) {
	if c.err != nil {
		return
	}
	// Confirmation needs a scheduler that replies to heartbeats, which only gdask's does.
	// An in-process scheduler never loses messages.
	if c.link.peer.GDask > 0 && !c.link.inProcess {
		c.link.unconfirmed.add(c.id, ms)
	} else if c.link.current == nil {
		c.link.unconfirmed.messages = append(c.link.unconfirmed.messages, ms...)
	}
	if c.link.current == nil {
		return
	}
	c.link.current.stream.Send(ms...)
	if c.link.unconfirmed.sinceHeartbeat >= maxUnconfirmed {
		c.sendHeartbeat()
	}
}

// sendHeartbeat sends a heartbeat. The client must be connected and the caller must hold c.mu.
func (c *Client) sendHeartbeat() {
	c.link.unconfirmed.heartbeatSent()
	c.link.current.stream.Send(&wire.HeartbeatClient{})
}

// heartbeats sends heartbeats and detects a scheduler that is connected but unresponsive.
// It counts missed replies instead of elapsed time, so that suspending this process does
// not look like a scheduler failure.
func (c *Client) heartbeats() {
	t := time.NewTicker(c.settings.Heartbeat)
	defer t.Stop()
	missed := 0
	for {
		select {
		case <-c.ctx.Done():
			return
		case s := <-c.link.newInterval:
			t.Reset(max(time.Duration(s*float64(time.Second)), time.Millisecond))
		case <-t.C:
			missed = c.heartbeat(missed)
		}
	}
}

// heartbeat sends one heartbeat and returns the number of consecutive missed replies. It
// closes the connection if there are too many.
func (c *Client) heartbeat(missed int) int {
	c.mu.Lock()
	n := c.link.current
	if n != nil && c.err == nil {
		c.sendHeartbeat()
	}
	c.mu.Unlock()
	if n == nil {
		return 0
	}
	select {
	case <-n.received:
		return 0
	default:
	}
	if missed++; missed > c.settings.MissedHeartbeats {
		c.settings.Logger.Warn("scheduler is unresponsive; closing the connection", "address", c.address, "missed heartbeats", missed)
		_ = n.conn.Close()
		return 0
	}
	return missed
}
