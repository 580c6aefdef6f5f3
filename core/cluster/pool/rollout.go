package pool

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A rollout replaces the workers that run an outdated configuration. It first starts one surge worker, which proves
// that the new configuration starts, and gives results somewhere to go. Each outdated worker is then drained, stopped
// and started again, in that order, so that its successor gets its name, its index and its place on a host. The surge
// worker is drained last.

const (
	// maxUnavailableShare is the inverse of the share of workers that are replaced at the same time, as in Kubernetes.
	maxUnavailableShare = 4

	// A drain can fail for a passing reason, such as a recipient that restarts.
	maxDrainAttempts = 3
	drainRetryDelay  = time.Second
)

// Reload starts a rollout, which replaces any that is in progress. From then on, the caller starts all jobs with the
// new configuration. No connected worker is touched until [Proceed].
type Reload struct {
	Settings Settings
	Current  []string // IDs of the jobs that already have the new configuration
	NoSurge  bool     // there is no room for another worker
	Force    bool     // give up actors, and results that have nowhere to go
}

// Proceed lets the rollout replace and remove workers. Target is the new number of workers, or nil to keep it.
type Proceed struct{ Target *int }

// Drain asks the scheduler to let a worker finish its tasks, however long they take, and to move its results.
// Unlike other actions, several can be in flight.
type Drain struct {
	Job, Name string
	Force     bool
}

// StopDrain interrupts a [Drain], which still produces a result.
type StopDrain struct{ Job string }

// Drained is the result of [Drain]. Refusal says why the worker is back in service, or is "".
type Drained struct{ Job, Refusal string }

func (Drain) action()     {}
func (StopDrain) action() {}

// RolloutPhase is the progress of a rollout.
type RolloutPhase int

// Rollout phases.
const (
	RolloutDone      RolloutPhase = iota // also if there has been none
	RolloutTrying                        // waiting for the surge worker to join
	RolloutReady                         // waiting for Proceed
	RolloutReplacing                     // draining and starting workers
	RolloutFailed                        // new workers do not start; the caller should reload the previous configuration
)

// Rollout is the state of the latest rollout.
type Rollout struct {
	Phase              RolloutPhase
	Failure, FailedJob string   // set with RolloutFailed
	Kept               []string // a sentence for each worker that could not be drained; set with RolloutDone
}

// rollout holds what the pool needs to advance a [Rollout].
type rollout struct {
	Rollout
	force bool

	surge        int   // workers beyond the target, from Reload until the last replacement has joined
	targetBefore int   // the target at Reload
	available    int   // connected workers at Reload, plus surge; a full queue may never grant more
	proven       bool  // a worker has joined with the new configuration
	vacated      []int // numbers of drained workers, for their successors
}

// rolloutMember holds a worker's part in a rollout.
type rolloutMember struct {
	outdated bool   // set by Reload
	isSurge  bool   // it was added before Proceed, so it is the first to be removed
	drained  bool   // it is stopping, and its successor must wait for its name
	refusals int    // failed drains since Reload
	refusal  string // reason for the latest
}

func (r *rollout) isActive() bool { return r.Phase != RolloutDone && r.Phase != RolloutFailed }

// wanted returns the number of workers to run.
func (p *Pool) wanted() int {
	if p.target == 0 {
		return 0
	}
	return p.target + p.rollout.surge
}

func (e Reload) apply(p *Pool) {
	p.settings = e.Settings
	p.failure = failures{}
	p.rejection = rejections{}
	p.submitSoon()
	p.stopDrains()
	p.stopRetiring() // it would interrupt tasks; the rollout removes surplus workers

	r := rollout{force: e.Force, targetBefore: p.target, vacated: p.rollout.vacated}
	r.Phase = RolloutTrying

	current := setOf(e.Current)
	outdated := 0
	upToDate := 0
	for _, w := range p.workers {
		w.outdated = w.attempt > 0 && !current[w.job.ID]
		w.refusals = 0
		if e.NoSurge && w.isSurge && w.stage == stageNeeded && !w.connected() { // it would take a successor's place
			p.vacate(w, "the reload continues without it")
		}

		if w.isServing() && w.outdated {
			outdated++
		} else if w.isServing() {
			upToDate++
		}
	}

	if outdated > 0 && upToDate < p.target && !e.NoSurge {
		r.surge = 1
	}
	r.available = outdated + upToDate + r.surge
	p.rollout = r
}

// isServing reports whether w is connected, and has not been told to leave except by a drain that can be interrupted.
func (w *worker) isServing() bool {
	return w.connected() && (w.stage == stageNeeded || w.stage == stageDraining)
}

func (e Proceed) apply(p *Pool) {
	r := &p.rollout
	if e.Target != nil && !p.closing {
		p.dropResults = false
		p.setTarget(*e.Target, "the configuration was reloaded")
	}
	if !r.isActive() {
		return
	}

	r.Phase = RolloutReplacing
	if p.target > r.targetBefore { // the surge worker stays, as one of the additional ones
		r.surge = 0
	}
}

func (p *Pool) stopDrains() {
	for _, w := range p.workers {
		if w.stage == stageDraining {
			p.do(StopDrain{Job: w.job.ID})
		}
	}
}

// advanceRollout takes the place of stopSurplus during a rollout, which must not interrupt tasks.
func (p *Pool) advanceRollout() {
	r := &p.rollout
	if p.rejection.count >= maxFailures && !r.proven && !p.hasCurrentWorker() {
		p.failRollout("", p.rejection.text)
		return
	}

	for _, w := range p.activeWorkers() {
		if w.outdated && !w.connected() {
			p.vacate(w, "its configuration is outdated")
		}
	}

	if r.Phase == RolloutTrying {
		p.tryConfiguration()
	}
	if r.Phase == RolloutReplacing {
		p.replaceOutdated()
	}
}

func (p *Pool) hasCurrentWorker() bool {
	return slices.ContainsFunc(p.workers, func(w *worker) bool { return !w.outdated && w.connected() })
}

// tryConfiguration waits for the first worker with the new configuration.
func (p *Pool) tryConfiguration() {
	r := &p.rollout
	if r.surge == 0 || p.target == 0 || p.hasCurrentWorker() {
		r.Phase = RolloutReady
		return
	}

	// The surge worker of an earlier rollout may have the place, so make another.
	outdated := 0
	for _, w := range p.workers {
		if w.outdated && w.isServing() {
			outdated++
		}
	}
	r.surge = max(1, outdated+1-p.target)
}

// replaceOutdated drains outdated workers, and then surplus ones, as fast as the pool can spare them.
func (p *Pool) replaceOutdated() {
	r := &p.rollout
	r.surge = min(r.surge, 1)

	active := p.activeWorkers()
	connected := 0
	for _, w := range active {
		if w.connected() {
			connected++
		}
	}

	required := min(p.wanted(), r.available)
	unavailable := 1
	if r.proven {
		unavailable = max(1, p.target/maxUnavailableShare)
	}

	isPending := func(w *worker) bool { return w.outdated && w.refusals < maxDrainAttempts }
	for _, w := range slices.Backward(active) { // if the pool shrinks, the lowest numbers stay
		if isPending(w) && connected > required-unavailable && p.canDrain(w) {
			p.drain(w)
			connected--
		}
	}

	isLeaving := func(w *worker) bool { return w.stage != stageNeeded }
	if slices.ContainsFunc(p.workers, isPending) || slices.ContainsFunc(p.workers, isLeaving) {
		return
	}
	if connected < min(p.target, r.available) || p.isStartingWorkers() {
		return
	}

	r.surge = 0
	isRemoving := p.drainSurplus()
	if !isRemoving {
		p.finishRollout()
	}
}

// isStartingWorkers reports whether a worker is missing that is not waiting for room in a batch system.
func (p *Pool) isStartingWorkers() bool {
	if p.rejection.count >= maxFailures {
		return false
	}

	active := p.activeWorkers()
	return len(active) < p.wanted() || slices.ContainsFunc(active, func(w *worker) bool {
		isInQueue := w.isQueued() && !p.settings.Supervised && p.isDue(w.acceptedAt.Add(briefQueueTime))
		return !w.connected() && !isInQueue
	})
}

// drainSurplus removes the workers beyond the target, and reports whether it has found any that may go.
func (p *Pool) drainSurplus() bool {
	candidates := p.activeWorkers()
	surplus := len(candidates) - p.target
	candidates = slices.DeleteFunc(candidates, func(w *worker) bool { return w.refusals >= maxDrainAttempts })

	rank := func(w *worker) int {
		if w.isSurge || !w.connected() {
			return 0
		}
		return 1
	}
	slices.SortFunc(candidates, func(a, b *worker) int { return cmp.Or(rank(a)-rank(b), compareProgress(a, b)) })
	candidates = candidates[:max(0, min(surplus, len(candidates)))]

	for _, w := range candidates {
		if !w.connected() {
			p.vacate(w, "pool was scaled down")
		} else if p.canDrain(w) {
			p.drain(w)
		}
	}

	// A worker that was never submitted is gone already, and no event will follow for it.
	return slices.ContainsFunc(candidates, func(w *worker) bool { return w.attempt > 0 })
}

func (p *Pool) canDrain(w *worker) bool {
	return w.connected() && !w.member.Disconnected && p.isDue(w.retryRetiring)
}

func (p *Pool) drain(w *worker) {
	w.stage = stageDraining
	w.reason = "finishing its tasks and moving its results for a reload"

	// An actor that has landed on the surge worker is not given up, since any other worker can leave instead.
	force := p.rollout.force && (w.outdated || p.target < p.rollout.targetBefore)
	p.do(Drain{Job: w.job.ID, Name: w.name, Force: force})
}

func (e Drained) apply(p *Pool) {
	for _, w := range p.workers {
		if w.job.ID != e.Job || w.stage != stageDraining { // its job may have finished first
			continue
		}

		if e.Refusal == "" {
			p.vacate(w, "drained for a reload")
			return
		}

		w.stage = stageNeeded
		w.reason = ""
		w.refusal = e.Refusal
		w.refusals++
		w.retryRetiring = p.now.Add(drainRetryDelay)
	}
}

// vacate stops a worker, and keeps its number for a successor.
func (p *Pool) vacate(w *worker, reason string) {
	w.drained = true
	p.stopWorker(w, reason)
	if !w.isSurge {
		p.rollout.vacated = append(p.rollout.vacated, w.number)
	}
}

// isJoiningAfterAll reports whether a worker that was vacated while it started has reached the scheduler, and may have
// tasks. Once its manager confirms the start, updateMember takes it back, so that it is drained.
func (p *Pool) isJoiningAfterAll(w *worker) bool {
	return w.drained && w.joined.IsZero() && w.cancelled.IsZero() && p.connected[w.name].Ready && !p.dropResults
}

// addSuccessor adds a worker under the lowest vacated number, and reports whether there was one.
func (p *Pool) addSuccessor() bool {
	r := &p.rollout
	slices.Sort(r.vacated)
	for i, number := range r.vacated {
		index, exists := slices.BinarySearchFunc(p.workers, number, func(w *worker, n int) int { return w.number - n })
		if !exists && p.isFree(number) {
			r.vacated = slices.Delete(r.vacated, i, i+1)
			p.insertWorker(index, number)
			return true
		}
	}
	return false
}

// noteRolloutFailure fails the rollout if the first worker with the new configuration has failed, or several in a row.
func (p *Pool) noteRolloutFailure(w *worker, reason string) {
	isFirst := !p.rollout.proven && w.joined.IsZero()
	if p.rollout.isActive() && !w.outdated && (isFirst || p.failure.count >= maxFailures) {
		p.failRollout(w.job.ID, reason)
	}
}

func (p *Pool) failRollout(job, reason string) {
	p.stopDrains()
	p.rollout.surge = 0
	p.rollout.Rollout = Rollout{Phase: RolloutFailed, Failure: reason, FailedJob: job}
}

func (p *Pool) finishRollout() {
	hasSurplus := len(p.activeWorkers()) > p.target
	p.rollout = rollout{}
	for _, w := range p.workers {
		w.isSurge = false
		if w.outdated || (hasSurplus && w.refusals > 0) {
			p.rollout.Kept = append(p.rollout.Kept, fmt.Sprintf("worker %s was left running: %s", w.name, w.refusal))
		}
	}
}
