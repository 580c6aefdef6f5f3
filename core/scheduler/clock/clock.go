// Package clock measures the time for which the scheduler has been running.
//
// While the scheduler is paused, as by SIGSTOP, a suspended laptop or a very long step of its loop, peers cannot
// register and their messages stay unread. A timeout on the wall clock would blame them for that, so timeouts use
// [Time] instead. Wall time remains for what users see, and for limits that others enforce, such as a job's.
//
// The package reads no clock itself.
package clock

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Time is a reading of a [Clock]: Unix time in nanoseconds, less all pauses. Its methods are those of [time.Time].
// The zero Time lies decades before any reading, and means "never".
type Time int64

// Add returns t+d, or the latest Time if that would overflow.
func (t Time) Add(d time.Duration) Time {
	if d > 0 && t > math.MaxInt64-Time(d) {
		return math.MaxInt64
	}
	return t + Time(d)
}

// Sub returns t-u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// Before reports whether t is earlier than u.
func (t Time) Before(u Time) bool { return t < u }

// After reports whether t is later than u.
func (t Time) After(u Time) bool { return t > u }

// Compare returns -1, 0 or 1 if t is before, at or after u.
func (t Time) Compare(u Time) int { return cmp.Compare(t, u) }

// IsZero reports whether t is unset.
func (t Time) IsZero() bool { return t == 0 }

// maxPauses limits the pauses that a Clock remembers. An older wall time is then converted as if it were more recent.
const maxPauses = 64

// Clock converts between wall time and [Time]. Its owner decides what counts as a pause. The zero Clock has never
// paused. It is not safe for concurrent use.
type Clock struct {
	wall   int64   // latest argument of Advance or Skip, in Unix nanoseconds
	behind int64   // total length of the pauses
	pauses []pause // oldest first
}

// A pause is a period of wall time, in Unix nanoseconds, that does not count.
type pause struct{ start, end int64 }

// Advance moves the clock to a wall time. If the system's clock was set back, it stands still instead.
func (c *Clock) Advance(wall time.Time) {
	next := wall.UnixNano()
	if next < c.wall {
		c.behind -= c.wall - next
		c.pauses = nil // they are on the old scale
	}
	c.wall = next
}

// Skip is like Advance, but the time since the previous call is a pause.
func (c *Clock) Skip(wall time.Time) {
	start := c.wall
	c.Advance(wall)
	if c.wall <= start {
		return
	}

	c.behind += c.wall - start
	if n := len(c.pauses); n > 0 && c.pauses[n-1].end == start {
		c.pauses[n-1].end = c.wall
		return
	}

	if len(c.pauses) == maxPauses {
		c.pauses = slices.Delete(c.pauses, 0, 1)
	}
	c.pauses = append(c.pauses, pause{start, c.wall})
}

// Now returns the reading after the latest Advance or Skip.
func (c *Clock) Now() Time { return Time(c.wall - c.behind) }

// At returns the reading at a wall time. It lets other goroutines record plain wall times.
func (c *Clock) At(wall time.Time) Time {
	at := wall.UnixNano()
	behind := c.behind
	for i := len(c.pauses) - 1; i >= 0 && c.pauses[i].end > at; i-- {
		behind -= c.pauses[i].end - max(c.pauses[i].start, at)
	}
	return Time(at - behind)
}

// Since returns how much time has counted since a wall time.
func (c *Clock) Since(wall time.Time) time.Duration { return c.Now().Sub(c.At(wall)) }

// SincePause returns the time since the latest pause ended. It is very long if there was none.
func (c *Clock) SincePause() time.Duration {
	if len(c.pauses) == 0 {
		return math.MaxInt64
	}
	return time.Duration(c.wall - c.pauses[len(c.pauses)-1].end)
}

// Wall returns the wall time of a reading, for display. The zero Time gives the zero [time.Time].
func (c *Clock) Wall(t Time) time.Time {
	if t.IsZero() {
		return time.Time{}
	}

	at := int64(t) + c.behind
	for i := len(c.pauses) - 1; i >= 0 && c.pauses[i].end > at; i-- {
		at -= c.pauses[i].end - c.pauses[i].start
	}
	return time.Unix(0, at)
}
