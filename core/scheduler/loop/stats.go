package loop

import "time"

// Load describes how busy the loop is.
type Load struct {
	// Saturation is the fraction of the last 250ms that the loop was busy, from 0 to 1.
	Saturation float64

	// Busy is the total busy time since startup. Longest is the longest time spent on a
	// single batch.
	Busy, Longest time.Duration

	// RecentMax is like Longest, but covers only the last 30 to 60 seconds.
	RecentMax time.Duration

	// Batches is the number of batches since startup. Items is the number of messages and
	// other work items they contained.
	Batches, Items int64
}

// loopStats measures the loop's load.
type loopStats struct {
	total Load // RecentMax is not set

	// Longest batch in the current and previous windows. Reading does not reset them, so
	// multiple monitors can coexist.
	windowMax, prevWindowMax time.Duration
	windowStart              time.Time

	// State as of the last call to updateSaturation.
	sampledAt   time.Time
	sampledBusy time.Duration
}

// recentMaxWindow is the length of the window over which the longest batch is tracked.
const recentMaxWindow = 30 * time.Second

// Load returns the current measurements.
func (s *loopStats) Load() Load {
	load := s.total
	load.RecentMax = max(s.windowMax, s.prevWindowMax)
	return load
}

// recordTurn records a turn that took d.
func (s *loopStats) recordTurn(d time.Duration, items int) {
	s.total.Busy += d
	s.total.Batches++
	s.total.Items += int64(items)
	s.total.Longest = max(s.total.Longest, d)
	s.windowMax = max(s.windowMax, d)
}

// updateSaturation samples the saturation and starts a new window if the current one has
// elapsed.
func (s *loopStats) updateSaturation(now time.Time) {
	if span := now.Sub(s.sampledAt); !s.sampledAt.IsZero() && span > 0 {
		s.total.Saturation = min(1, float64(s.total.Busy-s.sampledBusy)/float64(span))
	}

	s.sampledAt = now
	s.sampledBusy = s.total.Busy

	if now.Sub(s.windowStart) >= recentMaxWindow {
		s.windowStart = now
		s.prevWindowMax = s.windowMax
		s.windowMax = 0
	}
}

// Load returns how busy the loop is.
func (l *Loop) Load() Load { return l.stats.Load() }
