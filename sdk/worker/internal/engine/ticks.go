package engine

import (
	"sync"
	"time"
)

// ticks measures how regularly the worker gets to run. A late tick means that the
// process had too little processor time.
type ticks struct {
	mu       sync.Mutex
	count    int64
	previous time.Time
	interval time.Duration // between the last two ticks
	longest  time.Duration // interval since the last call of takeLongest
}

func (t *ticks) add(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count++; !t.previous.IsZero() {
		t.interval = now.Sub(t.previous)
		t.longest = max(t.longest, t.interval)
	}
	t.previous = now
}

// interrupt has the time until the next tick not count, since the worker sleeps on purpose.
func (t *ticks) interrupt() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.previous = time.Time{}
}

// last returns how many ticks there were, and the time between the last two.
func (t *ticks) last() (count int64, interval time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count, t.interval
}

// takeLongest returns the longest time between two ticks since its last call. The
// interval that has not ended yet counts too.
func (t *ticks) takeLongest(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	longest := t.longest
	if t.longest = 0; !t.previous.IsZero() {
		longest = max(longest, now.Sub(t.previous))
	}
	return longest
}
