package engine

import (
	"sync"
	"time"
)

// ticks measures how regularly the worker is scheduled. A late tick means that the
// process was starved of CPU time.
type ticks struct {
	mu       sync.Mutex
	count    int64
	previous time.Time
	interval time.Duration // between the last two ticks
	longest  time.Duration // longest interval since the last call to takeLongest
}

func (t *ticks) add(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.count++
	if !t.previous.IsZero() {
		t.interval = now.Sub(t.previous)
		t.longest = max(t.longest, t.interval)
	}
	t.previous = now
}

// interrupt excludes the current interval, because the worker is about to sleep intentionally.
func (t *ticks) interrupt() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.previous = time.Time{}
}

// last returns the tick count and the most recent interval.
func (t *ticks) last() (count int64, interval time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count, t.interval
}

// takeLongest returns the longest interval since the previous call, including the one in
// progress.
func (t *ticks) takeLongest(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	longest := t.longest
	t.longest = 0
	if !t.previous.IsZero() {
		longest = max(longest, now.Sub(t.previous))
	}
	return longest
}
