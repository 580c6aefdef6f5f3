package session

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
)

// TickInterval is how often the driver must call [Session.Tick].
const TickInterval = 250 * time.Millisecond

// maxTickGap is the longest time between ticks for which the scheduler is assumed to have been running.
const maxTickGap = 8 * TickInterval

// BeginTurn sets the time of the following calls.
//
// An overdue tick shows that the scheduler was suspended, or is too far behind to read what its peers have sent.
// The clock then stops until that tick has run.
func (s *Session) BeginTurn(wall time.Time) {
	if s.lastTick.IsZero() || wall.Sub(s.lastTick) <= maxTickGap {
		s.clock.Advance(wall)
	} else {
		// One interval still counts, so that time passes for a scheduler whose every tick is late.
		if due := s.lastTick.Add(TickInterval); due.After(s.wall) {
			s.clock.Advance(due)
		}
		s.clock.Skip(wall)
	}

	s.wall = wall
	s.now = s.clock.Now()
}

// Tick enforces all timeouts.
func (s *Session) Tick() {
	s.lastTick = s.wall.Round(0)

	s.expireAbsences()
	s.scanWorkers()
	s.expireClients()
	s.expirePooledConns()
	s.tickUploads()

	s.Apply(state.Tick{BatchBacklog: s.hasBatchBacklog()})

	s.coordination.absentHosts = s.absentHosts()
	s.Coordinate(coord.Tick{
		UnresponsiveHosts: s.lastScan.unresponsiveHosts,
		AbsentHosts:       s.coordination.absentHosts,
	})

	s.expireStartingNannies()
	s.tickBatches()
	s.checkIdle()
}

// idleTimer measures how long the scheduler has been idle, as defined by Dask's
// distributed.scheduler.idle-timeout: no task has changed state, and none is running or
// waiting for a worker. Connected clients and results in memory do not count as activity.
type idleTimer struct {
	limit       time.Duration // 0 means no limit
	since       clock.Time    // time of the last activity
	transitions uint64        // transition count at that time
}

// expired reports whether the idle limit has been reached. The busy argument is the
// number of tasks that are running or waiting for a worker.
func (i *idleTimer) expired(now clock.Time, transitions uint64, busy int) bool {
	if i.since.IsZero() || busy > 0 || transitions != i.transitions {
		i.since = now
		i.transitions = transitions
	}
	return i.limit > 0 && now.Sub(i.since) >= i.limit
}

// IdleSince returns the Unix time at which a task last ran or changed state, as in Dask.
// It returns nil while any task is running or waiting for a worker.
func (s *Session) IdleSince() any {
	if s.CountBusy() > 0 || s.idleTimer.since.IsZero() {
		return nil
	}
	return message.UnixSeconds(s.clock.Wall(s.idleTimer.since))
}

// CountBusy returns the number of tasks that are running or waiting for a worker.
func (s *Session) CountBusy() int {
	n := s.machine.Counts()
	busy := n[state.Processing] + n[state.Queued] + n[state.NoWorker] + s.machine.CountRecovering()
	busy += s.machine.CountStopping()
	if s.batches.machine != nil && (s.batches.machine.Starting() || s.batches.machine.HasJobs()) {
		busy++
	}
	if busy == 0 { // tasks that wait for no other are backing off before a retry
		return n[state.Waiting]
	}
	return busy
}

// checkIdle shuts down the scheduler if the idle timeout has expired.
func (s *Session) checkIdle() {
	expired := s.idleTimer.expired(s.now, s.machine.Transitions(), s.CountBusy())
	if !expired {
		return
	}

	s.log(hclog.Info, "idle timeout reached, shutting down scheduler", "idle-timeout", s.idleTimer.limit)

	// Ticks continue during the shutdown, and must not request it again.
	s.idleTimer.limit = 0
	s.batches.shuttingDown = true
	s.driver.Notify(IdleTimeout{})
}
