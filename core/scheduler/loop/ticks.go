package loop

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// tickInterval is how often timeouts are checked.
const tickInterval = 250 * time.Millisecond

// tick checks all timeouts owned by the loop.
func (l *Loop) tick() {
	l.updateSaturation(l.now)
	gap := time.Duration(0)
	if !l.lastTick.IsZero() {
		gap = l.now.Sub(l.lastTick)
	}
	l.lastTick = l.now
	l.checkWorkers(gap)
	l.checkClients(gap)
	l.tickUploads(gap)
	l.Apply(state.Tick{BatchBacklog: l.hasBatchBacklog()})
	l.coordinate(coord.Tick{Stopped: suspendedFor(gap), SilentHosts: l.silentHosts()})
	l.removeExpiredTopics()
	l.removeLateNannies()
	l.logDueFailures()
	l.tickBatches()
	l.checkIdle()
}

// suspendedFor returns how long this process was suspended or too busy to read messages,
// given the gap between two ticks. That time must not count against peers' timeouts.
func suspendedFor(gap time.Duration) time.Duration {
	if gap <= 8*tickInterval {
		return 0
	}
	return gap
}

// checkWorkers removes workers that have been unresponsive for too long. The gap is the
// time since the last check. Time during which this process was suspended does not count,
// because messages sent then are still unread.
func (l *Loop) checkWorkers(gap time.Duration) {
	for _, w := range l.Workers {
		w.LastSeen.Add(int64(suspendedFor(gap)))
		ttl := l.workerTTL(w.GDask)
		silent := l.now.Sub(time.Unix(0, w.LastSeen.Load()))
		w.awaitReader(w.conn, silent)
		if ttl > 0 && silent > ttl {
			w.givenUp = fmt.Sprintf("no messages were received for %v, exceeding worker-ttl (%v)", silent.Round(time.Second), ttl)
			l.RemoveWorker(w, w.givenUp)
			l.Requests.ReplaceWorker(w)
		}
	}
}

// busyAfter is how long a peer must be silent before it is presumed too busy to read.
const busyAfter = 5 * time.Second

// busyPeer tracks a worker or client that may be too busy to read.
type busyPeer struct {
	readsAgain func() // restores the normal timeout once the peer responds; nil if not suspended
}

// awaitReader keeps the connection open while the peer is too busy to read pending data,
// such as the arguments of a worker's next task or a client's small results. The wait is
// bounded by worker-ttl for a worker, and by the length of the stream's queue for a client.
func (p *busyPeer) awaitReader(c *wire.Conn, silent time.Duration) {
	switch {
	case silent > busyAfter && p.readsAgain == nil:
		p.readsAgain = comm.AwaitReader(c.NetConn())
	case silent <= busyAfter && p.readsAgain != nil:
		p.readsAgain()
		p.readsAgain = nil
	}
}

// readTimeout returns how long a worker may leave a message unread. It matches the
// worker's TTL, because a worker does not read during a long C call.
func (l *Loop) readTimeout() time.Duration {
	if l.options.State.WorkerTTL <= 0 {
		return math.MaxInt64
	}
	return max(l.options.Wire.WriteTimeout, l.options.State.WorkerTTL)
}

// silentHosts returns the hosts on which a Dask worker or client has missed several
// heartbeats, or a worker's Python process is unresponsive.
func (l *Loop) silentHosts() (hosts []string) {
	late := time.Duration(4 * WorkerHeartbeat(len(l.Workers)) * float64(time.Second))
	for _, w := range l.Workers {
		if !w.GDask && l.now.Sub(time.Unix(0, w.LastSeen.Load())) > late || w.Metrics.ExtraText(wire.SilentPython) != "" {
			hosts = addHost(hosts, w.conn)
		}
	}
	// Unresponsive Dask clients are never removed, so count them only for as long as a
	// worker would last.
	late = time.Duration(3 * clientHeartbeat(len(l.Clients)) * float64(time.Second))
	ttl := l.workerTTL(false)
	for _, c := range l.Clients {
		silent := l.now.Sub(time.Unix(0, c.lastSeen.Load()))
		if !c.GDask && c.Conn != nil && silent > late && (ttl == 0 || silent < ttl) {
			hosts = addHost(hosts, c.Conn)
		}
	}
	return hosts
}

// addHost adds the connection's peer host to hosts, if it has one.
func addHost(hosts []string, c *wire.Conn) []string {
	if h := comm.PeerHost(c.NetConn()); h != "" && !slices.Contains(hosts, h) {
		return append(hosts, h)
	}
	return hosts
}

// workerTTL returns how long a worker may be unresponsive. Zero means no limit.
func (l *Loop) workerTTL(gdask bool) time.Duration {
	if own := l.options.GDaskWorkerTTL; gdask && own != 0 {
		return max(0, own)
	}
	if l.options.State.WorkerTTL <= 0 {
		return 0
	}
	tenHeartbeats := 10 * time.Duration(WorkerHeartbeat(len(l.Workers))*float64(time.Second))
	return max(l.options.State.WorkerTTL, tenHeartbeats)
}

// WorkerHeartbeat returns the worker heartbeat interval in seconds. It grows with the
// number of workers, n.
func WorkerHeartbeat(n int) float64 {
	switch {
	case n <= 10:
		return 0.5
	case n < 50:
		return 1
	case n < 200:
		return 2
	}
	return float64(n)/200 + 1
}

// UsualSilence returns how long a worker in a cluster of n may be silent before it is
// shown as unresponsive. It is four heartbeats, but at least 3 seconds because heartbeats
// are delayed on a busy machine.
func UsualSilence(n int) time.Duration {
	return max(time.Duration(4*WorkerHeartbeat(n)*float64(time.Second)), 3*time.Second)
}

// checkClients removes clients whose grace period has expired and disconnects gdask
// clients whose heartbeats have timed out. The gap is the time since the last check.
func (l *Loop) checkClients(gap time.Duration) {
	ttl := l.clientTTL()
	for _, client := range l.Clients {
		if d := suspendedFor(gap); d > 0 { // clients could not reconnect during the pause
			client.lastSeen.Add(int64(d))
			client.disconnectedAt = client.disconnectedAt.Add(d)
		}
		silent := l.now.Sub(time.Unix(0, client.lastSeen.Load()))
		switch {
		case client.Conn != nil && client.GDask && ttl > 0 && silent > ttl:
			l.Log.Warn("closing connection to unresponsive client", "client", client.id, "silent for", silent)
			_ = client.Conn.Close() // the reader goroutine reports the disconnect
		case client.Conn == nil && l.now.Sub(client.disconnectedAt) > l.clientGrace(client):
			l.expireClient(client)
		case client.Conn == nil:
			client.out.batch = nil // discard undeliverable messages
		case !client.GDask:
			client.awaitReader(client.Conn, silent)
		}
	}
}

// clientTTL returns how long a gdask client's connection may be silent. Zero means no limit.
func (l *Loop) clientTTL() time.Duration {
	switch {
	case l.options.ClientTTL < 0:
		return 0
	case l.options.ClientTTL > 0:
		return l.options.ClientTTL
	}
	return time.Duration(6 * clientHeartbeat(len(l.Clients)) * float64(time.Second))
}

// clientHeartbeat returns the client heartbeat interval in seconds.
func clientHeartbeat(clients int) float64 { return 10 * WorkerHeartbeat(clients) }

// idleTimer measures how long the scheduler has been idle, as defined by Dask's
// distributed.scheduler.idle-timeout: no task has changed state, and none is running or
// waiting for a worker. Connected clients and results in memory do not count as activity.
type idleTimer struct {
	limit       time.Duration // 0 means no limit
	since       time.Time     // time of the last activity
	transitions uint64        // transition count at that time
}

// expired reports whether the idle limit has been reached. The busy argument is the
// number of tasks that are running or waiting for a worker.
func (i *idleTimer) expired(now time.Time, transitions uint64, busy int) bool {
	if i.since.IsZero() || busy > 0 || transitions != i.transitions {
		i.since, i.transitions = now, transitions
	}
	return i.limit > 0 && now.Sub(i.since) >= i.limit
}

// IdleSince returns the Unix time at which a task last ran or changed state, as in Dask.
// It returns nil while any task is running or waiting for a worker.
func (l *Loop) IdleSince() any {
	if l.countBusy() > 0 || l.idleTimer.since.IsZero() {
		return nil
	}
	return message.UnixSeconds(l.idleTimer.since)
}

// countBusy returns the number of tasks that are running or waiting for a worker.
func (l *Loop) countBusy() int {
	n := l.Machine.Counts()
	busy := n[state.Processing] + n[state.Queued] + n[state.NoWorker] + l.Machine.CountRecovering()
	if l.Batches != nil && l.Batches.Starting() {
		busy++
	}
	return busy
}

// checkIdle shuts down the scheduler if the idle timeout has expired.
func (l *Loop) checkIdle() {
	if !l.idleTimer.expired(l.now, l.Machine.Transitions(), l.countBusy()) {
		return
	}
	l.Log.Info("idle timeout reached, shutting down scheduler", "idle-timeout", l.idleTimer.limit)
	l.idleTimer.limit, l.RefusesBatches = 0, true
	go l.closeScheduler()
}

// RunTicks checks timeouts periodically until the scheduler closes.
func (l *Loop) RunTicks() {
	t := time.NewTicker(tickInterval)
	defer t.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-t.C:
			// Wait for the loop, so that ticks do not pile up while it is busy.
			if l.Do(l.ctx, l.tick) != nil {
				return
			}
		}
	}
}
