// Package hostwatch finds out when the host at the other end of a stream last showed a sign of life,
// whether or not the peer's process is running. It asks the kernel where it can. Otherwise it probes
// the peer's address while the peer's heartbeats are overdue.
package hostwatch

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

const (
	// Interval is how often to call [Host.LastSign] once a heartbeat is overdue.
	Interval = time.Second

	// maxAnswerGap is the longest time between the answers of a healthy host.
	maxAnswerGap = tcpsocket.ProbeInterval + time.Second

	probeTimeout = 3 * time.Second
)

// Threshold returns how long a host may show no sign of life before it is considered silent.
func Threshold(grace time.Duration) time.Duration {
	return min(max(grace/5, maxAnswerGap), 5*time.Second)
}

// UsesNetwork reports whether c is carried by TCP or relayed by a comm plugin.
func UsesNetwork(c net.Conn) bool {
	_, isLocal := c.(*net.UnixConn)
	_, isSocket := c.(syscall.Conn)
	return tcpsocket.Of(c) != nil || tcpsocket.Simulated(c) != nil || (isSocket && !isLocal)
}

// Host follows one peer's host. It is not safe for concurrent use.
type Host struct {
	Stream     net.Conn // prepared with [tcpsocket.Monitor]
	Address    string   // where the peer listens; "" disables probes
	Transports *comm.Set

	// Direct makes acknowledgments on Stream count, which is wrong if they come from a proxy.
	Direct bool

	// Reachable makes failed probes count, which is wrong if a firewall blocks them. A successful
	// probe sets it.
	Reachable bool

	last       time.Time
	answersTCP bool
	healthy    bool     // the kernel was not retrying at the last call
	probe      net.Conn // kept open, since each new one would add to a stopped process's backlog
}

// LastSign returns the time of the host's last sign of life, given when the peer was last heard from
// and how often it should be. It may block for a few seconds.
func (h *Host) LastSign(ctx context.Context, heard time.Time, heartbeat time.Duration) time.Time {
	state, known := tcpsocket.Inspect(h.Stream)
	h.update(ctx, state, known, heard, heartbeat)
	return h.last
}

func (h *Host) update(ctx context.Context, state tcpsocket.State, known bool, heard time.Time, heartbeat time.Duration) {
	now := time.Now()
	h.record(heard)

	// The last call may be long ago. Later packets do not count, since a link can be cut in one direction.
	if state.Retrying && h.healthy && h.Direct {
		h.record(now.Add(-state.Silent))
	}
	h.healthy = !state.Retrying

	if !h.Direct || !known { // nothing is known of the time before a heartbeat is due
		h.record(heard.Add(min(heartbeat, now.Sub(heard))))
	}

	// While the peer's window is full, older kernels probe it too rarely to tell.
	conclusive := known && (state.Silent < maxAnswerGap || !state.Pending)
	switch {
	case state.Retrying:
	case conclusive && h.Direct:
		h.record(now.Add(-state.Silent))
		h.Close()
	case now.Sub(heard) < heartbeat:
		h.record(now)
		h.Close()
	case now.Sub(h.last) >= tcpsocket.ProbeInterval:
		h.Probe(ctx)
		if !h.Reachable {
			h.record(time.Now())
		}
	}
}

func (h *Host) record(sign time.Time) {
	if sign.After(h.last) {
		h.last = sign
	}
}

// Probe checks whether the host answers at the peer's address.
func (h *Host) Probe(ctx context.Context) {
	if h.probe != nil && isOpen(h.probe) {
		state, _ := tcpsocket.Inspect(h.probe) // if it is unknown, keepalives soon close a dead connection
		h.record(time.Now().Add(-state.Silent))
		return
	}

	h.Close()
	if h.Address == "" {
		return
	}

	answered := h.dialTCP(ctx)
	if answered {
		h.answersTCP = true
	} else if !h.answersTCP {
		answered = h.dialTransport(ctx)
	}

	if answered {
		h.Reachable = true
		h.record(time.Now())
	}
}

// dialTCP bypasses the peer's protocol, whose handshake may need a running process.
func (h *Host) dialTCP(ctx context.Context) (answered bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	dial := dialProbe
	if simulated := tcpsocket.Simulated(h.Stream); simulated != nil {
		dial = simulated.DialTCP
	}

	_, address := comm.Split(h.Address, "")
	c, err := dial(ctx, address)
	if err != nil {
		// A refusal comes from a live host, but means that a peer that listened on TCP is gone.
		_, usesUDP := h.Stream.RemoteAddr().(*net.UDPAddr)
		return usesUDP && errors.Is(err, syscall.ECONNREFUSED)
	}

	h.probe = c
	return true
}

// dialProbe opens a connection that the kernel closes soon after the host stops answering.
func dialProbe(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: -1}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	keepAlive := net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}
	tcpsocket.Warn("TCP keepalive", tcpsocket.Of(c).SetKeepAliveConfig(keepAlive))
	return c, nil
}

// dialTransport reaches a comm plugin, which accepts connections even for a stopped process.
func (h *Host) dialTransport(ctx context.Context) (answered bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	accepted, _ := Connect(ctx, h.Transports, h.Address)
	return accepted
}

// Connect connects to an address once, and disconnects. Both results are false if nothing answers.
func Connect(ctx context.Context, transports *comm.Set, address string) (accepted, refused bool) {
	transport, rest, err := transports.Lookup(address)
	if err != nil {
		return false, false
	}

	c, err := transport.Dial(ctx, rest)
	if err != nil {
		return false, errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist)
	}

	_ = c.Close()
	return true, false
}

func isOpen(c net.Conn) bool {
	err := c.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	if err == nil {
		_, err = io.Copy(io.Discard, c)
	}
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// Close closes the connection of the last probe. The Host remains usable.
func (h *Host) Close() {
	if h.probe != nil {
		_ = h.probe.Close()
		h.probe = nil
	}
}
