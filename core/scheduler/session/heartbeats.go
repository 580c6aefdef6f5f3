package session

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// liveness records when a peer's last message arrived. It is the only state that other goroutines
// may use: a message shows that its sender is alive even while it waits for its turn.
type liveness struct{ unixNanos atomic.Int64 }

// LastSeen returns the arrival time of the last message.
func (l *liveness) LastSeen() time.Time { return time.Unix(0, l.unixNanos.Load()) }

// SetLastSeen records that the peer is alive. It may be called from any goroutine.
func (l *liveness) SetLastSeen(t time.Time) { l.unixNanos.Store(t.UnixNano()) }

// Silence returns how long the scheduler has run since the last message of a worker or client arrived.
func (s *Session) Silence(peer interface{ LastSeen() time.Time }) time.Duration {
	return max(s.clock.Since(peer.LastSeen()), 0)
}

// Heartbeat records a worker's metrics and running tasks.
func (s *Session) Heartbeat(w *Worker, metrics wire.Metrics, running []state.KeyDuration) {
	// During a long turn, the connection's reader may have seen a later message.
	if s.wall.After(w.LastSeen()) {
		w.SetLastSeen(s.wall)
	}

	w.setMetrics(metrics)
	w.heartbeat = seconds(WorkerHeartbeat(len(s.workers)))
	s.Apply(state.Heartbeat{Address: w.Address, Metrics: metrics, Executing: running})
}

// WorkerHeartbeat returns the worker heartbeat interval in seconds. It grows with the
// number of workers, n.
func WorkerHeartbeat(n int) float64 { return state.HeartbeatInterval(n) }

// UnresponsiveThreshold returns how long a worker in a cluster of n may be silent before it is
// shown as unresponsive. It is four heartbeats, but at least 3 seconds because heartbeats
// are delayed on a busy machine.
func UnresponsiveThreshold(n int) time.Duration {
	return max(time.Duration(4*WorkerHeartbeat(n)*float64(time.Second)), 3*time.Second)
}

// ClientHeartbeat returns the heartbeat interval in seconds for n clients.
func ClientHeartbeat(n int) float64 { return 10 * WorkerHeartbeat(n) }

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

// unresponsiveHosts returns the hosts on which a Dask worker or client has missed several
// heartbeats, or a worker's Python process is unresponsive.
func (s *Session) unresponsiveHosts() []string {
	var hosts []string

	late := seconds(4 * WorkerHeartbeat(len(s.workers)))
	for _, w := range s.ordered {
		missedHeartbeats := !w.GDask && s.Silence(w) > late
		if missedHeartbeats || w.silentPython {
			hosts = append(hosts, w.host)
		}
	}

	// Unresponsive Dask clients are never removed, so count them only for as long as a
	// worker would last.
	late = seconds(3 * ClientHeartbeat(len(s.clients)))
	ttl := s.workerTTL(false)
	for _, c := range s.clients {
		silent := s.Silence(c)
		if !c.GDask && c.link != nil && silent > late && (ttl == 0 || silent < ttl) {
			hosts = append(hosts, c.host)
		}
	}

	hosts = slices.DeleteFunc(hosts, func(host string) bool { return host == "" })
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
