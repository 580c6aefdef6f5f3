// Package lease cancels the holders of a client's locks before the scheduler can grant them to others.
package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrLost means that a lock may have passed to another holder.
var ErrLost = errors.New("lock lost")

// A Lease is the time for which the scheduler is certain to keep a client's locks. The zero value never
// expires. It is safe for concurrent use.
type Lease struct {
	mu       sync.Mutex
	duration time.Duration // 0 means no limit
	renewed  time.Time
	timer    *time.Timer
	holds    map[*Hold]struct{}
}

// Renew makes the lease last for d from a time in the past. It does not revive holds that have expired.
func (l *Lease) Renew(from time.Time, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.expireLocked()
	l.duration = d
	if from.After(l.renewed) {
		l.renewed = from
	}
	l.setTimerLocked()
}

// Age returns the time since the last renewal.
func (l *Lease) Age() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ageLocked()
}

// ageLocked also reads the wall clock, because the monotonic one stops while the machine is suspended.
func (l *Lease) ageLocked() time.Duration {
	return max(time.Since(l.renewed), time.Since(l.renewed.Round(0)))
}

func (l *Lease) setTimerLocked() {
	if l.timer != nil {
		l.timer.Stop()
	}
	if l.duration > 0 && len(l.holds) > 0 {
		l.timer = time.AfterFunc(l.duration-l.ageLocked(), l.expire)
	}
}

func (l *Lease) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked()
}

func (l *Lease) expireLocked() {
	if l.duration > 0 && len(l.holds) > 0 && l.ageLocked() >= l.duration {
		l.endAllLocked(fmt.Errorf("%w: no contact with the scheduler for %v; to allow longer outages, raise "+
			"scheduler.worker-grace for tasks or scheduler.client-grace for programs", ErrLost, l.duration))
	}
}

// EndAll ends all holds.
func (l *Lease) EndAll(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.expireLocked()
	l.endAllLocked(cause)
}

func (l *Lease) endAllLocked(cause error) {
	for h := range l.holds {
		h.cancel(cause)
	}
	clear(l.holds)
}

// Hold starts a hold, which is lost when the lease expires.
func (l *Lease) Hold() *Hold {
	h := &Hold{lease: l}
	h.ctx, h.cancel = context.WithCancelCause(context.Background())

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.holds == nil {
		l.holds = map[*Hold]struct{}{}
	}
	l.holds[h] = struct{}{}
	l.setTimerLocked()
	return h
}
