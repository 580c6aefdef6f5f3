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

// Scale sets how many workers there should be and returns at once; see
// WaitForWorkers and Settled. The workers that are the cheapest to close end first, and among equals those with the highest
// numbers, after they have handed their results to others. A worker whose results no other worker can
// take stays, and Settled returns an error that says so. With 0 all workers end and their
// results are lost: they are computed again when there are workers. A cluster with several pools needs [LocalCluster.ScaleTo].
func (c *LocalCluster) Scale(n int) error {
	if n < 0 {
		return fmt.Errorf("cluster %s: cannot scale to %d workers; give 0 or more", c.options.Name, n)
	}
	pools, err := c.runningPools("scale")
	if err != nil {
		return err
	}
	if len(pools) > 1 {
		return fmt.Errorf("cluster %s has the pools %s; use ScaleTo, which takes the name of one", c.options.Name, poolNames(pools))
	}
	return c.ScaleTo(pools[0].settings.Name, scaling.Target{Workers: n})
}

// ScaleTo sets how many workers a pool should have, and returns at once, as Scale does. The only pool of a cluster has
// the name "". It ends automatic scaling.
func (c *LocalCluster) ScaleTo(name string, target scaling.Target) error {
	err := c.scaleTo(name, target)
	if err == nil {
		c.scheduler.RecordChange(state.Changed{Type: status.Scaled, By: ownProgram, Text: workers.DescribeScale(name, target)})
	}
	return err
}

// ownProgram is who calls the methods of a cluster, for its history.
const ownProgram = "the program that runs the cluster"

func (c *LocalCluster) scaleTo(name string, target scaling.Target) error {
	p, pools, err := c.findPool("scale", name)
	if err != nil {
		return err
	}
	n, err := p.size.Workers(target)
	if err != nil {
		return fmt.Errorf("cluster %s: %w", c.options.Name, err)
	}
	othersEmpty := !slices.ContainsFunc(pools, func(o *workerPool) bool { return o != p && o.snapshot().Target > 0 })
	p.scaleByHand(pool.Scale{Target: target, DropResults: n == 0 && othersEmpty, Reason: fmt.Sprintf("somebody has scaled it to %d", n)})
	c.lookAtLoad()
	return nil
}

// WaitForWorkers returns when at least n workers have joined. It fails when the
// cluster ends, when workers cannot be started, or with ctx.
func (c *LocalCluster) WaitForWorkers(ctx context.Context, n int) error {
	if n < 1 {
		return fmt.Errorf("cluster %s: cannot wait for %d workers; give 1 or more", c.options.Name, n)
	}
	return c.waitUntil(ctx, func(s progress) (bool, int) { return s.running >= n, n })
}

// Settled returns when the numbers of workers are what Scale asked for, with the same
// errors as WaitForWorkers.
func (c *LocalCluster) Settled(ctx context.Context) error {
	return c.waitUntil(ctx, func(s progress) (bool, int) { return s.running == s.target && s.other == 0, s.target })
}

// progress is how far a cluster is from the number of workers that it should have.
type progress struct {
	target, running int
	queued          int   // workers that wait in the queue of a batch system
	ending          int   // workers that retire or close
	other           int   // workers in any other state than running
	err             error // why the target cannot be reached
}

func (c *LocalCluster) progress() (s progress) {
	for _, p := range c.allPools() {
		state := p.snapshot()
		s.target += state.Target
		s.queued += state.InQueue
		for _, w := range state.Workers {
			switch w.State {
			case scaling.Running:
				s.running++
				continue
			case scaling.Retiring, scaling.Closing:
				s.ending++
			case scaling.Queued, scaling.Starting:
			}
			s.other++
		}
		if s.err == nil {
			s.err = p.failure(&state)
		}
	}
	return s
}

// failure says why a pool does not reach its target; nil if it may.
func (p *workerPool) failure(s *pool.State) error {
	text := s.ScaleDownProblem
	// A worker of this process that cannot start would not start a second later either, so nobody has to wait for that.
	if s.StartProblem != "" && (s.Paused || p.settings.isLocal()) {
		text = s.StartProblem
	}
	if text == "" {
		return nil
	}
	return errors.New(text)
}

// waitUntil waits until done returns true. Its second result is the number of workers for the error.
func (c *LocalCluster) waitUntil(ctx context.Context, done func(progress) (bool, int)) error {
	start := time.Now()
	for {
		changed := c.changed.Next()
		status, s := c.Status(), c.progress()
		ok, want := done(s)
		switch {
		case ok:
			return nil
		case status != running && status != starting:
			return fmt.Errorf("cluster %s: no workers to wait for, it is %s", c.options.Name, status)
		case s.err != nil && s.ending == 0:
			return fmt.Errorf("cluster %s: %w", c.options.Name, s.err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("only %d of %d workers arrived after %v: %w", s.running, want, time.Since(start).Round(time.Millisecond), context.Cause(ctx))
		}
	}
}
