package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// setHeartbeatInterval sets the interval between heartbeats. It never blocks, because the heartbeat goroutine, which
// receives the value, calls it too.
func (w *Worker) setHeartbeatInterval(seconds float64) {
	d := max(time.Duration(seconds*float64(time.Second)), 10*time.Millisecond)
	select {
	case <-w.session.heartbeatInterval: // discard a pending value
	default:
	}

	select {
	case w.session.heartbeatInterval <- d:
	default:
	}
}

// sendHeartbeats periodically reports the worker's health to the scheduler. It runs in a
// dedicated goroutine so that tasks cannot delay it.
func (w *Worker) sendHeartbeats() {
	interval := defaultHeartbeat
	timer := time.NewTimer(interval)
	defer timer.Stop()

	var files descriptorMonitor
	var stats *state.Stats
	var unanswered time.Duration
	lastKeepAlive := time.Now()
	lastFindMissing := time.Now()
	for {
		select {
		case <-w.ctx.Done():
			return
		case interval = <-w.session.heartbeatInterval:
			timer.Reset(interval)
			continue
		case <-timer.C:
		}

		stats = w.sleepWhileIdle(stats)
		now := time.Now()
		if err := files.check(now); err != nil && w.settings.OwnProcess {
			w.logs.Warn("shutting down worker process", "error", err)
			w.startLeaving(err)
			return
		}

		unanswered = w.checkHeartbeat(interval, unanswered)

		if stream := w.session.stream.Load(); stream != nil && now.Sub(lastKeepAlive) >= keepAliveInterval {
			stream.Send(&wire.KeepAlive{})
			lastKeepAlive = now
		}
		if now.Sub(lastFindMissing) >= findMissingInterval {
			w.post(state.FindMissing{})
			lastFindMissing = now
		}
		timer.Reset(interval)
	}
}

// checkHeartbeat sends a heartbeat, and reconnects if the scheduler has not replied for too long.
// It takes and returns the time spent waiting since the last reply.
func (w *Worker) checkHeartbeat(interval, unanswered time.Duration) time.Duration {
	pool := w.pool
	limit := heartbeatTimeout
	timeout := max(5*time.Second, 3*interval)

	watch := w.session.watch.Load()
	if watch != nil {
		pool = watch.heartbeats
		limit = w.pauseLimit()

		// Each timeout adds a connection to a paused scheduler's backlog. The interval grows with the cluster.
		timeout = max(timeout, min(unanswered, 30*interval))
	}

	start := time.Now()
	replied := w.sendHeartbeat(pool, interval, timeout)
	if replied && watch != nil {
		watch.recordReply(interval)
	}

	// If the worker disconnected or reconnected while the heartbeat was in flight, its failure says nothing about the
	// current connection.
	if replied || w.session.stream.Load() == nil || w.session.watch.Load() != watch {
		return 0
	}

	// Any time beyond the timeout is a pause of this process.
	total := unanswered + interval + min(time.Since(start), timeout)
	switch {
	case total > limit:
		w.logs.Warn("scheduler is not responding to heartbeats; reconnecting",
			"silent for", total.Round(time.Second).String())
		w.session.pauseExpired.Store(watch != nil)
		w.closeSession()
		return 0
	case total > heartbeatTimeout && unanswered <= heartbeatTimeout:
		w.logs.Warn("scheduler is not responding to heartbeats, but its host is up; waiting", "timeout", limit.String())
	}
	return total
}

// sendHeartbeat sends one heartbeat and reports whether the scheduler replied.
func (w *Worker) sendHeartbeat(pool *wire.Pool, interval, timeout time.Duration) bool {
	if w.session.stream.Load() == nil {
		return false
	}

	now := time.Now()
	ctx, cancel := context.WithTimeout(w.ctx, timeout)
	defer cancel()

	heartbeat := &wire.HeartbeatWorker{
		Address:    w.address,
		Now:        state.UnixSeconds(now),
		Metrics:    w.heartbeatMetrics(),
		Executing:  w.executor.Durations(now),
		Extensions: mapOpaque(nil),
	}
	var reply wire.HeartbeatReply
	if err := pool.Call(ctx, w.settings.Scheduler, heartbeat, &reply); err != nil {
		w.logs.Debug("heartbeat failed", "error", err)
		return false
	}

	w.session.latency.add(time.Since(now))

	switch {
	case reply.Status == "missing":
		// A worker that is leaving expects to be removed. Any other reconnects, in order to register again.
		if !w.duty().isLeaving() {
			w.logs.Warn("worker is no longer registered with the scheduler")
			w.closeSession()
		}
	case reply.HeartbeatInterval > 0:
		if d := time.Duration(reply.HeartbeatInterval * float64(time.Second)); d != interval {
			w.setHeartbeatInterval(reply.HeartbeatInterval)
		}
	}

	return true
}

// heartbeatMetrics returns the load metrics to include in a heartbeat.
func (w *Worker) heartbeatMetrics() wire.Metrics {
	stats := w.stats.Load()
	usage := w.settings.Process.usage
	transfers := &w.transfers
	_, tick := w.memory.ticks.last()

	metrics := wire.Metrics{
		CPU:         usage.cpu() + w.programsCPU.percent(w.programs.Usage().CPU, time.Now()),
		Memory:      w.memoryInUse(),
		Managed:     stats.Managed,
		SpilledMem:  stats.SpilledMemory,
		SpilledDisk: stats.SpilledDisk,
		Executing:   stats.Executing,
		LongRunning: stats.LongRunning,
		Ready:       stats.Ready,
		Fetching:    stats.Fetching,
		Missing:     stats.Missing,
		InMemory:    stats.InMemory,
		Bandwidth:   w.bandwidth(),
		Tick:        tick.Seconds(),
		FDs:         sysusage.OpenFiles(),
		Time:        state.UnixSeconds(time.Now()),
		Transfer: wire.Transfer{
			InBytes:       stats.InFlightBytes,
			InCount:       stats.InFlight,
			InCountTotal:  transfers.received.Load(),
			OutBytes:      transfers.sendingBytes.Load(),
			OutCount:      int(transfers.sending.Load()),
			OutCountTotal: transfers.sent.Load(),
		},
		Extra: w.plugins.userMetrics.latest(w.ctx, w.wg.Go),
	}

	w.python.addMetrics(&metrics)
	metrics.Net, metrics.Disk = w.hostIO.rates()
	addText(&metrics, wire.DiskProblem, w.spiller.Problem())
	addText(&metrics, wire.OverdueFunctions, w.executor.OverdueFunctions(time.Now()))
	return metrics
}

// addText adds a string-valued entry to m unless text is empty.
func addText(m *wire.Metrics, name, text string) {
	if text != "" {
		extra := map[string]any{name: text}
		maps.Copy(extra, m.Extra)
		m.Extra = extra
	}
}

// latency tracks the moving average of the heartbeat round-trip time.
type latency struct {
	mu   sync.Mutex
	mean time.Duration
}

func (l *latency) add(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.mean == 0 {
		l.mean = took
	}
	l.mean += (took - l.mean) / 20
}

func (l *latency) get() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mean
}

// maxTimeWithoutFiles is how long a worker process may be out of file descriptors before
// it exits. In that state it cannot accept connections, so peers would block on its
// results. Restarting releases any files leaked by tasks.
const maxTimeWithoutFiles = 5 * time.Second

// descriptorMonitor detects file descriptor exhaustion.
type descriptorMonitor struct {
	since time.Time // when descriptors ran out, or zero
}

// check returns an error if file descriptors have been exhausted for too long.
func (f *descriptorMonitor) check(now time.Time) error {
	file, err := os.Open(os.DevNull)
	if err == nil {
		_ = file.Close()
	}

	switch {
	case !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE):
		f.since = time.Time{}
	case f.since.IsZero():
		f.since = now
	case now.Sub(f.since) >= maxTimeWithoutFiles:
		return fmt.Errorf("unable to accept connections for %v: %w; "+
			"close the files that tasks open, or raise the limit (ulimit -n)",
			now.Sub(f.since).Round(time.Second), err)
	}

	return nil
}
