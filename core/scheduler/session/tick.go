package session

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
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
	at                clock.Time
	unfinished        bool
	unresponsiveHosts []string
}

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
	s.surveyWorkers()
	s.expireClients()
	s.tickUploads()

	s.Apply(state.Tick{BatchBacklog: s.hasBatchBacklog()})

	s.coordination.absentHosts = s.absentHosts()
	s.Coordinate(coord.Tick{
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
