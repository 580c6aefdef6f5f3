package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/cluster/adaptive"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// loadTimeout limits how long to wait for the scheduler to report its load.
const loadTimeout = 10 * time.Second

// shortageInterval is how often a manually scaled pool that lacks workers tells the scheduler why.
const shortageInterval = time.Second

// Adapt enables adaptive scaling for the named pool, or disables it if o is nil. In a
// cluster without named pools, name is "". The options replace those from any earlier
// call; if they are invalid, the earlier ones stay in effect. Scale and ScaleTo also
// disable adaptive scaling.
//
// Workers are added as soon as the load requires them, but removed only after they have
// been idle for some time. Workers with the fewest results to transfer are removed first.
func (a *agent) Adapt(name string, o *scaling.Adaptive) error {
	if err := a.adapt(name, o); err != nil {
		return err
	}

	a.scheduler.RecordChange(state.Changed{Type: status.Scaled, By: ownProgram, Text: workers.DescribeAdapt(name, o)})
	return a.journal.sync(a.ctx)
}

func (a *agent) adapt(name string, o *scaling.Adaptive) error {
	p, pools, err := a.findPool("adapt", name)
	if err != nil {
		return err
	}
	if err := p.adapt(o); err != nil {
		return fmt.Errorf("cluster %s: %w", a.options.Name, err)
	}

	defer a.triggerLoadCheck()
	if o == nil {
		return nil
	}
	return p.scaleFamily(name, pools)
}

// adapt enables adaptive scaling, or disables it if o is nil. The first decision is made
// at the next load check.
func (p *workerPool) adapt(o *scaling.Adaptive) error {
	p.scaling.Lock()
	defer p.scaling.Unlock()

	if o == nil {
		p.controller.Stop()
	} else if err := p.controller.Start(*o); err != nil {
		return err
	}

	p.nextDecision = time.Time{}
	p.setAdapting(p.controller.Options())
	p.apply(pool.Tick{}) // saves the options
	return nil
}

// setAdapting sets the adaptive options that are saved with the pool's next event.
func (p *workerPool) setAdapting(o *scaling.Adaptive) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.adapting = o
}

// adaptive returns the adaptive scaling options, or nil if the pool is scaled manually.
func (p *workerPool) adaptive() *scaling.Adaptive {
	p.scaling.Lock()
	defer p.scaling.Unlock()
	return p.controller.Options()
}

// scaleManually changes the number of workers and disables adaptive scaling.
func (p *workerPool) scaleManually(e pool.Scale) {
	p.scaling.Lock()
	defer p.scaling.Unlock()
	p.controller.Stop()
	p.setAdapting(nil)
	p.apply(e)
}

// triggerLoadCheck triggers an immediate load check.
func (a *agent) triggerLoadCheck() {
	select {
	case a.poolsChanged <- struct{}{}:
	default: // a check is already pending
	}
}

// runAutoscaler scales the adaptive pools. Whenever pools or workers change, it also reports
// to the scheduler which workers may still start.
func (a *agent) runAutoscaler() {
	for {
		next := a.scaleByLoad()
		timer := time.NewTimer(time.Until(next))
		if next.IsZero() {
			timer.Stop() // no pool needs another check
		}

		select {
		case <-timer.C:
		case <-a.poolsChanged:
			timer.Stop()
		case <-a.ctx.Done():
			timer.Stop()
			return
		}
	}
}

// scaleByLoad makes any scaling decisions that are due. It returns the time of the next
// one, or the zero time if there is none.
func (a *agent) scaleByLoad() (next time.Time) {
	ctx, cancel := context.WithTimeout(a.ctx, loadTimeout)
	defer cancel()

	// Otherwise an outdated list could replace the one that a new group has just declared.
	a.loadCheck.Lock()
	defer a.loadCheck.Unlock()

	pools := a.allPools()
	if len(pools) == 0 { // the scheduler must keep expecting the pools that have yet to start
		_ = a.declarePools(ctx) // the first pool triggers another check
		return time.Time{}
	}

	described := make([]state.WorkerPool, len(pools))
	for i, p := range pools {
		described[i] = p.describe()
		if p.awaitsFamily {
			described[i].WaitReason = sharedLimitReason
		}
	}

	loads, err := a.scheduler.PoolLoads(ctx, described)
	isStopping := a.ctx.Err() != nil || errors.Is(err, loop.ErrClosed) // gdask stop closes the scheduler first
	if err != nil && !isStopping {
		a.log.Warn("failed to get load from scheduler, keeping current worker count", "error", err)
	}
	if err == nil && a.groups != nil {
		shareJobs(pools, described, loads)
	}

	for i, p := range pools {
		var load *state.PoolLoad
		if err == nil {
			load = &loads[i]
			p.failingHosts.Store(&load.FailingHosts)
		}
		if load != nil && load.Revivals != described[i].Revivals {
			p.apply(pool.Revive{Count: load.Revivals})
		}

		at := p.decide(load)
		if at.IsZero() && p.isShortOfWorkers() {
			at = time.Now().Add(shortageInterval)
		}
		if next.IsZero() || (!at.IsZero() && at.Before(next)) {
			next = at
		}
	}

	return next
}

func (p *workerPool) isShortOfWorkers() bool {
	s := progressOf([]*workerPool{p})
	return s.running < s.target
}

// describe returns the pool's current and potential workers for the scheduler.
func (p *workerPool) describe() state.WorkerPool {
	snapshot := p.snapshot()
	description := p.spec().initialDescription(p.spec().worker.Scheduler)
	description.Maximum = snapshot.Target
	description.WaitReason = snapshot.WaitReason
	description.HostProblem = snapshot.HostProblem
	description.Paused = snapshot.Paused
	description.Revivals = snapshot.Revivals

	adopted := map[string]bool{}
	if p.spec().hasAdoptedJobs() {
		for _, j := range p.spec().previous.jobs {
			adopted[j.ID] = true
		}
	}

	joined := 0
	for _, w := range snapshot.Workers {
		if w.State == scaling.Retiring || w.State == scaling.Closing {
			description.Ending = append(description.Ending, w.Name)
			continue
		}

		description.Workers = append(description.Workers, w.Name)
		if adopted[w.Job] {
			description.Adopted = append(description.Adopted, w.Name)
		}
		if w.Address != "" {
			joined++
		}
	}

	p.scaling.Lock()
	defer p.scaling.Unlock()

	if o := p.controller.Options(); o != nil {
		description.Maximum = p.controller.Maximum()
		description.TargetDuration = o.TargetDuration
	}
	if snapshot.Paused {
		description.Maximum = joined // no new workers start until the pool is revived or scaled again
	}

	return description
}

// decide makes a scaling decision if one is due and load is not nil. It returns the time
// of the next decision, or the zero time if the pool is scaled manually.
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

	current := p.snapshot()
	if load == nil || current.Recovering { // recovered tasks are not part of the load yet
		return p.nextDecision
	}

	observed := adaptive.Observation{Load: *load, Target: current.Target}
	for _, w := range current.Workers {
		switch w.State {
		case scaling.Queued:
			observed.Queued = append(observed.Queued, w.Name)
		case scaling.Starting:
			observed.Starting = append(observed.Starting, w.Name)
		case scaling.Running:
			observed.Running = append(observed.Running, w.Name)
		case scaling.Retiring, scaling.Closing:
		}
	}

	step := p.controller.Decide(observed)
	if step.Reason == "" {
		return p.nextDecision
	}

	p.apply(pool.Scale{
		Target:      scaling.Target{Workers: step.Target},
		RemoveFirst: step.Close,
		Reason:      step.Reason,
		Automatic:   true,
	})

	if step.Target != current.Target {
		text := workers.DescribeScale(p.spec().Name, scaling.Target{Workers: step.Target}) + ": " + step.Reason
		p.scheduler.RecordChange(state.Changed{Type: status.Scaled, By: "adaptive scaling", Text: text})
	}

	p.logMessage(pool.Log{
		Level:   pool.Info,
		Message: fmt.Sprintf("adaptive scaling from %d to %d workers: %s", current.Target, step.Target, step.Reason),
	})

	return p.nextDecision
}
