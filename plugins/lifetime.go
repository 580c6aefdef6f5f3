package plugins

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/worker"
)

// retireTimeout is how long a worker has to transfer its results and exit once its
// lifetime expires.
const retireTimeout = 2 * time.Minute

// random returns the staggered lifetime for one worker. r is a random number in [0, 1).
func (l Lifetime) random(r float64) time.Duration {
	return max(0, l.Duration+time.Duration((2*r-1)*float64(l.Stagger)))
}

// enforceLifetime stops or restarts a worker when its lifetime expires. Its goroutine
// returns when the worker exits or Close is called.
func (c *WorkerClasses) enforceLifetime(w worker.Handle) {
	lifetime := c.settings.Lifetime
	if lifetime.Duration <= 0 {
		return
	}
	c.background.Go(func() {
		for {
			timer := time.NewTimer(lifetime.random(rand.Float64()))
			select {
			case <-timer.C:
			case <-w.Done():
				timer.Stop()
				return
			case <-c.closing.Done():
				timer.Stop()
				return
			}
			if !c.endLifetime(w, lifetime.Restart) {
				return
			}
		}
	})
}

// endLifetime stops or restarts an expired worker and reports whether it is still
// running. Errors during Close are not logged, since Close stops the worker anyway.
func (c *WorkerClasses) endLifetime(w worker.Handle, restart bool) (running bool) {
	endTurn, err := c.turns.await(c.closing, 0)
	if err != nil {
		return false // Close stops the worker
	}
	defer endTurn()
	ctx, cancel := context.WithTimeout(c.closing, retireTimeout)
	defer cancel()
	c.settings.Logger.Info("worker lifetime expired", "worker", w.Name(), "restart", restart)
	if r, ok := w.(worker.Restarter); ok && restart {
		err := r.Restart(ctx, "worker-lifetime-reached")
		switch {
		case err == nil:
			return true
		case c.closing.Err() != nil:
			return false
		}
		c.settings.Logger.Warn("failed to restart worker after its lifetime expired", "worker", w.Name(), "error", err)
		return !hasEnded(w)
	}
	if err := w.Stop(ctx, "worker-lifetime-reached"); err != nil && c.closing.Err() == nil {
		c.settings.Logger.Warn("failed to stop worker after its lifetime expired", "worker", w.Name(), "error", err)
	}
	return false
}
