package pool

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A rollout replaces the workers that run an outdated configuration. It first starts one surge worker, which proves
// the new configuration (trial.go), and gives results somewhere to go. Each outdated worker is then drained, stopped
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
	Force    bool     // give up actors, and results that have nowhere to go; also skips the trial
	IsNew    bool     // the configuration has not been accepted before, so its workers are canaries
	Reverts  bool     // all other configurations are rejected, so their workers get no further tasks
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

// Drained is the result of [Drain].
type Drained struct {
	Job     string
	Refusal string // why the worker is back in service, or ""
	IsHung  bool   // it is a canary whose tasks the drain has given up waiting for
}

func (Drain) action()     {}
func (StopDrain) action() {}

// RolloutPhase is the progress of a rollout.
type RolloutPhase int

// Rollout phases.
const (
	RolloutDone      RolloutPhase = iota // also if there has been none
	RolloutTrying                        // waiting for the surge worker to join and to finish a task
	RolloutReady                         // waiting for Proceed
	RolloutReplacing                     // draining and starting workers
	RolloutFailed                        // new workers do not start or work; the caller should reload the previous configuration
)

// Rollout is the state of the latest rollout.
type Rollout struct {
	Phase              RolloutPhase
	Failure, FailedJob string   // set with RolloutFailed
	WasSurge           bool     // the worker that failed to start was an additional one
	Canary             string   // the worker that must finish a task first, if any
	Untested           string   // why no task has tested a new configuration, or ""; set with RolloutDone
	Kept               []string // a sentence for each worker that could not be drained; set with RolloutDone
}

// rollout holds what the pool needs to advance a [Rollout].
type rollout struct {
	Rollout
	trialState
	force bool

	// numbers are the workers' numbers before the first of overlapping rollouts, in ascending order.
	numbers []int

	surge        bool // a surge worker is wanted, from Reload until the last replacement has joined
	targetBefore int  // the target at Reload
	available    int  // connected workers at Reload, plus the surge worker; a full queue may never grant more
	started      bool // a worker has joined with the new configuration
	failures     int  // of new workers, since one last joined; unlike the pool's count, new work does not reset it
}

// rolloutMember holds a worker's part in a rollout.
type rolloutMember struct {
	outdated bool   // set by Reload
	vacated  bool   // the rollout has stopped it
	refusals int    // failed drains since Reload
	refusal  string // reason for the latest

	canary   bool // its version is on trial or rejected; set by updateTrial and Reload
	rejected bool // its version is being reverted
	isHung   bool // set by Drained
}

func (r *rollout) isActive() bool { return r.Phase != RolloutDone && r.Phase != RolloutFailed }

// decidesOnWorkers reports whether only the rollout may add and remove workers. That includes the wait for its revert,
// during which a new worker would run the rejected version, and a stable one could be taken for the surplus.
func (r *rollout) decidesOnWorkers() bool {
	return r.isActive() || (r.Phase == RolloutFailed && r.isNew)
}

// finalNumbers returns the numbers that the workers will have after the rollout. Any other worker is temporary.
func (p *Pool) finalNumbers() map[int]bool {
	own := map[int]bool{}
	for _, w := range p.workers {
		own[w.number] = true
	}

	final := map[int]bool{}
	add := func(number int) {
		if len(final) < p.target && (own[number] || p.isFree(number)) {
			final[number] = true
		}
	}

	for _, number := range p.rollout.numbers {
		add(number)
	}
	for number := 0; len(final) < p.target; number++ {
		add(number)
	}
	return final
}

func (e Reload) apply(p *Pool) {
	p.settings = e.Settings
	p.failure = failures{}
	p.rejection = rejections{}
	p.submitSoon()
	p.stopDrains()
	p.stopRetiring() // it would interrupt tasks; the rollout removes surplus workers

	r := &p.rollout
	if r.Phase == RolloutDone {
		for _, w := range p.activeWorkers() {
			r.numbers = append(r.numbers, w.number)
		}
	}

	// A later reload gives up the version on trial if it goes back, or if that has not shown that it works.
	abandonsCanaries := !e.IsNew || !r.healthy

	*r = rollout{force: e.Force, targetBefore: p.target, numbers: r.numbers}
	r.Phase = RolloutTrying
	r.isNew = e.IsNew
	r.hadRoom = !e.NoSurge

	current := setOf(e.Current)
	final := p.finalNumbers()
	for _, w := range p.workers {
		w.outdated = w.attempt > 0 && !current[w.job.ID]
		w.refusals = 0
		w.canary = w.outdated && (w.canary || e.Reverts)
		w.rejected = w.canary && (w.rejected || abandonsCanaries)
		if w.connected() && (w.stage == stageNeeded || w.stage == stageDraining) {
			r.available++
			r.surge = r.surge || (w.outdated && final[w.number] && !e.NoSurge)
		}
	}

	if r.surge {
		r.available++
	}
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
		r.surge = false
	}
}

func (p *Pool) stopDrains() {
	for _, w := range p.workers {
		if w.stage == stageDraining {
			p.do(StopDrain{Job: w.job.ID})
		}
	}
}

// advanceRollout does the work of replaceMissing and stopSurplus during a rollout, which must keep names and tasks.
func (p *Pool) advanceRollout() {
	r := &p.rollout
	if p.rejection.count >= maxFailures && !r.started && !p.hasCurrentWorker() {
		p.failRollout("", p.rejection.text)
		return
	}

	r.surge = r.surge && p.target > 0
	final := p.finalNumbers()
	for _, w := range p.activeWorkers() {
		if !w.connected() && (w.outdated || (!final[w.number] && !r.surge)) {
			p.vacate(w, "a reload no longer needs it")
		}
	}

	if !p.failure.paused && !p.unlisted && p.isDue(p.failure.retry) {
		p.addSuccessors(final)
	}
	if r.Phase == RolloutTrying && (!r.surge || (p.hasCurrentWorker() && !p.awaitsTask())) {
		r.Phase = RolloutReady
	}
	if r.Phase == RolloutReplacing {
		p.replaceOutdated(final)
	}
}

// addSuccessors adds a worker for each final number that has none, and the surge worker.
func (p *Pool) addSuccessors(final map[int]bool) {
	for _, number := range slices.Sorted(maps.Keys(final)) {
		index, exists := slices.BinarySearchFunc(p.workers, number, func(w *worker, n int) int { return w.number - n })
		if !exists {
			p.insertWorker(index, number)
		}
	}

	isSurge := func(w *worker) bool { return !final[w.number] && !w.outdated }
	if p.rollout.surge && !slices.ContainsFunc(p.activeWorkers(), isSurge) {
		p.addWorker()
	}
}

func (p *Pool) hasCurrentWorker() bool {
	return slices.ContainsFunc(p.workers, func(w *worker) bool { return !w.outdated && w.connected() })
}

// replaceOutdated drains outdated workers, and then surplus ones, as fast as the pool can spare them.
func (p *Pool) replaceOutdated(final map[int]bool) {
	r := &p.rollout
	active := p.activeWorkers()
	connected := 0
	for _, w := range active {
		if w.connected() {
			connected++
		}
	}

	required := min(p.target, r.available)
	if r.surge {
		required = min(p.target+1, r.available)
	}

	unavailable := 1
	if r.started {
		unavailable = max(1, p.target/maxUnavailableShare)
	}

	// The surge worker of an earlier rollout stays to the end, since it may be the only one that can hold results.
	isPending := func(w *worker) bool {
		_, isOriginal := slices.BinarySearch(r.numbers, w.number)
		return w.outdated && (final[w.number] || isOriginal) && w.refusals < maxDrainAttempts
	}
	awaitsTask := p.awaitsTask()
	for _, w := range slices.Backward(active) { // if the pool shrinks, those without a successor make room first
		if isPending(w) && connected > required-unavailable && p.canDrain(w) && !awaitsTask {
			p.drain(w)
			connected--
		}
	}

	isLeaving := func(w *worker) bool { return w.stage != stageNeeded }
	if slices.ContainsFunc(p.workers, isPending) || slices.ContainsFunc(p.workers, isLeaving) {
		return
	}
	if connected < min(p.target, r.available) || p.isStartingWorkers(final) {
		return
	}

	r.surge = false
	isRemoving := p.drainSurplus(final)
	if !isRemoving && !p.awaitsEvidence() {
		p.finishRollout()
	}
}

// isStartingWorkers reports whether a worker is missing that is not waiting for room in a batch system.
func (p *Pool) isStartingWorkers(final map[int]bool) bool {
	if p.rejection.count >= maxFailures {
		return false
	}

	missing := len(final)
	for _, w := range p.workers {
		isInQueue := w.isQueued() && !p.settings.Supervised && p.isDue(w.acceptedAt.Add(briefQueueTime))
		if final[w.number] && (w.connected() || isInQueue) {
			missing--
		}
	}
	return missing > 0
}

// drainSurplus removes the temporary workers, and reports whether any is still leaving.
func (p *Pool) drainSurplus(final map[int]bool) (isRemoving bool) {
	for _, w := range p.activeWorkers() {
		switch {
		case final[w.number] || w.refusals >= maxDrainAttempts:
			continue
		case !w.connected():
			p.vacate(w, "a reload no longer needs it")
		case p.canDrain(w):
			p.drain(w)
		}
		isRemoving = isRemoving || w.attempt > 0 // one that was never submitted is gone already
	}
	return isRemoving || p.keepInsteadOfAnother(final)
}

// keepInsteadOfAnother gives a final number's place to a temporary worker that cannot leave, as when an actor has
// landed on it. It reports whether it has found such a pair.
func (p *Pool) keepInsteadOfAnother(final map[int]bool) bool {
	active := p.activeWorkers()
	stuck := slices.IndexFunc(active, func(w *worker) bool { return !final[w.number] && !w.outdated })
	for _, w := range slices.Backward(active) {
		if stuck >= 0 && final[w.number] && w.refusals == 0 {
			delete(final, w.number)
			final[active[stuck].number] = true
			p.rollout.numbers = slices.Sorted(maps.Keys(final))
			return p.drainSurplus(final)
		}
	}
	return false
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
	p.rollout.unobservedDrain = true
	for _, w := range p.workers {
		if w.job.ID != e.Job || w.stage != stageDraining { // its job may have finished first
			continue
		}

		if e.Refusal == "" {
			w.isHung = e.IsHung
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

func (p *Pool) vacate(w *worker, reason string) {
	w.vacated = true
	p.stopWorker(w, reason)
}

// isJoiningAfterAll reports whether a worker that was vacated while it started has reached the scheduler, and may have
// tasks. Once its manager confirms the start, updateMember takes it back, so that it is drained.
func (p *Pool) isJoiningAfterAll(w *worker) bool {
	return w.vacated && w.joined.IsZero() && w.cancelled.IsZero() && p.connected[w.name].Ready && !p.dropResults
}

// noteRolloutFailure fails the rollout if the first worker with the new configuration has failed to start, or several
// in a row, or if a canary has died.
func (p *Pool) noteRolloutFailure(w *worker, reason string) {
	r := &p.rollout
	if !r.isActive() || w.outdated {
		return
	}

	r.failures++
	hasJoined := !w.joined.IsZero()
	if (!r.started && !hasJoined) || (hasJoined && r.isTrying()) || r.failures >= maxFailures {
		p.failRollout(w.job.ID, reason)
	}
}

func (p *Pool) failRollout(job, reason string) {
	p.stopDrains()
	r := &p.rollout
	for _, w := range p.workers {
		w.rejected = w.canary
	}
	if !r.isNew { // no revert follows, so the cluster needs the workers that it has
		p.endTrial()
	}

	wasSurge := r.Phase == RolloutTrying && r.surge && !r.started
	r.Rollout = Rollout{Phase: RolloutFailed, Failure: reason, FailedJob: job, WasSurge: wasSurge}
}

func (p *Pool) finishRollout() {
	hasSurplus := len(p.activeWorkers()) > p.target
	p.endTrial()
	p.rollout = rollout{Untested: p.rollout.untested()}
	for _, w := range p.workers {
		if w.outdated || (hasSurplus && w.refusals > 0) {
			p.rollout.Kept = append(p.rollout.Kept, fmt.Sprintf("worker %s was left running: %s", w.name, w.refusal))
		}
	}
}
