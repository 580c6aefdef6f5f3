// Package awake measures time without the periods in which this process was suspended, as by SIGSTOP.
package awake

import (
	"sync"
	"time"
)

// maxGap is the most that counts between two readings of a clock. It is not zero,
// so that time still passes for a process that is too busy to read its clock punctually.
const maxGap = time.Second

// A Clock assumes that the process was suspended if it is not read for a second. It is not safe for concurrent use.
type Clock struct {
	start, read time.Time
	suspended   time.Duration // between start and read
}

// Start returns a clock that starts now.
func Start() Clock {
	now := time.Now()
	return Clock{start: now, read: now}
}

// Elapsed returns how long the process has been awake since Start.
func (c *Clock) Elapsed() time.Duration {
	now := time.Now()
	c.suspended += max(0, now.Sub(c.read)-maxGap)
	c.read = now
	return now.Sub(c.start) - c.suspended
}

// A Timer is like a [time.Timer] that runs on a [Clock].
type Timer struct {
	duration time.Duration
	f        func()

	mu    sync.Mutex
	clock Clock
	tick  *time.Timer // nil once the timer has fired or was stopped
}

// AfterFunc calls f in its own goroutine once the process has been awake for d.
func AfterFunc(d time.Duration, f func()) *Timer {
	t := &Timer{duration: d, f: f, clock: Start()}
	t.mu.Lock()
	defer t.mu.Unlock()

	t.tick = time.AfterFunc(min(d, maxGap/2), t.check)
	return t
}

func (t *Timer) check() {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch left := t.duration - t.clock.Elapsed(); {
	case t.tick == nil:
	case left > 0:
		t.tick.Reset(min(left, maxGap/2))
	default:
		t.tick = nil
		go t.f()
	}
}

// Stop reports whether it kept the timer from firing.
func (t *Timer) Stop() bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.tick == nil {
		return false
	}

	t.clock.Elapsed() // notices a suspension that has just ended
	t.tick.Stop()
	t.tick = nil
	return true
}

// Suspended returns how long the process was suspended while the timer was running.
func (t *Timer) Suspended() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.tick != nil {
		t.clock.Elapsed()
	}
	return t.clock.suspended
}
