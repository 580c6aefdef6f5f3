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
func (a *agent) Scale(n int) error {
	if n < 0 {
		return fmt.Errorf("cluster %s: cannot scale to %d workers: count must not be negative", a.options.Name, n)
	}

	pools, err := a.runningPools("scale")
	if err != nil {
		return err
	}
	if len(pools) > 1 {
		return fmt.Errorf("cluster %s has multiple pools (%s); use ScaleTo to scale one by name",
			a.options.Name, poolNames(pools))
	}
	return a.ScaleTo(pools[0].spec().Name, scaling.Target{Workers: n})
}

// ScaleTo is like Scale but sets the target of the named pool. In a cluster without named
// pools, name is "". It disables adaptive scaling for the pool.
func (a *agent) ScaleTo(name string, target scaling.Target) error {
	if err := a.scaleTo(name, target); err != nil {
		return err
	}

	a.scheduler.RecordChange(state.Changed{
		Type: status.Scaled,
		By:   ownProgram,
		Text: workers.DescribeScale(name, target),
	})
	return a.journal.sync(a.ctx)
}

// ownProgram identifies direct callers of the cluster's methods in the history.
const ownProgram = "the program running the cluster"

func (a *agent) scaleTo(name string, target scaling.Target) error {
	p, pools, err := a.findPool("scale", name)
	if err != nil {
		return err
	}

	n, err := p.spec().size().Workers(target)
	if err != nil {
		return fmt.Errorf("cluster %s: %w", a.options.Name, err)
	}

	othersEmpty := !slices.ContainsFunc(pools, func(o *workerPool) bool { return o != p && o.snapshot().Target > 0 })
	p.scaleManually(pool.Scale{
		Target:      target,
		DropResults: n == 0 && othersEmpty,
		Reason:      fmt.Sprintf("manually scaled to %d", n),
	})

	defer a.triggerLoadCheck()
	return p.scaleFamily(name, pools)
}

// WaitForWorkers blocks until at least n workers have joined. It returns an error if the
// cluster shuts down, workers fail to start, or ctx is done.
func (a *agent) WaitForWorkers(ctx context.Context, n int) error {
	if n < 1 {
		return fmt.Errorf("cluster %s: cannot wait for %d workers: count must be at least 1", a.options.Name, n)
	}
	return a.waitUntil(ctx, func(s progress) (bool, int) { return s.running >= n, n })
}

// Settled blocks until every pool has reached its target size. It returns the same errors
// as WaitForWorkers.
func (a *agent) Settled(ctx context.Context) error {
	return a.waitUntil(ctx, func(s progress) (bool, int) { return s.running == s.target && s.other == 0, s.target })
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

func (a *agent) progress() progress { return progressOf(a.allPools()) }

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
		if !s.Rejected {
			return pool.StartError{Err: errors.New(text)}
		}
	}

	if text == "" {
		return nil
	}
	return errors.New(text)
}

// waitUntil blocks until done returns true. done also returns the expected worker count,
// for the error message.
func (a *agent) waitUntil(ctx context.Context, done func(progress) (bool, int)) error {
	start := time.Now()
	for {
		changed := a.changed.Next()
		status := a.Status()
		s := a.progress()
		ok, want := done(s)
		switch {
		case ok:
			return nil
		case status != running && status != starting:
			return fmt.Errorf("cluster %s: cannot wait for workers: cluster is %s", a.options.Name, status)
		case s.err != nil && s.stopping == 0:
			return fmt.Errorf("cluster %s: %w", a.options.Name, s.err)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("only %d of %d workers arrived after %v: %w",
				s.running, want, time.Since(start).Round(time.Millisecond), context.Cause(ctx))
		}
	}
}
