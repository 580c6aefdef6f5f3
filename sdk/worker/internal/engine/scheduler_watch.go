package engine

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/hostwatch"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// A stream that has been quiet for pingAfter heartbeats gets a message, which the scheduler must
	// confirm within pingTimeout. Only time that is covered by answered heartbeats counts.
	pingAfter   = 10
	pingTimeout = 5 * time.Second
)

var (
	errSilentHost    = errors.New("the scheduler's host stopped answering")
	errStalledStream = errors.New("the scheduler answers heartbeats, but nothing arrives on the stream")
)

// schedulerWatch closes the connection of a resumable stream when the network fails, so that the worker
// returns within its grace period. It keeps the connection while the scheduler is merely paused.
type schedulerWatch struct {
	// watchScheduler sets these for one connection.
	worker     *Worker
	conn       net.Conn     // the stream's connection
	stream     *wire.Stream // carries the pings
	heartbeats *wire.Pool   // closed with the connection, so that no heartbeat outlasts it

	// The heartbeat goroutine sets these in recordReply, and watchHost reads them.
	lastReply atomic.Pointer[time.Time] // when a heartbeat was last answered
	interval  atomic.Int64              // nanoseconds between heartbeats

	// Owned by the heartbeat goroutine.
	receivedData func() bool   // reports whether bytes arrived since the last call; nil if the connection is local
	quietFor     time.Duration // heartbeat intervals since the last data or ping
	pinged       bool          // a ping was sent, and nothing has arrived since
}

// pauseLimit returns how long the worker stays connected to a scheduler that is paused.
func (w *Worker) pauseLimit() time.Duration {
	return max(heartbeatTimeout, w.settings.Rejoin, w.settings.PauseTimeout)
}

// watchScheduler watches c until stop is called. It must be called before reading from c.
func (w *Worker) watchScheduler(c *wire.Conn) (stop func()) {
	stream := w.session.resumable.Load()
	if stream == nil || w.settings.Rejoin < 0 {
		return func() {}
	}

	settings := w.settings.Wire
	settings.HandshakeTimeout = w.pauseLimit()

	s := &schedulerWatch{worker: w, conn: c.NetConn(), stream: stream}
	s.heartbeats = wire.NewPool(w.dial, settings, 1)
	s.lastReply.Store(new(time.Now()))

	ctx, cancel := context.WithCancel(w.ctx)
	var wg sync.WaitGroup
	if hostwatch.UsesNetwork(s.conn) {
		s.receivedData = c.TrackReads()
		tcpsocket.Monitor(s.conn, w.pauseLimit())
		wg.Go(func() { s.watchHost(ctx) })
	}
	w.session.watch.Store(s)

	return func() {
		w.session.watch.Store(nil)
		cancel()
		wg.Wait()
		_ = s.heartbeats.Close()
	}
}

// watchHost closes the connection if the scheduler's host stops answering. It runs until ctx is done.
func (s *schedulerWatch) watchHost(ctx context.Context) {
	w := s.worker

	// A proxy counts as the scheduler's host, since probes would reach no further.
	host := hostwatch.Host{
		Stream:     s.conn,
		Address:    w.Scheduler(),
		Transports: w.settings.Transports,
		Direct:     true,
		Reachable:  true,
	}
	defer host.Close()

	for wait.Sleep(ctx, hostwatch.Interval) == nil {
		sign := host.LastSign(ctx, *s.lastReply.Load(), time.Duration(s.interval.Load()))
		silent := min(time.Since(sign), time.Since(*s.lastReply.Load()))
		if silent > hostwatch.Threshold(w.grace()) && ctx.Err() == nil {
			s.reconnect(errSilentHost)
		}
	}
}

// recordReply notes an answered heartbeat. Heartbeats have their own connection, so it also checks the
// stream, which a NAT gateway or a proxy may have dropped without telling either end.
func (s *schedulerWatch) recordReply(interval time.Duration) {
	s.lastReply.Store(new(time.Now()))
	s.interval.Store(int64(interval))
	if s.receivedData == nil {
		return
	}

	// The ping may be queued behind a large message on a slow link, so each stall doubles the timeout.
	stalls := &s.worker.session.stalls
	s.quietFor += interval
	socket, _ := tcpsocket.Inspect(s.conn)

	switch {
	case s.receivedData():
		if s.pinged {
			*stalls = 0
		}
		s.quietFor = 0
		s.pinged = false
	case !s.pinged && (s.quietFor >= pingAfter*interval || socket.Retrying):
		s.stream.Send(&wire.KeepAlive{})
		s.quietFor = 0
		s.pinged = true
	case s.pinged && s.quietFor >= pingTimeout<<*stalls:
		*stalls++
		s.reconnect(errStalledStream)
	}
}

// reconnect aborts all connections to the scheduler. The stream's reader notices that, and joins again.
func (s *schedulerWatch) reconnect(cause error) {
	w := s.worker
	if w.leaving.Load() { // it would exit instead, before its results are handed over
		return
	}

	w.logs.Warn("closing connection to scheduler", "scheduler", w.Scheduler(), "reason", cause)
	tcpsocket.Abort(s.conn)
	w.pool.Abort(w.settings.Scheduler, cause)
}
