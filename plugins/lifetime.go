package plugins

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// retireTimeout is how long a worker has to transfer its results and exit once its
// lifetime expires.
const retireTimeout = 2 * time.Minute

// random returns the staggered lifetime for one worker. r is a random number in [0, 1).
func (l Lifetime) random(r float64) time.Duration {
	return max(0, l.Duration+time.Duration((2*r-1)*float64(l.Stagger)))
}

// Within returns how long a worker runs, on average, in a job with the given time limit. Zero
// means no limit.
func (l Lifetime) Within(limit time.Duration) time.Duration {
	if limit <= 0 || (l.Duration > 0 && l.Duration < limit) {
		return max(l.Duration, 0)
	}
	return limit
}

// workerDeadline tracks when a worker will stop, so that each of its processes can tell the scheduler.
type workerDeadline struct {
	total  time.Duration             // see worker.StartOptions.Lifetime
	job    time.Time                 // when its job reaches the time limit; zero if unknown
	length time.Duration             // of its current lifetime
	expiry atomic.Pointer[time.Time] // when its current lifetime expires; nil if never
}

// newWorkerDeadline returns the end of a worker that starts now, in a job with the given time limit.
func (c *WorkerClasses) newWorkerDeadline(limit time.Duration) *workerDeadline {
	if end, err := strconv.ParseInt(os.Getenv("SLURM_JOB_END_TIME"), 10, 64); err == nil { // since Slurm 23.02
		if left := time.Until(time.Unix(end, 0)); left > 0 && (limit <= 0 || left < limit) {
			limit = left
		}
	}

	e := &workerDeadline{total: c.settings.Lifetime.Within(limit)}
	if limit > 0 {
		e.job = time.Now().Add(limit)
	}

	e.renew(c.settings.Lifetime)
	return e
}

// renew begins a new lifetime. It is enforced from when the worker has joined, so the
// expiry is slightly early.
func (e *workerDeadline) renew(l Lifetime) {
	if l.Duration > 0 {
		e.length = l.random(rand.Float64())
		e.expiry.Store(new(time.Now().Add(e.length)))
	}
}

// addTo returns o with the worker's current end.
func (e *workerDeadline) addTo(o worker.StartOptions) worker.StartOptions {
	o.Lifetime = e.total
	o.StopsAt = e.job
	if expiry := e.expiry.Load(); expiry != nil && (e.job.IsZero() || expiry.Before(e.job)) {
		o.StopsAt = *expiry
	}
	return o
}

// enforceLifetime stops or restarts a worker when its lifetime expires. Its goroutine
// returns when the worker exits or Close is called.
func (c *WorkerClasses) enforceLifetime(w worker.Handle, end *workerDeadline) {
	lifetime := c.settings.Lifetime
	if lifetime.Duration <= 0 {
		return
	}

	c.background.Go(func() {
		for {
			timer := time.NewTimer(end.length)
			select {
			case <-timer.C:
			case <-w.Done():
				timer.Stop()
				return
			case <-c.closing.Done():
				timer.Stop()
				return
			}

			end.renew(lifetime) // for the process that a restart launches
			if !c.expireWorker(w, lifetime.Restart) {
				return
			}
		}
	})
}

// expireWorker stops or restarts an expired worker and reports whether it is still
// running. Errors during Close are not logged, since Close stops the worker anyway.
func (c *WorkerClasses) expireWorker(w worker.Handle, restart bool) (running bool) {
	unlock, err := c.replacementLock.await(c.closing, 0)
	if err != nil {
		return false // Close stops the worker
	}
	defer unlock()

	ctx, cancel := context.WithTimeout(c.closing, retireTimeout)
	defer cancel()

	c.settings.Logger.Info("worker lifetime expired", "worker", w.Name(), "restart", restart)

	if r, ok := w.(hosting.Restarter); ok && restart {
		err := r.Restart(ctx, "worker-lifetime-reached")
		if err == nil {
			return true
		}
		if c.closing.Err() != nil {
			return false
		}

		c.settings.Logger.Warn("failed to restart worker after its lifetime expired", "worker", w.Name(), "error", err)
		return !hasExited(w)
	}

	if err := w.Stop(ctx, "worker-lifetime-reached"); err != nil && c.closing.Err() == nil {
		c.settings.Logger.Warn("failed to stop worker after its lifetime expired", "worker", w.Name(), "error", err)
	}

	return false
}
