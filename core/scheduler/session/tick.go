package session

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
)

// TickInterval is how often the driver must call [Session.Tick].
const TickInterval = 250 * time.Millisecond

// maxTickGap is the longest time between ticks for which the scheduler is assumed to have been running.
const maxTickGap = 8 * TickInterval

// maxExpiredPerTick limits the workers that one tick removes for one reason, which keeps its turn short.
const maxExpiredPerTick = 200

// workerSurvey holds the result of the last tick that visited all workers.
type workerSurvey struct {
	at                time.Time
	unfinished        bool
	unresponsiveHosts []string
}

// Tick enforces all timeouts.
func (s *Session) Tick() {
	var suspended time.Duration
	if gap := s.now.Sub(s.lastTick); !s.lastTick.IsZero() && gap > maxTickGap {
		suspended = gap
		s.extendDeadlines(suspended)
	}
	s.lastTick = s.now

	s.expireAbsences()
	s.surveyWorkers()
	s.expireClients()
	s.tickUploads()

	s.Apply(state.Tick{BatchBacklog: s.hasBatchBacklog()})

	s.coordination.absentHosts = s.absentHosts()
	s.Coordinate(coord.Tick{
		Stopped:           suspended,
		UnresponsiveHosts: s.survey.unresponsiveHosts,
		AbsentHosts:       s.coordination.absentHosts,
	})

	s.expireStartingNannies()
	s.tickBatches()
	s.checkIdle()
}

func (s *Session) surveyWorkers() {
	if !s.survey.unfinished && s.now.Sub(s.survey.at).Abs() < state.SurveyInterval(len(s.workers)) {
		return
	}

	s.survey.at = s.now
	s.survey.unfinished = s.expireWorkers()
	s.survey.unresponsiveHosts = s.unresponsiveHosts()
}

// extendDeadlines accounts for time during which the scheduler was suspended or too busy to read.
// Peers could not reconnect then, and the messages that they sent are still unread.
func (s *Session) extendDeadlines(d time.Duration) {
	s.pauseEnd = s.now
	s.Apply(state.Paused{Duration: d})

	for _, w := range s.workers {
		w.advanceLastSeen(min(d, max(s.now.Sub(w.LastSeen()), 0))) // a message may have been read since
	}
	for address, n := range s.startingNannies {
		n.since = n.since.Add(d)
		s.startingNannies[address] = n
	}

	for _, c := range s.clients {
		c.advanceLastSeen(min(d, max(s.now.Sub(c.LastSeen()), 0)))
		c.disconnectedAt = c.disconnectedAt.Add(d)
		c.revokedAt = c.revokedAt.Add(d)
	}
	s.uploads.survivorDeadline = s.uploads.survivorDeadline.Add(d)
	s.idleTimer.since = s.idleTimer.since.Add(d)
}
