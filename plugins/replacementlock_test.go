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
	takes        time.Duration
	started, end time.Time
}

func (w *replacedWorker) Restart(ctx context.Context, _ string) error {
	w.started = time.Now()
	select {
	case <-time.After(w.takes):
	case <-ctx.Done():
	}

	w.end = time.Now()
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
			w := &replacedWorker{takes: takes, retiringWorker: retiringWorker{done: make(chan struct{})}}
			workers = append(workers, w)
			c.enforceLifetime(w, c.newWorkerDeadline(0))
		}

		c.background.Wait()

		together := 0
		last := time.Duration(0)
		for i, w := range workers {
			last = max(last, w.started.Sub(start)-time.Hour)
			for _, other := range workers[:i] {
				if w.started.Before(other.end) && other.started.Before(w.end) {
					together++
				}
			}
		}

		// No worker waits longer than maxTurnDuration for the stuck one.
		if limit := maxTurnDuration + 3*time.Second; together > 3 || last > limit {
			t.Errorf("%d pairs were replaced at the same time, and the last one began after %v", together, last)
		}
		if a, b := workers[0], workers[1]; a.started.Before(b.end) && b.started.Before(a.end) {
			t.Error("two workers that need a second each were replaced at the same time")
		}
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestReplacement_OOMTurnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := newReplacementLock()
		end, err := turns.await(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}

		start := time.Now()
		endOther, err := turns.await(t.Context(), oomTurnTimeout)
		if took := time.Since(start); err != nil || took != oomTurnTimeout {
			t.Errorf("waited %v, %v", took, err)
		}
		endOther() // a no-op, since it never got a turn

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if _, err := turns.await(ctx, 0); err == nil {
			t.Error("two workers have their turn")
		}

		end()
		end, err = turns.await(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		end()
	})
}
