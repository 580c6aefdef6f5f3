package loop

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/hostwatch"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// maxStreamTimeout bounds the kernel's wait for a worker if there is no worker-ttl.
const maxStreamTimeout = 24 * time.Hour

// hostWatch tells the session when a worker's host goes silent and when it answers again. It runs
// outside the loop, for as long as one connection carries the worker's stream.
type hostWatch struct {
	peer    *workerConn
	conn    *wire.Conn
	host    hostwatch.Host
	resumes bool // the worker never stops its heartbeats, and replaces a stalled connection itself

	silent   bool          // as last reported
	retrying time.Duration // for how long the kernel has been repeating itself

	// Whether the process was running when it had missed the heartbeats after checkedAt.
	running   bool
	checkedAt time.Time
}

// watchHost watches the host at the other end of c until stop is called.
func (k *workerConn) watchHost(c *wire.Conn, m *wire.RegisterWorker) (stop func()) {
	if !hostwatch.UsesNetwork(c.NetConn()) {
		return func() {}
	}

	l := k.l
	h := &hostWatch{peer: k, conn: c, resumes: l.isResumable(m)}
	h.host = hostwatch.Host{Stream: c.NetConn(), Address: m.Address, Transports: l.options.Transports}
	tcpsocket.Monitor(c.NetConn(), min(l.readTimeout(), maxStreamTimeout)+h.streamTimeout())

	ctx, cancel := context.WithCancel(k.ctx)
	var wg sync.WaitGroup
	if k.worker.GDask {
		wg.Go(func() { k.checkDialable(ctx) })
	}
	wg.Go(func() {
		defer h.host.Close()

		h.findRoute(ctx)
		for wait.Sleep(ctx, h.untilNextCheck()) == nil {
			h.checkStream()
			h.checkHost(ctx)
		}
	})

	return func() {
		cancel()
		wg.Wait()
	}
}

// untilNextCheck skips the checks of a healthy worker until its heartbeat is overdue. It also aligns the
// checks of all workers, since waking the process costs more than a check.
func (h *hostWatch) untilNextCheck() time.Duration {
	l := h.peer.l
	now := time.Now()
	delay := hostwatch.Interval

	if !h.silent && h.retrying == 0 {
		due := h.peer.worker.LastSeen().Add(time.Duration(l.heartbeatInterval.Load()))
		delay += max(min(due.Sub(now), l.options.WorkerGrace/3), 0)
	}
	return now.Add(delay).Round(hostwatch.Interval).Sub(now)
}

// findRoute decides which evidence counts. A stream may pass through a proxy unless it comes from the
// worker's own address, on another machine.
func (h *hostWatch) findRoute(ctx context.Context) {
	host := &h.host
	local := comm.IsLoopback(host.Address)
	_, known := tcpsocket.Inspect(host.Stream)

	switch {
	case local && !h.resumes: // its host cannot vanish, and Dask would log the probes
		host.Address = ""
	case local:
		host.Reachable = true
	case known && comm.PeerHost(host.Stream) == host.Transports.Host(host.Address):
		host.Direct = true
	default:
		host.Reachable = h.resumes
		host.Probe(ctx)
	}
}

func (h *hostWatch) streamTimeout() time.Duration {
	return max(h.peer.l.options.WorkerGrace, comm.DefaultTCPTimeout)
}

// checkStream removes a worker whose stream is dead although its heartbeats still arrive, as when a NAT
// gateway has lost one entry. It counts calls, so that a pause of the scheduler does not count.
func (h *hostWatch) checkStream() {
	state, _ := tcpsocket.Inspect(h.host.Stream)
	if !state.Retrying {
		h.retrying = 0
		return
	}

	h.retrying += hostwatch.Interval
	if h.retrying >= h.streamTimeout() {
		reason := fmt.Sprintf("its connection acknowledged nothing for %v", h.retrying)
		h.post(func(s *session.Session, w *session.Worker) { s.RemoveWorker(w, reason) })
	}
}

func (h *hostWatch) checkHost(ctx context.Context) {
	l := h.peer.l
	threshold := hostwatch.Threshold(l.options.WorkerGrace)
	heartbeat := time.Duration(l.heartbeatInterval.Load())
	sign := h.host.LastSign(ctx, h.peer.worker.LastSeen(), heartbeat)

	// A live host excuses only a stopped process. A running one that is not heard has lost its route.
	heard := h.peer.worker.LastSeen()
	due := heard.Add(heartbeat)
	silent := min(time.Since(sign), time.Since(heard)) > threshold
	excused := !silent && time.Since(due) > threshold
	if excused && h.resumes && !h.host.Direct && h.isRunning(ctx, heard) {
		sign = due
		silent = true
	}

	if silent == h.silent || ctx.Err() != nil {
		return
	}

	h.silent = silent
	if silent {
		h.post(func(s *session.Session, w *session.Worker) { s.HostSilent(w, sign) })
	} else {
		h.post((*session.Session).HostAnswers)
	}
}

// isRunning reports whether the worker starts a handshake. It tries once for each value of heard.
func (h *hostWatch) isRunning(ctx context.Context, heard time.Time) bool {
	if heard.Equal(h.checkedAt) {
		return h.running
	}
	h.checkedAt = heard
	h.running = false

	ctx, cancel := context.WithTimeout(ctx, hostwatch.Interval)
	defer cancel()

	nc, err := h.host.Transports.Dial(ctx, h.host.Address)
	if err != nil {
		return false
	}
	defer func() { _ = nc.Close() }()
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()

	// Nothing is sent, since the worker would log an abandoned handshake as a failure to authenticate.
	n, _ := nc.Read(make([]byte, 1))
	h.running = n > 0
	return h.running
}

// post calls f on the loop, unless the worker has been removed or has a new connection by then.
func (h *hostWatch) post(f func(*session.Session, *session.Worker)) {
	k := h.peer
	k.l.Post(func() {
		if k.conn == h.conn && !k.worker.Removed() {
			f(k.l.session, k.worker)
		}
	})
}
