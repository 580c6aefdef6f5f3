package session

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// This file decides whether a worker is alive. It uses three kinds of evidence:
//
//   - Messages. Each one moves the worker's LastSeen. A worker that is silent for longer than its TTL is removed,
//     even if its connection is open.
//   - The connection. If a gdask worker's stream breaks or its host stops answering, the worker becomes absent. It
//     keeps its tasks and results for Config.WorkerGrace, and is removed unless it returns by then.
//   - Exits. An absent worker is removed early if its exit is reported, or if a new worker takes its place.
//
// A removed worker has Exited if its process is known to be gone. Otherwise it is Lost, and may still be running.
// Timeouts use the session's clock, so a pause of the scheduler does not count as the worker's silence.

// liveness records when a peer's last message arrived. It is the only state that other goroutines
// may use: a message shows that its sender is alive even while it waits for the loop.
type liveness struct{ unixNanos atomic.Int64 }

// LastSeen returns the arrival time of the last message.
func (l *liveness) LastSeen() time.Time { return time.Unix(0, l.unixNanos.Load()) }

// SetLastSeen records that the peer is alive. It may be called from any goroutine.
func (l *liveness) SetLastSeen(t time.Time) { l.unixNanos.Store(t.UnixNano()) }

// Silence returns how long the scheduler has run since the last message of a worker or client arrived.
func (s *Session) Silence(peer interface{ LastSeen() time.Time }) time.Duration {
	return max(s.clock.Since(peer.LastSeen()), 0)
}

// maxExpiredPerTick limits the workers that one tick removes for one reason, which keeps its turn short.
const maxExpiredPerTick = 200

// workerScan holds the result of the last tick that visited all workers.
type workerScan struct {
	at                clock.Time // when the scan ran
	unfinished        bool       // it reached maxExpiredPerTick, so the next tick scans again
	unresponsiveHosts []string   // passed to the coordination machine on every tick
}

// absence describes a worker whose stream has broken or whose host is silent. The worker stays
// registered until it returns, its death is confirmed, or Config.WorkerGrace has passed.
type absence struct {
	hostLastSeen time.Time // its host's last sign of life before the absence; the grace period counts from here
	reason       string    // why the absence began, for the log and the removal
	disconnected bool      // set by DisconnectWorker; only a new connection ends the absence
	exited       bool      // its process is known to be gone; set just before its removal
}

// Absent reports whether the scheduler has lost contact with the worker and is waiting for it.
func (w *Worker) Absent() bool { return w.contact == state.Absent }

// Disconnected reports whether the worker is absent and has no connection.
func (w *Worker) Disconnected() bool { return w.Absent() && w.absence.disconnected }

// AbsentWorkers returns the workers that may still return, including the previous scheduler's.
func (s *Session) AbsentWorkers() []state.AbsentWorker { return s.machine.Absences() }

// IsAbsent reports whether AbsentWorkers lists an address.
func (s *Session) IsAbsent(address string) bool {
	return s.absent[address] != nil || s.machine.Awaits(address)
}

// HostSilent reports that a worker's host has not answered since hostLastSeen. It may be repeated.
func (s *Session) HostSilent(w *Worker, hostLastSeen time.Time) {
	// The host is watched on another goroutine, so this report can arrive after the worker's removal. It must not list
	// the worker as absent again.
	if !w.Removed() && s.config.WorkerGrace > 0 {
		s.beginAbsence(w, hostLastSeen, "its host stopped answering")
	}
}

// HostAnswers undoes HostSilent.
func (s *Session) HostAnswers(w *Worker) {
	// If the stream broke after the host fell silent, an answer from the host does not bring the stream back.
	if !w.Disconnected() {
		s.ResumeWorker(w)
	}
}

// DisconnectWorker reports that a worker's stream has broken. The worker is removed unless it may return.
func (s *Session) DisconnectWorker(w *Worker, hostLastSeen time.Time, reason string) {
	if !s.mayReconnect(w) {
		s.RemoveWorker(w, reason)
		return
	}

	s.beginAbsence(w, hostLastSeen, reason)
	w.absence.disconnected = true
}

// mayReconnect reports whether a worker is kept when its stream breaks. Only gdask workers reconnect, and only the ID
// tells one from a new process at the same address.
func (s *Session) mayReconnect(w *Worker) bool {
	canIdentify := w.GDask && w.Registration.ServerID != ""
	isExiting := w.Duty() == state.Leaving || s.machine.HasExited(w.Address)
	return s.config.WorkerGrace > 0 && canIdentify && !isExiting
}

// beginAbsence starts a worker's grace period. If the worker is absent already, the earlier start and reason stand.
func (s *Session) beginAbsence(w *Worker, hostLastSeen time.Time, reason string) {
	if w.Absent() {
		return
	}

	w.contact = state.Absent
	w.absence = absence{hostLastSeen: hostLastSeen, reason: reason}
	s.absent[w.Address] = w
	s.absentByAlias.Add(w, w.Address, w.Name, w.Nanny)
	s.Apply(state.SetAbsent{Address: w.Address, Absent: true})

	s.log(hclog.Info, "worker absent", "address", w.Address, "name", w.Name, "reason", reason,
		"kept for", s.config.WorkerGrace)
	s.driver.Notify(WorkerAbsent{w})
}

// endAbsence gives a worker its next contact, whether or not it was absent.
func (s *Session) endAbsence(w *Worker, next state.Contact) {
	w.contact = next
	delete(s.absent, w.Address)
	s.absentByAlias.Remove(w, w.Address, w.Name, w.Nanny)
}

// ResumeWorker reports that a worker's stream continues, and that no message was lost in either direction.
func (s *Session) ResumeWorker(w *Worker) {
	if !w.Absent() {
		return
	}

	s.endAbsence(w, state.Connected)
	w.Returns++
	s.Apply(state.SetAbsent{Address: w.Address})

	s.log(hclog.Info, "worker returned", "address", w.Address, "name", w.Name)
	s.driver.Notify(WorkerReturned{w})
}

// ConfirmExit removes an absent worker whose process is known to have exited.
func (s *Session) ConfirmExit(w *Worker) {
	if w.Absent() {
		w.absence.exited = true
		s.RemoveWorker(w, w.absence.reason)
	}
}

// expireAbsences removes the absent workers that have exited or whose grace period has passed.
func (s *Session) expireAbsences() {
	grace := s.config.WorkerGrace
	hasExited := func(w *Worker) bool { return s.machine.HasExited(w.Address) || (w.Disconnected() && w.ExpectedExit) }

	var expired []*Worker
	for _, w := range s.absent {
		// The worker's lease on its tasks runs in wall time, and this host's kernel may have renewed it until a pause ended.
		silent := min(s.clock.Since(w.absence.hostLastSeen), s.Silence(w), s.clock.SincePause())
		if hasExited(w) || silent >= grace {
			expired = append(expired, w)
		}
	}

	// Map order is random, but the same calls must always have the same effects.
	slices.SortFunc(expired, compareWorkers)
	for _, w := range expired[:min(len(expired), maxExpiredPerTick)] {
		if hasExited(w) {
			s.RemoveWorker(w, w.absence.reason)
			continue
		}

		w.GivenUp = true
		s.RemoveWorker(w, fmt.Sprintf("%s, and it did not return within scheduler.worker-grace (%v)",
			w.absence.reason, grace))
	}
}

// removeReplaced removes the absent workers whose address, name or nanny a new process has taken.
func (s *Session) removeReplaced(by *Worker) {
	var replaced []*Worker
	for _, w := range s.absentByAlias.Get(by.Address, by.Name, by.Nanny) {
		if s.mayRunBeside(w, by) {
			continue
		}

		// A name proves nothing, but a container that is restarted at another address needs it back.
		nameIsFree := w.Name == by.Name && (w.Disconnected() || s.machine.HasExited(w.Address))
		if (w.sharesAddressOrNanny(by) || nameIsFree) && !w.isSameProcess(by) {
			replaced = append(replaced, w)
		}
	}

	slices.SortFunc(replaced, compareWorkers)
	for _, w := range replaced {
		// A worker that lost only its name may still be running somewhere.
		w.absence.exited = w.sharesAddressOrNanny(by)
		s.RemoveWorker(w, w.absence.reason)
	}
}

// mayRunBeside reports whether two processes of one nanny may both be alive. A nanny starts a successor early in order to
// take a worker's results, so if that worker's connection breaks just then, the successor's arrival proves no exit.
func (s *Session) mayRunBeside(absent, joining *Worker) bool {
	isReplacing := s.machine.MayShareNanny(absent.Address) || s.machine.Awaits(joining.Address)
	isOtherProcess := absent.Address != joining.Address && absent.sharesAddressOrNanny(joining)
	return isReplacing && isOtherProcess && !s.machine.HasExited(absent.Address)
}

// sharesAddressOrNanny reports whether two workers have the same address or the same nanny.
func (w *Worker) sharesAddressOrNanny(other *Worker) bool {
	return w.Address == other.Address || (w.Nanny != "" && w.Nanny == other.Nanny)
}

// isSameProcess reports whether two registrations came from the same worker process.
func (w *Worker) isSameProcess(other *Worker) bool {
	return w.Address == other.Address && w.Registration.ServerID == other.Registration.ServerID
}

// lastContact returns whether a worker that is being removed has exited or is lost.
func (s *Session) lastContact(w *Worker) state.Contact {
	// A connection that merely broke would have begun an absence, unless there is no grace period.
	hasClosed := w.contact == state.Connected && w.ttlViolation == "" && s.config.WorkerGrace > 0
	if hasClosed || w.absence.exited || s.machine.HasExited(w.Address) {
		return state.Exited
	}
	return state.Lost
}

// maxShortHeartbeat is the longest heartbeat interval in clusters of up to 200 workers.
const maxShortHeartbeat = 2 * time.Second

// workerTTL returns how long a worker may be unresponsive. Zero means no limit.
func (s *Session) workerTTL(gdask bool) time.Duration {
	if gdask && s.config.GDaskWorkerTTL != 0 {
		return max(0, s.config.GDaskWorkerTTL)
	}
	if s.config.State.WorkerTTL <= 0 {
		return 0
	}

	tenHeartbeats := 10 * seconds(WorkerHeartbeat(len(s.workers)))
	return max(s.config.State.WorkerTTL, tenHeartbeats)
}

// ttlOf is like workerTTL, but lets a worker in a large cluster miss two of the heartbeats that it was asked for,
// even if the cluster has shrunk since.
func (s *Session) ttlOf(w *Worker) time.Duration {
	ttl := s.workerTTL(w.GDask)
	if ttl > 0 && w.heartbeatInterval > maxShortHeartbeat {
		return max(ttl, 3*w.heartbeatInterval)
	}
	return ttl
}

// scanWorkers checks the TTL of every worker and looks for unresponsive hosts. Large clusters skip some ticks.
func (s *Session) scanWorkers() {
	if !s.lastScan.unfinished && s.now.Sub(s.lastScan.at).Abs() < state.SweepInterval(len(s.workers)) {
		return
	}

	s.lastScan.at = s.now
	s.lastScan.unfinished = s.expireWorkers()
	s.lastScan.unresponsiveHosts = s.unresponsiveHosts()
}

// expireWorkers removes the workers that have sent no message of any type within their TTL. It reports
// whether it has left some for the next tick.
func (s *Session) expireWorkers() (more bool) {
	var expired []*Worker
	for _, w := range s.sortedWorkers {
		ttl := s.ttlOf(w)
		silent := s.Silence(w)
		if ttl > 0 && silent > ttl && len(expired) < maxExpiredPerTick {
			w.ttlViolation = fmt.Sprintf("no messages were received for %v, exceeding worker-ttl (%v)",
				silent.Round(time.Second), ttl)
			expired = append(expired, w)
		}
	}

	// Removing a worker changes sortedWorkers, so it needs a second pass.
	for _, w := range expired {
		s.RemoveWorker(w, w.ttlViolation)
		s.driver.Notify(WorkerExpired{w})
	}
	return len(expired) == maxExpiredPerTick
}

// Heartbeat records a worker's metrics and running tasks.
func (s *Session) Heartbeat(w *Worker, metrics wire.Metrics, running []state.KeyDuration) {
	// If the turn began, and the connection's reader then saw a later message, the turn's time would move LastSeen
	// backward.
	if s.wall.After(w.LastSeen()) {
		w.SetLastSeen(s.wall)
	}

	w.setMetrics(metrics)
	w.heartbeatInterval = seconds(WorkerHeartbeat(len(s.workers)))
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

// seconds converts a number of seconds to a duration.
func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

// unresponsiveHosts returns the hosts on which a Dask worker or client has missed several
// heartbeats, or a worker's Python process is unresponsive.
func (s *Session) unresponsiveHosts() []string {
	var hosts []string

	late := seconds(4 * WorkerHeartbeat(len(s.workers)))
	for _, w := range s.sortedWorkers {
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
		if !c.GDask && c.conn != nil && silent > late && (ttl == 0 || silent < ttl) {
			hosts = append(hosts, c.host)
		}
	}

	hosts = slices.DeleteFunc(hosts, func(host string) bool { return host == "" })
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
