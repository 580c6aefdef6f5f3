package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

// HeartbeatInterval returns the seconds between a worker's heartbeats in a cluster of n workers. As in
// Dask, the scheduler receives at most 200 per second.
func HeartbeatInterval(n int) float64 {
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

// maxSurveyedPerTick is the size of the largest cluster whose workers are all visited on every tick.
const maxSurveyedPerTick = 250

// SurveyInterval returns the shortest time between two ticks that visit all n workers. Visiting them more
// often would show little, since their heartbeats are many seconds apart.
func SurveyInterval(n int) time.Duration {
	if n <= maxSurveyedPerTick {
		return 0
	}
	return 900 * time.Millisecond // every fourth tick, even if that is slightly early
}

// isSurveyDue reports whether the current tick visits all workers.
func (m *Machine) isSurveyDue() bool {
	ix := &m.workers
	if m.event.now.Sub(ix.lastSurvey).Abs() < SurveyInterval(len(ix.list)) {
		return false
	}

	ix.lastSurvey = m.event.now
	return true
}

// heartbeatAt returns when w's latest heartbeat arrived. What a heartbeat says is no evidence of anything later.
func (s *shared) heartbeatAt(w *worker) clock.Time { return s.clock.At(w.lastHeartbeat) }
