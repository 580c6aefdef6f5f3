package plugins

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// replacedWorker takes a while to restart, and records when each restart starts and finishes.
type replacedWorker struct {
	retiringWorker
	takes           time.Duration
	started, unlock time.Time
}

func (w *replacedWorker) Restart(ctx context.Context, _ string) error {
	w.started = time.Now()
	select {
	case <-time.After(w.takes):
	case <-ctx.Done():
	}

	w.unlock = time.Now()
	close(w.done)
	return nil
}

func TestReplacement_Sequential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := NewWorkerClasses(Settings{
			Lifetime: Lifetime{Duration: time.Hour, Restart: true},
			Logger:   hclog.NewNullLogger(),
		})
		if err != nil {
			t.Fatal(err)
		}

		start := time.Now()
		var workers []*replacedWorker
		for _, takes := range []time.Duration{time.Second, time.Second, time.Minute, time.Second} {
			w := &replacedWorker{takes: takes, done: make(chan struct{})}
			workers = append(workers, w)
			c.enforceLifetime(w, c.newWorkerDeadline(0))
		}

		c.background.Wait()

		together := 0
		last := time.Duration(0)
		for i, w := range workers {
			last = max(last, w.started.Sub(start)-time.Hour)
			for _, other := range workers[:i] {
				if w.started.Before(other.unlock) && other.started.Before(w.unlock) {
					together++
				}
			}
		}

		// No worker waits longer than maxLockHold for the stuck one.
		if limit := maxLockHold + 3*time.Second; together > 3 || last > limit {
			t.Errorf("%d pairs were replaced at the same time, and the last one began after %v", together, last)
		}
		if a, b := workers[0], workers[1]; a.started.Before(b.unlock) && b.started.Before(a.unlock) {
			t.Error("two workers that need a second each were replaced at the same time")
		}
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestReplacement_OOMLockTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock := newReplacementLock()
		unlock, err := lock.await(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}

		start := time.Now()
		unlockOther, err := lock.await(t.Context(), oomLockTimeout)
		if took := time.Since(start); err != nil || took != oomLockTimeout {
			t.Errorf("waited %v, %v", took, err)
		}
		unlockOther() // a no-op, since it never got the lock

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if _, err := lock.await(ctx, 0); err == nil {
			t.Error("two workers hold the lock")
		}

		unlock()
		unlock, err = lock.await(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		unlock()
	})
}
