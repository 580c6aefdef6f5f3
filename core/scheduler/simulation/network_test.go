package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// tcpTimeout is the length of a cut that breaks its connections.
const tcpTimeout = 30 * time.Second

// network connects the processes of a run. It keeps the order within a connection, and no other.
type network struct {
	plan    plan
	history *history
	latency time.Duration // typical delay of a message
	stalls  float64       // share of the messages that take up to a second, as on a busy machine

	mu        sync.Mutex // guards the fields below, and those of processes, listeners and connections
	hosts     int
	listeners map[string]*listener
	conns     []*conn
	cuts      []cut
}

// A cut holds back the traffic between two hosts.
type cut struct {
	host, other string // other is "" for all hosts
	start, end  time.Time
}

func (c cut) separates(a, b string) bool {
	isBetween := func(a, b string) bool { return a == c.host && (c.other == "" || b == c.other) }
	return a != b && (isBetween(a, b) || isBetween(b, a))
}

// outage returns when the current cuts between two hosts began and end, or zero times.
func (n *network) outage(a, b string) (start, end time.Time) {
	now := time.Now()
	for _, c := range n.cuts {
		if c.end.After(now) && c.separates(a, b) {
			end = later(end, c.end)
			if start.IsZero() {
				start = c.start
			}
		}
	}
	return start, end
}

func (n *network) cut(host, other string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()

	now := time.Now()
	added := cut{host: host, other: other, start: now, end: now.Add(d)}
	n.cuts = append(n.cuts, added)

	for _, c := range n.conns {
		if !added.separates(c.process.host, c.peer.process.host) {
			continue
		}
		if d > tcpTimeout {
			c.abort(syscall.ETIMEDOUT, tcpTimeout)
		}

		for i, s := range c.incoming {
			if s.at.After(now) && !c.broken {
				c.incoming[i].at = later(s.at, added.end)
			}
		}
	}
}

// reset breaks a share of a host's connections.
func (n *network) reset(rng *rand.Rand, host string, share float64) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, c := range n.conns {
		if c.process.host == host && !c.closed && rng.Float64() < share {
			c.reset(rng)
		}
	}
}

// strand breaks the connections of a process without telling their other ends, which find out within d.
func (n *network) strand(rng *rand.Rand, p *process, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, c := range n.conns {
		if c.process == p && !c.closed {
			c.peer.abort(syscall.ECONNRESET, between(rng, 0, d))
		}
	}
}

// A process is one process's view of the network. It leaves the syntax of addresses to the real transport.
type process struct {
	comm.Transport
	network    *network
	name, host string
	isDead     atomic.Bool

	dials       map[string]int // number of connections to each address
	frozenUntil time.Time      // it reads and writes nothing until then, but its kernel answers
	flakyUntil  time.Time      // until then, some of its writes reset their connection instead of arriving
	lateUntil   time.Time      // if set, its writes arrive after that, and the ends of its connections later still
}

// newProcess adds a process to a host, or to a new one if that is "".
func (n *network) newProcess(name, host string) *process {
	n.mu.Lock()
	defer n.mu.Unlock()

	if host == "" {
		n.hosts++
		host = fmt.Sprintf("127.0.%d.%d", 2+n.hosts/250, 1+n.hosts%250)
	}
	return &process{Transport: comm.TCP(), network: n, name: name, host: host, dials: map[string]int{}}
}

func (p *process) transports() *comm.Set { return must(comm.NewSet(p)) }

// kill closes the process's sockets, as the kernel would. Its goroutines can no longer affect anything.
func (p *process) kill() {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()

	p.isDead.Store(true)
	wasFrozen := p.frozenUntil.After(time.Now())
	p.frozenUntil = time.Time{}

	for _, l := range n.listeners {
		if l.process == p {
			l.close()
		}
	}
	for _, c := range n.conns {
		if c.process != p {
			continue
		}

		if wasFrozen { // it never got to write these
			c.peer.incoming = slices.DeleteFunc(c.peer.incoming, func(s segment) bool { return s.err == nil && s.at.After(time.Now()) })
		}
		c.close()
	}
}

func (p *process) freeze(d time.Duration) {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	p.frozenUntil = later(p.frozenUntil, time.Now().Add(d))
}

func (p *process) makeFlaky(d time.Duration) {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	p.flakyUntil = time.Now().Add(d)
}

// holdBack delays everything that the process still sends, like a busy receiver or a congested link.
func (p *process) holdBack(d time.Duration) {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	p.lateUntil = time.Now().Add(d)
}

// remainsFrozen returns for how long.
func (p *process) remainsFrozen() time.Duration {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	return max(time.Until(p.frozenUntil), 0)
}

func (p *process) Listen(_ context.Context, address string) (net.Listener, error) {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.listeners[address] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}

	l := &listener{process: p, address: address, pending: make(chan *conn, 256)}
	n.listeners[address] = l
	return l, nil
}

func (p *process) Dial(ctx context.Context, address string) (net.Conn, error) {
	n := p.network

	n.mu.Lock()
	p.dials[address]++
	number := p.dials[address]
	n.mu.Unlock()

	rng := n.plan.random(fmt.Sprint(p.name, address, number))
	for delay := between(rng, n.latency/2, 3*n.latency); delay > 0 && !p.isDead.Load(); {
		if wait.Sleep(ctx, delay) != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}

		n.mu.Lock()
		_, end := n.outage(p.host, p.Host(address))
		n.mu.Unlock()
		delay = time.Until(end)
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	l := n.listeners[address]
	if p.isDead.Load() || l == nil || len(l.pending) == cap(l.pending) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}

	near := &conn{process: p, rng: rng, address: tcpAddress(fmt.Sprintf("%s:%d", p.host, 30000+number))}
	far := &conn{process: l.process, rng: rand.New(rand.NewPCG(rng.Uint64(), 1)), address: l.Addr(), peer: near}
	near.peer = far
	near.name = fmt.Sprintf("%s > %s #%d", p.name, l.process.name, number)
	far.name = fmt.Sprintf("%s < %s #%d", p.name, l.process.name, number)

	n.conns = slices.DeleteFunc(n.conns, func(c *conn) bool { return c.closed })
	n.conns = append(n.conns, near, far)
	l.pending <- far
	return near, nil
}

func tcpAddress(address string) net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))
}

type listener struct {
	process *process
	address string
	pending chan *conn
}

func (l *listener) Addr() net.Addr { return tcpAddress(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.pending; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.process.network.mu.Lock()
	defer l.process.network.mu.Unlock()

	l.close()
	return nil
}

func (l *listener) close() {
	listeners := l.process.network.listeners
	if listeners[l.address] != l {
		return
	}

	delete(listeners, l.address)
	close(l.pending)
	for c := range l.pending {
		c.close()
	}
}

// A conn is one end of a connection. Write never blocks.
type conn struct {
	process *process
	peer    *conn
	name    string
	address net.Addr
	rng     *rand.Rand
	changed wait.Notifier

	incoming []segment
	lastRead time.Time
	deadline time.Time
	broken   bool // nothing more will arrive
	closed   bool

	retransmits bool // set by restartTimeout
}

// A segment is the data of one write, or the end of the connection.
type segment struct {
	at   time.Time
	data []byte
	err  error
}

// send returns when the segment arrives, or the zero time if it does not.
func (c *conn) send(s segment) time.Time {
	n := c.process.network
	to := c.peer
	if to.broken || to.closed {
		return time.Time{}
	}

	delay := between(c.rng, n.latency/4, n.latency)
	if c.rng.Float64() < n.stalls {
		delay = logUniform(c.rng, 5*time.Millisecond, time.Second)
	}

	_, healed := n.outage(c.process.host, to.process.host)
	s.at = later(time.Now(), later(healed, c.process.frozenUntil)).Add(delay)
	s.at = later(s.at, c.process.lateUntil)
	if s.err != nil && !c.process.lateUntil.IsZero() {
		s.at = s.at.Add(between(c.rng, 0, maxOutage))
	}
	if last := len(to.incoming) - 1; last >= 0 {
		s.at = later(s.at, to.incoming[last].at)
	}

	to.incoming = append(to.incoming, s)
	to.changed.Notify()
	return s.at
}

func (c *conn) Write(b []byte) (int, error) {
	n := c.process.network
	n.mu.Lock()
	defer n.mu.Unlock()

	if c.closed {
		return 0, net.ErrClosed
	}
	if len(c.incoming) > 0 && c.incoming[0].err != nil && !c.incoming[0].at.After(time.Now()) {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	}

	if time.Now().Before(c.process.flakyUntil) && c.rng.IntN(4) == 0 {
		c.reset(c.rng)
	}

	c.restartTimeout()

	data := slices.Clone(b)
	if arrival := c.send(segment{data: data}); !arrival.IsZero() {
		n.history.add(entry{text: c.name, message: data, arrival: arrival})
	}
	return len(b), nil
}

// restartTimeout delays the failure of an idle connection to a vanished host. The kernel stops its keepalive probes
// once there is data to retransmit, and counts from the first write.
func (c *conn) restartTimeout() {
	if !c.broken || c.retransmits || !c.peer.process.isDead.Load() {
		return
	}

	end := &c.incoming[len(c.incoming)-1]
	if errors.Is(end.err, syscall.ETIMEDOUT) {
		c.retransmits = true
		end.at = time.Now().Add(tcpTimeout)
	}
}

func (c *conn) Read(b []byte) (int, error) {
	n := c.process.network
	n.mu.Lock()
	defer n.mu.Unlock()

	for {
		now := time.Now()
		wakeAt := c.deadline
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case !wakeAt.IsZero() && !now.Before(wakeAt):
			return 0, os.ErrDeadlineExceeded
		case len(c.incoming) > 0:
			due := later(c.incoming[0].at, c.process.frozenUntil)
			if !due.After(now) {
				return c.take(b)
			}
			if wakeAt.IsZero() || due.Before(wakeAt) {
				wakeAt = due
			}
		}

		changed := c.changed.Next()
		var alarm <-chan time.Time
		if !wakeAt.IsZero() {
			alarm = time.After(wakeAt.Sub(now))
		}

		n.mu.Unlock()
		select {
		case <-changed:
		case <-alarm:
		}
		n.mu.Lock()
	}
}

func (c *conn) take(b []byte) (int, error) {
	first := &c.incoming[0]
	if first.err != nil {
		return 0, first.err
	}

	count := copy(b, first.data)
	first.data = first.data[count:]
	if len(first.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	c.lastRead = time.Now()
	return count, nil
}

func (c *conn) Close() error {
	c.process.network.mu.Lock()
	defer c.process.network.mu.Unlock()

	c.close()
	return nil
}

func (c *conn) close() {
	if c.closed {
		return
	}

	c.closed = true
	c.incoming = nil
	c.changed.Notify()
	c.send(segment{err: io.EOF})
}

// reset breaks the connection. Each end notices at another time.
func (c *conn) reset(rng *rand.Rand) {
	c.abort(syscall.ECONNRESET, logUniform(rng, time.Microsecond, 100*time.Millisecond))
	c.peer.abort(syscall.ECONNRESET, logUniform(rng, time.Microsecond, 100*time.Millisecond))
}

// abort drops what is still on its way to this end, which notices after delay.
func (c *conn) abort(errno syscall.Errno, delay time.Duration) {
	if c.broken {
		return
	}

	now := time.Now()
	c.broken = true
	c.incoming = slices.DeleteFunc(c.incoming, func(s segment) bool { return s.at.After(now) })
	c.incoming = append(c.incoming, segment{at: now.Add(delay), err: &net.OpError{Op: "read", Net: "tcp", Err: errno}})
	c.changed.Notify()
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.process.network.mu.Lock()
	defer c.process.network.mu.Unlock()

	c.deadline = t
	c.changed.Notify()
	return nil
}

// TCPState implements tcpsocket.SimulatedConn, so that a silent host can be told from a frozen process.
func (c *conn) TCPState() tcpsocket.State {
	n := c.process.network
	n.mu.Lock()
	defer n.mu.Unlock()

	state := tcpsocket.State{Idle: time.Since(c.lastRead)}
	if start, _ := n.outage(c.process.host, c.peer.process.host); !start.IsZero() {
		state.Silent = time.Since(start)
		state.Retrying = state.Silent > tcpsocket.ProbeInterval
	}
	return state
}

// DialTCP implements tcpsocket.SimulatedConn.
func (c *conn) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return c.process.Dial(ctx, address)
}

func (c *conn) SetDeadline(t time.Time) error  { return c.SetReadDeadline(t) }
func (*conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr            { return c.address }
func (c *conn) RemoteAddr() net.Addr           { return c.peer.address }
func (*conn) PeerAuthenticated() bool          { return true }
