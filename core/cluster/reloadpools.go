package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster/adaptive"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// poolSize is a fixed number of workers, unless adapt is set.
type poolSize struct {
	workers int
	adapt   *scaling.Adaptive
}

// beginRollouts has each pool start its jobs from a revision, and waits until all have proven that it works.
func (r *reloader) beginRollouts(ctx context.Context, v *revision, o status.ReloadOptions) error {
	pools := r.runningSettings()
	for _, s := range v.pools {
		if r.poolNamed(s.Name) == nil {
			s.Workers = 0 // it grows like any other, in finishRollouts
			s.Adapt = nil
			pools = append(pools, s)
		}
	}
	if err := r.applyPools(ctx, pools); err != nil {
		return err
	}

	for _, p := range r.allPools() {
		if err := r.beginRollout(ctx, p, v, o); err != nil {
			return err
		}
	}
	return r.awaitRollouts(ctx, r.affected, pool.RolloutReady)
}

func (r *reloader) beginRollout(ctx context.Context, p *workerPool, v *revision, o status.ReloadOptions) error {
	spec := p.spec()
	wanted := v.poolNamed(spec.Name)
	if wanted != nil {
		s := *wanted
		s.id = spec.id
		s.previous = spec.previous
		r.connectPool(&s)

		_, describe, err := r.managerOf(ctx, &s)
		if err != nil {
			return err
		}
		spec = newPoolSpec(s, describe)
	}

	// A class that suggests a number of workers has a device for each, and none for one more.
	e := pool.Reload{Settings: spec.machineSettings, Force: o.Force, NoSurge: o.NoSurge || spec.suggestsWorkers}
	accepted := r.currentRevision().poolNamed(spec.Name)
	workers := p.submittedWorkers()
	if wanted == nil {
		e.Current = matchingJobs(workers, func(submittedWorker) bool { return true })
	} else {
		outdated := r.workersToReplace(ctx, p, wanted, v)
		e.Current = matchingJobs(workers, func(w submittedWorker) bool { return !slices.Contains(outdated, w.name) })

		// Files that the digest does not cover may have changed.
		isCurrentByDigest := func(w submittedWorker) bool { return w.matches(w.name, &wanted.poolIdentity) }
		hasOtherFiles := len(e.Current) < len(matchingJobs(workers, isCurrentByDigest))
		e.IsNew = !v.isRevert() && (accepted == nil || accepted.version.ID != wanted.version.ID || hasOtherFiles)
		e.Reverts = v.isRevert()
		spec.isNew = e.IsNew
	}

	// A pool that stays as it is takes no part, or its troubles would hold up a change of a policy or another pool.
	previous := p.currentSpec.Swap(spec)
	hasSameSize := sizeChange(accepted, wanted) == nil
	hasSameJobs := previous.digest() == spec.digest() && previous.machineSettings == spec.machineSettings
	if !slices.Contains(r.affected, p) {
		if hasSameSize && hasSameJobs && len(e.Current) == len(workers) {
			return nil
		}
		r.affected = append(r.affected, p)
	}

	p.apply(e) //nolint:contextcheck // the calls are bound to the pool's lifetime
	r.triggerLoadCheck()
	return nil
}

func matchingJobs(workers []submittedWorker, matches func(submittedWorker) bool) (jobs []string) {
	for _, w := range workers {
		if matches(w) {
			jobs = append(jobs, w.job)
		}
	}
	return jobs
}

// finishRollouts resizes the pools and replaces their outdated workers. Pools that shrink go last, so that
// the new workers of the others have started, and can take their results.
func (r *reloader) finishRollouts(ctx context.Context, v *revision) error {
	var growing, shrinking []*workerPool
	sizes := map[*workerPool]*poolSize{}
	for _, p := range r.affected {
		name := p.spec().Name
		size := sizeChange(r.currentRevision().poolNamed(name), v.poolNamed(name))

		before, wasResized := r.sizesBefore[name]
		if size == nil && wasResized {
			size = &before
		}
		if size != nil && !wasResized {
			r.sizesBefore[name] = poolSize{workers: p.snapshot().Target, adapt: p.adaptive()}
		}

		sizes[p] = size
		if size != nil && size.workers < p.snapshot().Target {
			shrinking = append(shrinking, p)
		} else {
			growing = append(growing, p)
		}
	}

	for _, pools := range [][]*workerPool{growing, shrinking} {
		for _, p := range pools {
			if err := p.proceed(sizes[p]); err != nil { //nolint:contextcheck // the calls are bound to the pool's lifetime
				return err
			}
		}

		r.triggerLoadCheck()
		if err := r.awaitRollouts(ctx, pools, pool.RolloutDone); err != nil {
			return err
		}
	}
	return nil
}

// sizeChange returns a pool's new size, or nil if the configured one is the same, so that the effect of `gdask scale`
// stays. Either argument is nil if its configuration lacks the pool.
func sizeChange(from, to *poolSettings) *poolSize {
	switch {
	case to == nil:
		return &poolSize{}
	case from != nil && sizeOf(from.Workers, from.Adapt) == sizeOf(to.Workers, to.Adapt):
		return nil
	}
	return &poolSize{workers: to.Workers, adapt: to.Adapt}
}

// proceed lets the rollout replace workers, and resizes the pool unless size is nil.
func (p *workerPool) proceed(size *poolSize) error {
	p.scaling.Lock()
	defer p.scaling.Unlock()

	var e pool.Proceed
	adapt := p.controller.Options()
	if size != nil {
		e.Target = &size.workers
		adapt = size.adapt
	}

	limits := p.spec().limits()
	controller := adaptive.New(limits)
	if adapt != nil {
		minimum, maximum, err := adaptive.Limits(*adapt, limits)
		if err := errors.Join(err, controller.Start(*adapt)); err != nil {
			return err
		}
		e.Target = new(min(max(p.snapshot().Target, minimum), maximum))
	}

	p.controller = controller
	p.setAdapting(controller.Options())
	p.apply(e)
	return nil
}

// awaitRollouts waits until the pools have reached a phase, or one has failed. There is no deadline, because tasks
// and batch queues can take days; waitingFor says what is holding it up.
func (r *reloader) awaitRollouts(ctx context.Context, pools []*workerPool, phase pool.RolloutPhase) error {
	for {
		changed := r.changed.Next()
		isReached := true
		for _, p := range pools {
			rollout := p.snapshot().Rollout
			if rollout.Phase == pool.RolloutFailed {
				return r.rolloutError(ctx, p, rollout)
			}
			isReached = isReached && rollout.Phase == phase
		}
		if isReached {
			return nil
		}
		if err := r.checkNewPolicies(); err != nil {
			return err
		}

		select {
		case <-changed:
		case <-time.After(progressInterval): // a policy's failures change no pool
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// noRoomAdvice is for a new worker that may be failing or waiting only because the old ones still run.
const noRoomAdvice = "if there is no room for an additional worker, reload with --no-surge"

// A rolloutError says why a pool's rollout has failed.
type rolloutError struct {
	failure, details string
	latest           func() string // see state.Machine.WhyUnhealthy
}

func (e *rolloutError) Error() string { return e.failure + e.details }

// updateFailure lets the error of a rollout describe a canary's death with all that has been reported by now.
func (r *reloader) updateFailure(ctx context.Context, err error) {
	if e, ok := errors.AsType[*rolloutError](err); ok && e.latest != nil {
		var failure string
		if r.loop.Do(ctx, func() { failure = e.latest() }) == nil {
			e.failure = failure
		}
	}
}

func (r *reloader) rolloutError(ctx context.Context, p *workerPool, rollout pool.Rollout) error {
	ctx, cancel := context.WithTimeout(ctx, workerLogsTimeout)
	defer cancel()

	var text string
	if rollout.FailedJob != "" && !p.spec().isLocal() { // a local failure includes the output
		lines, _ := p.readJobLog(ctx, rollout.FailedJob, failureLogLines) // the failure matters more
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(rollout.Failure, line) })
		if len(lines) > 0 {
			text += "; last output:\n  " + strings.Join(lines, "\n  ")
		}
	}

	if rollout.WasSurge {
		text += "\n" + noRoomAdvice
	}

	e := &rolloutError{failure: rollout.Failure, details: text}
	var latest func() string
	if r.loop.Do(ctx, func() { latest = r.loop.Machine().WhyUnhealthy(p.spec().Name, rollout.FailedJob) }) == nil {
		e.latest = latest
	}
	return e
}

// keptWorkers describes the workers that the latest rollouts could not drain, or returns "".
func (r *reloader) keptWorkers() string {
	var kept []string
	for _, p := range r.affected {
		kept = append(kept, p.snapshot().Rollout.Kept...)
	}
	return strings.Join(kept, "; ")
}

// waitingFor describes each worker that is on its way in or out.
func (r *reloader) waitingFor(ctx context.Context) []string {
	waiting := []string{}
	tasks := r.assignedTasks(ctx)
	for _, p := range r.allPools() {
		s := p.snapshot()
		for _, w := range s.Workers {
			var text string
			switch {
			case w.Name == s.Rollout.Canary:
				text = "finish its first task, which tests the new version"
			case (w.State == scaling.Retiring || s.Rollout.Canary != "") && len(tasks[w.Address]) > 0:
				text = "finish " + strings.Join(slices.Sorted(slices.Values(tasks[w.Address])), ", ")
			case w.State == scaling.Retiring:
				text = "move its results or finish a shuffle"
			case w.State == scaling.Closing:
				text = "exit"
			case w.State == scaling.Queued && s.WaitReason != "" && s.Rollout.Phase == pool.RolloutTrying:
				text = fmt.Sprintf("start (%s); %s", s.WaitReason, noRoomAdvice)
			case w.State != scaling.Running && s.WaitReason != "" && !p.spec().isLocal():
				text = fmt.Sprintf("start (%s)", s.WaitReason)
			case w.State != scaling.Running:
				text = "start"
			default:
				continue
			}
			waiting = append(waiting, fmt.Sprintf("worker %s to %s", w.Name, text))
		}
	}
	return waiting
}

// removeEmptyPools closes the pools that a revision lacks, unless they have had to keep a worker.
func (r *reloader) removeEmptyPools(ctx context.Context, v *revision) error {
	return r.applyPools(ctx, slices.DeleteFunc(r.runningSettings(), func(s poolSettings) bool {
		return v.poolNamed(s.Name) == nil && len(r.poolNamed(s.Name).snapshot().Workers) == 0
	}))
}

// startDrain performs a pool's action. The caller must hold p.mu.
func (p *workerPool) startDrain(a pool.Drain) {
	ctx, cancel := context.WithCancel(p.ctx)
	p.drains[a.Job] = cancel

	p.wg.Go(func() {
		defer cancel()

		result := pool.Drained{Job: a.Job}
		if err := p.scheduler.DrainWorker(ctx, a.Name, a.Force); err != nil {
			result.Refusal = err.Error()
		} else if e, err := p.scheduler.Evidence(ctx, p.spec().Name); err == nil {
			result.IsHung = e.Busy[a.Job]
		}

		p.mu.Lock()
		delete(p.drains, a.Job)
		p.mu.Unlock()
		p.apply(result) //nolint:contextcheck // the calls are bound to the pool's lifetime
	})
}
