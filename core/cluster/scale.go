package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// Scale sets the target number of workers and returns immediately; use WaitForWorkers or
// Settled to wait for the change. For a cluster with multiple pools, use
// [LocalCluster.ScaleTo].
//
// When scaling down, the workers that are cheapest to close are retired first, with ties
// going to the highest worker number. A retiring worker transfers its results to other
// workers before it exits. If no other worker can take them, it keeps running and Settled
// returns an error. Scaling to 0 stops all workers and discards their results, which are
// recomputed once workers are available again.
func (c *LocalCluster) Scale(n int) error {
	if n < 0 {
		return fmt.Errorf("cluster %s: cannot scale to %d workers: count must not be negative", c.options.Name, n)
	}

	pools, err := c.runningPools("scale")
	if err != nil {
		return err
	}
	if len(pools) > 1 {
		return fmt.Errorf("cluster %s has multiple pools (%s); use ScaleTo to scale one by name",
			c.options.Name, poolNames(pools))
	}
	return c.ScaleTo(pools[0].spec().Name, scaling.Target{Workers: n})
}

// ScaleTo is like Scale but sets the target of the named pool. In a cluster without named
// pools, name is "". It disables adaptive scaling for the pool.
func (c *LocalCluster) ScaleTo(name string, target scaling.Target) error {
	if err := c.scaleTo(name, target); err != nil {
		return err
	}

	c.scheduler.RecordChange(state.Changed{
		Type: status.Scaled,
		By:   ownProgram,
		Text: workers.DescribeScale(name, target),
	})
	return c.journal.sync(c.ctx)
}

// ownProgram identifies direct callers of the cluster's methods in the history.
const ownProgram = "the program running the cluster"

func (c *LocalCluster) scaleTo(name string, target scaling.Target) error {
	p, pools, err := c.findPool("scale", name)
	if err != nil {
		return err
	}

	n, err := p.spec().size().Workers(target)
	if err != nil {
		return fmt.Errorf("cluster %s: %w", c.options.Name, err)
	}

	othersEmpty := !slices.ContainsFunc(pools, func(o *workerPool) bool { return o != p && o.snapshot().Target > 0 })
	p.scaleManually(pool.Scale{
		Target:      target,
		DropResults: n == 0 && othersEmpty,
		Reason:      fmt.Sprintf("manually scaled to %d", n),
	})

	defer c.triggerLoadCheck()
	return p.scaleFamily(name, pools)
}

// WaitForWorkers blocks until at least n workers have joined. It returns an error if the
// cluster shuts down, workers fail to start, or ctx is done.
func (c *LocalCluster) WaitForWorkers(ctx context.Context, n int) error {
	if n < 1 {
		return fmt.Errorf("cluster %s: cannot wait for %d workers: count must be at least 1", c.options.Name, n)
	}
	return c.waitUntil(ctx, func(s progress) (bool, int) { return s.running >= n, n })
}

// Settled blocks until every pool has reached its target size. It returns the same errors
// as WaitForWorkers.
func (c *LocalCluster) Settled(ctx context.Context) error {
	return c.waitUntil(ctx, func(s progress) (bool, int) { return s.running == s.target && s.other == 0, s.target })
}

// progress compares a cluster's workers with its target.
type progress struct {
	target   int
	running  int
	queued   int   // workers waiting in a batch system's queue
	stopping int   // workers that are retiring or closing
	other    int   // all workers that are not running
	err      error // why the target cannot be reached
}

func (c *LocalCluster) progress() progress { return progressOf(c.allPools()) }

func progressOf(pools []*workerPool) (total progress) {
	for _, p := range pools {
		snapshot := p.snapshot()
		total.add(p, &snapshot)
	}
	return total
}

func (total *progress) add(p *workerPool, snapshot *pool.State) {
	total.target += snapshot.Target
	total.queued += snapshot.InQueue

	for _, w := range snapshot.Workers {
		switch w.State {
		case scaling.Running:
			total.running++
			continue
		case scaling.Retiring, scaling.Closing:
			total.stopping++
		case scaling.Queued, scaling.Starting:
		}
		total.other++
	}

	if total.err == nil {
		total.err = p.failure(snapshot)
	}
}

// failure returns the reason the pool cannot reach its target, or nil if it still can.
func (p *workerPool) failure(s *pool.State) error {
	text := s.ScaleDownProblem

	// A local worker that failed to start would fail again, so report it without waiting
	// for the retries.
	if s.StartProblem != "" && ((s.Paused && !s.ReadingLog) || s.Rejected || s.BackingOff || p.spec().isLocal()) {
		text = s.StartProblem
	}

	if text == "" {
		return nil
	}
	return errors.New(text)
}

// waitUntil blocks until done returns true. done also returns the expected worker count,
// for the error message.
func (c *LocalCluster) waitUntil(ctx context.Context, done func(progress) (bool, int)) error {
	start := time.Now()
	for {
		changed := c.changed.Next()
		status := c.Status()
		s := c.progress()
		ok, want := done(s)
		switch {
		case ok:
			return nil
		case status != running && status != starting:
			return fmt.Errorf("cluster %s: cannot wait for workers: cluster is %s", c.options.Name, status)
		case s.err != nil && s.stopping == 0:
			return fmt.Errorf("cluster %s: %w", c.options.Name, s.err)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("only %d of %d workers arrived after %v: %w",
				s.running, want, time.Since(start).Round(time.Millisecond), context.Cause(ctx))
		}
	}
}
