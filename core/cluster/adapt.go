package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/cluster/adaptive"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// loadTimeout is how long the scheduler may take to say how much work there is.
const loadTimeout = 10 * time.Second

// Adapt has the number of a pool's workers follow the work, from now on with these options; nil ends it. The only pool of
// a cluster has the name "". Options of an earlier call do not count any more, unless the new ones are wrong. Scale and ScaleTo end
// automatic scaling, too.
//
// More workers start as soon as the work needs them. Workers end only when they have been idle for some time: those that would have to hand
// the fewest results to others first.
func (c *LocalCluster) Adapt(name string, o *scaling.Adaptive) error {
	err := c.adapt(name, o)
	if err == nil {
		c.scheduler.RecordChange(state.Changed{Type: status.Scaled, By: ownProgram, Text: workers.DescribeAdapt(name, o)})
	}
	return err
}

func (c *LocalCluster) adapt(name string, o *scaling.Adaptive) error {
	p, _, err := c.findPool("adapt", name)
	if err != nil {
		return err
	}
	if err := p.adapt(o); err != nil {
		return fmt.Errorf("cluster %s: %w", c.options.Name, err)
	}
	c.lookAtLoad()
	return nil
}

// adapt begins automatic scaling, with the first decision at the next look at the load, or ends it.
func (p *workerPool) adapt(o *scaling.Adaptive) error {
	p.scaling.Lock()
	defer p.scaling.Unlock()
	if o == nil {
		p.controller.Stop()
		return nil
	}
	p.nextDecision = time.Time{}
	return p.controller.Start(*o)
}

// adaptive returns the options of automatic scaling; nil when the pool is scaled by hand.
func (p *workerPool) adaptive() *scaling.Adaptive {
	p.scaling.Lock()
	defer p.scaling.Unlock()
	return p.controller.Options()
}

// scaleByHand changes the number of workers, and ends automatic scaling.
func (p *workerPool) scaleByHand(e pool.Scale) {
	p.scaling.Lock()
	defer p.scaling.Unlock()
	p.controller.Stop()
	p.apply(e)
}

// lookAtLoad has the pools compared with the work at once.
func (c *LocalCluster) lookAtLoad() {
	select {
	case c.poolsChanged <- struct{}{}:
	default: // that is wanted already
	}
}

// followLoad scales the pools for which that is automatic. After each change of the pools or their workers, it also tells the scheduler which ones may still start.
func (c *LocalCluster) followLoad() {
	for {
		next := c.scaleByLoad()
		timer := time.NewTimer(time.Until(next))
		if next.IsZero() {
			timer.Stop() // no pool is scaled automatically
		}
		select {
		case <-timer.C:
		case <-c.poolsChanged:
			timer.Stop()
		case <-c.ctx.Done():
			timer.Stop()
			return
		}
	}
}

// scaleByLoad makes the decisions that are due, and returns when the next one is; zero when there is none.
func (c *LocalCluster) scaleByLoad() (next time.Time) {
	ctx, cancel := context.WithTimeout(c.ctx, loadTimeout)
	defer cancel()
	pools := c.allPools()
	host, _, _ := comm.SplitHostPort(c.scheduler.Address(), 0) // it is "" for addresses without one
	described := make([]state.WorkerPool, len(pools))
	for i, p := range pools {
		described[i] = p.describe(host)
	}
	loads, err := c.scheduler.PoolLoads(ctx, described)
	if err != nil && c.ctx.Err() == nil {
		c.log.Warn("the scheduler does not say how much work there is, so the number of workers stays", "error", err)
	}
	for i, p := range pools {
		var load *state.PoolLoad
		if err == nil {
			load = &loads[i]
		}
		if at := p.decide(load); next.IsZero() || !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// describe tells the scheduler what workers the pool has and may have. host is that of the cluster.
func (p *workerPool) describe(host string) state.WorkerPool {
	s := p.snapshot()
	d := state.WorkerPool{
		Name: p.settings.Name, Maximum: s.Target,
		Next: state.AddWorker{NThreads: p.settings.worker.NThreads, MemoryLimit: p.settings.worker.MemoryLimit, Resources: p.settings.worker.Resources},
	}
	if p.settings.onThisMachine() {
		d.Next.Host = host
	}
	joined := 0
	for _, w := range s.Workers {
		if w.State == scaling.Retiring || w.State == scaling.Closing {
			d.Ending = append(d.Ending, w.Name)
			continue
		}
		d.Workers = append(d.Workers, w.Name)
		if w.Address != "" {
			joined++
		}
	}
	p.scaling.Lock()
	defer p.scaling.Unlock()
	if o := p.controller.Options(); o != nil {
		d.Maximum, d.TargetDuration = p.controller.Maximum(), o.TargetDuration
	}
	if s.Paused {
		d.Maximum = joined // no other one starts until somebody has scaled the pool
	}
	return d
}

// decide makes a decision if one is due, and returns when the next one is; zero when the pool is scaled by hand. Without a load
// nothing is decided.
func (p *workerPool) decide(load *state.PoolLoad) (next time.Time) {
	p.scaling.Lock()
	defer p.scaling.Unlock()
	o := p.controller.Options()
	if o == nil {
		return time.Time{}
	}
	now := time.Now()
	if now.Before(p.nextDecision) {
		return p.nextDecision
	}
	p.nextDecision = now.Add(o.Interval)
	if load == nil {
		return p.nextDecision
	}
	s := p.snapshot()
	seen := adaptive.Observation{Load: *load, Target: s.Target}
	for _, w := range s.Workers {
		switch w.State {
		case scaling.Queued:
			seen.Queued = append(seen.Queued, w.Name)
		case scaling.Starting:
			seen.Starting = append(seen.Starting, w.Name)
		case scaling.Running:
			seen.Running = append(seen.Running, w.Name)
		case scaling.Retiring, scaling.Closing:
		}
	}
	if step := p.controller.Decide(seen); step.Reason != "" {
		p.apply(pool.Scale{Target: scaling.Target{Workers: step.Target}, EndFirst: step.Close, Reason: step.Reason, Automatic: true})
		if step.Target != s.Target {
			text := workers.DescribeScale(p.settings.Name, scaling.Target{Workers: step.Target}) + ": " + step.Reason
			p.scheduler.RecordChange(state.Changed{Type: status.Scaled, By: "automatic scaling", Text: text})
		}
		p.logMessage(pool.Log{Level: pool.Info, Message: fmt.Sprintf("automatic scaling from %d to %d workers: %s", s.Target, step.Target, step.Reason)})
	}
	return p.nextDecision
}
