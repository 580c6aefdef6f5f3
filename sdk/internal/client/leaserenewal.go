package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler keeps a client's locks for a grace period after its last message, and counts only the time
// during which it runs. The client's lease is a tenth shorter. A reply renews it from the time of the
// request. On a direct route, so does the scheduler's kernel, for up to restartTimeout: by acknowledging
// messages while the scheduler is paused, and by refusing connections after it has exited.

// renewal renews the lease while locks are held or awaited.
type renewal struct {
	lease.Lease
	users atomic.Int64 // locks that are held or awaited
	used  atomic.Bool
}

func (n *connection) leaseDuration() time.Duration { return n.lockGrace - n.lockGrace/10 }
func (n *connection) renewInterval() time.Duration { return min(time.Second, n.lockGrace/10) }

// isDirect reports whether n ends in the scheduler's kernel, given the source address that the scheduler sees.
func (n *connection) isDirect(source string) bool {
	socket := tcpsocket.Of(n.conn.NetConn())
	if socket == nil {
		_, isUnix := n.remote().(*net.UnixAddr) // also for a TCP address on this machine

		// The socket may belong to a tunnel to the scheduler's port, or to a comm plugin.
		scheme, _ := comm.Split(n.address, "tcp")
		return isUnix && source == "" && (scheme == "tcp" || scheme == "tls" || scheme == "unix")
	}

	seen, err := netip.ParseAddrPort(source)
	local, ok := socket.LocalAddr().(*net.TCPAddr)
	return err == nil && ok && int(seen.Port()) == local.Port
}

// useLease keeps the lease renewed until done is called.
func (c *Client) useLease() (done func()) {
	c.lease.users.Add(1)
	isRenewing := c.lease.used.Swap(true)
	if !isRenewing {
		c.Go(c.renewLease)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if n := c.link.current; n != nil && n.lockGrace > 0 && time.Since(n.lastRequest) > n.renewInterval() {
		n.requestCount()
	}
	return func() { c.lease.users.Add(-1) }
}

// requestCount sends confirm-messages, whose reply also renews the lease. The caller must hold Client.mu.
func (n *connection) requestCount() { n.sendCountRequest(&wire.ConfirmMessages{}) }

func (n *connection) sendCountRequest(m *wire.ConfirmMessages) {
	n.lastRequest = time.Now()
	n.unanswered = append(n.unanswered, n.lastRequest)
	n.stream.Send(m)
}

// countReceived handles the reply to the oldest requestCount. The caller must hold c.mu.
func (c *Client) countReceived(n *connection) {
	if len(n.unanswered) > 0 {
		n.lastAnswered = n.unanswered[0]
		n.unanswered = n.unanswered[1:]
		c.lease.Renew(n.lastAnswered, n.leaseDuration())
	}
}

func (c *Client) loseLocks(reason string) {
	c.lease.EndAll(fmt.Errorf("%w: %s", lease.ErrLost, reason))
}

// awaitLease starts a hold once the lease is fresh, and returns it with the current session.
func (c *Client) awaitLease(ctx context.Context) (hold *lease.Hold, session int, err error) {
	for {
		c.mu.Lock()
		n := c.link.latest
		isFresh := n == c.link.current && c.lease.Age() < n.leaseDuration()/2
		if !n.revoked && (isFresh || n.lockGrace == 0) && c.err == nil {
			hold = c.lease.Hold()
		}

		session = c.link.sessions
		err = c.err
		confirmed := c.link.confirmed.Next()
		c.mu.Unlock()

		if hold != nil || err != nil {
			return hold, session, err
		}

		select {
		case <-confirmed:
		case <-ctx.Done():
			return nil, 0, fmt.Errorf("client: the scheduler did not confirm a lock: %w", context.Cause(ctx))
		}
	}
}

// renewLease runs until the client closes.
func (c *Client) renewLease() {
	for {
		interval := time.Second
		if n := c.latest(); n.lockGrace > 0 {
			interval = n.renewInterval()
		}

		err := wait.Sleep(c.ctx, interval)
		if err != nil {
			return
		}
		if n := c.latest(); n.lockGrace > 0 && c.lease.users.Load() > 0 {
			c.renewOn(n)
		}
	}
}

func (c *Client) renewOn(n *connection) {
	c.mu.Lock()
	connected := c.link.current == n
	sent := n.lastRequest
	isOverdue := len(n.unanswered) > 0
	unanswered := time.Since(n.lastAnswered)
	if connected {
		n.requestCount()
	}
	c.mu.Unlock()

	if connected && !isOverdue {
		return
	}

	now := time.Now()
	trustsKernel := n.direct && unanswered < restartTimeout && !c.hasMovedFrom(n.address)
	silent, acknowledges := n.kernelAcknowledges()
	switch {
	case trustsKernel && connected && acknowledges:
		c.lease.Renew(now.Add(-max(silent, now.Sub(sent))), n.leaseDuration())
	case trustsKernel && n.exited.Load():
		if n.isRefused(c.ctx) {
			c.lease.Renew(now, n.leaseDuration())
		}
	case connected && c.lease.Age() > n.leaseDuration()/2 && n.isCut():
		n.recordSilence()
		tcpsocket.Abort(n.conn.NetConn()) // TCP's backoff could outlast the lease
	}
}

// recordSilence notes why n is about to be closed.
func (n *connection) recordSilence() {
	state, _ := tcpsocket.Inspect(n.conn.NetConn())
	n.paused.Store(n.revokes && !state.Retrying)
}

// hasMovedFrom reports whether the task's worker or the scheduler file names another address.
func (c *Client) hasMovedFrom(address string) bool {
	if c.settings.Locate != nil {
		return c.settings.Locate() != address
	}
	if c.settings.SchedulerFile == "" {
		return false
	}

	f, err := schedulerfile.Read(c.settings.SchedulerFile)
	return err == nil && f.Address != address
}

// kernelAcknowledges reports whether the other end's kernel receives our messages, and since when it has been silent.
func (n *connection) kernelAcknowledges() (silent time.Duration, ok bool) {
	state, known := tcpsocket.Inspect(n.conn.NetConn())
	if known {
		return state.Silent, !state.Retrying
	}

	remote, isTCP := n.remote().(*net.TCPAddr)
	return 0, !isTCP || remote.IP.IsLoopback()
}

// isCut reports whether an unresponsive connection may be broken, as opposed to busy with a large message.
func (n *connection) isCut() bool {
	state, known := tcpsocket.Inspect(n.conn.NetConn())
	return !known || state.Retrying || state.Idle > n.leaseDuration()/2
}

func (n *connection) remote() net.Addr {
	if socket := tcpsocket.Of(n.conn.NetConn()); socket != nil {
		return socket.RemoteAddr()
	}
	return n.conn.NetConn().RemoteAddr()
}

// isRefused reports whether nothing listens where n was connected to.
func (n *connection) isRefused(ctx context.Context) bool {
	dialer := net.Dialer{Timeout: time.Second}
	probe, err := dialer.DialContext(ctx, n.remote().Network(), n.remote().String())
	if err == nil {
		_ = probe.Close()
	}
	return isRefusal(err)
}

func isRefusal(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist)
}

// closeDelay is how long an exiting process may take to close all of its connections.
const closeDelay = 100 * time.Millisecond

// detectExit records whether n ended because the scheduler exited. A firewall can also reset and refuse
// connections, but it does not close them in order.
func (c *Client) detectExit(n *connection, cause error) {
	if c.lease.users.Load() == 0 || !n.direct || c.lease.Age() >= n.leaseDuration()/2 {
		return
	}

	ctx, cancel := context.WithTimeout(c.ctx, 10*closeDelay)
	defer cancel()

	_ = wait.Sleep(ctx, closeDelay)
	if !n.isRefused(ctx) {
		return
	}

	// An exit resets the connections that have unread data, so ask an idle one.
	isLocal := n.remote().Network() == "unix"
	if m, err := wire.NewRequest("coordination_epoch"); err == nil && !isLocal && !errors.Is(cause, io.EOF) {
		_, cause = c.pool.CallOnce(ctx, c.dialled, m)
	}

	n.exited.Store(isLocal || errors.Is(cause, io.EOF))
	if n.exited.Load() && n.epoch.IsZero() {
		c.loseLocks("the scheduler exited without a journal")
	}
}
