package pool

import (
	"reflect"
	"slices"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
)

// That a worker has joined shows only that its version starts. While a rollout brings in a new version, its workers are
// canaries, whose failures the scheduler keeps from tasks and values. Nothing drains until one of them is healthy, and
// an unhealthy one fails the rollout. They stay canaries until their version is promoted or reverted.

const (
	// observeInterval is how often the scheduler is asked for evidence.
	observeInterval = 50 * time.Millisecond

	// idleTime is how long a pool must be without work to count as idle. A program may pause between its tasks.
	idleTime = time.Second
)

// Trial tells the scheduler who the canaries are. It has no result, and must arrive before a later [Submit] takes effect.
type Trial struct{ trial.Members }

// Observe asks the scheduler what it has seen of the canaries.
type Observe struct{}

// Observed is the result of [Observe].
type Observed struct {
	trial.Evidence
	Failed bool // the scheduler has not answered
}

func (Trial) action()   {}
func (Observe) action() {}

// trialState is the part of a rollout that judges its version.
type trialState struct {
	isNew     bool      // the version has not been accepted before; set by Reload
	healthy   bool      // one of its workers has finished a task
	hadRoom   bool      // a surge worker was allowed
	idleSince time.Time // since when the pool has had no work for the canary; zero if it has some

	// A drain may end with a task that a canary has failed, so the rollout cannot finish before a later Observed.
	unobservedDrain bool // set by Drained, until the next Observe
	observesDrain   bool // set from that Observe until its result
}

// isTrying reports whether the workers that are not outdated are canaries.
func (r *rollout) isTrying() bool { return r.isActive() && r.isNew && !r.force }

// awaitedCanary returns the worker whose first task the outdated ones are waiting for, or nil. Without a surge worker, it is
// the first successor.
func (p *Pool) awaitedCanary() *worker {
	r := &p.rollout
	i := slices.IndexFunc(p.workers, func(w *worker) bool { return !w.outdated && w.connected() })
	isWaiting := func(w *worker) bool { return w.outdated && w.connected() && w.stage == stageNeeded }
	if i < 0 || !r.isTrying() || r.healthy || !slices.ContainsFunc(p.workers, isWaiting) {
		return nil
	}
	return p.workers[i]
}

// awaitsTask reports whether the rollout must wait for the canary to finish a task.
func (p *Pool) awaitsTask() bool {
	since := p.rollout.idleSince
	return p.awaitedCanary() != nil && (since.IsZero() || !p.isDue(since.Add(idleTime)))
}

// awaitsEvidence reports whether the scheduler may have seen something during a drain that the pool has not read.
func (p *Pool) awaitsEvidence() bool {
	r := &p.rollout
	hasCanaries := slices.ContainsFunc(p.workers, func(w *worker) bool { return w.canary })
	return r.isTrying() && hasCanaries && (r.unobservedDrain || r.observesDrain)
}

// updateTrial keeps the scheduler informed of the canaries, and asks it about them.
func (p *Pool) updateTrial() {
	r := &p.rollout
	var members trial.Members
	for _, w := range p.workers {
		w.canary = w.canary || (r.isTrying() && !w.outdated)
		if w.canary {
			members.Candidates = append(members.Candidates, trial.Candidate{Name: w.name, Job: w.job.ID, Rejected: w.rejected})
		} else if r.Phase != RolloutDone {
			members.Stable = append(members.Stable, w.name)
		}
	}

	if members.Candidates == nil || p.closing {
		members = trial.Members{}
	} else if w := p.awaitedCanary(); w != nil {
		members.Canary = w.name
	}

	r.Canary = members.Canary
	if !reflect.DeepEqual(members, p.trial) {
		p.trial = members
		p.do(Trial{members})
	}

	if r.isTrying() && members.Candidates != nil && p.observe.ready(p) {
		p.observe.busy = true
		r.observesDrain = r.unobservedDrain
		r.unobservedDrain = false
		p.do(Observe{})
	}
}

func (e Observed) apply(p *Pool) {
	p.observe.busy = false
	p.observe.next = p.now.Add(observeInterval)

	r := &p.rollout
	r.unobservedDrain = r.unobservedDrain || (r.observesDrain && e.Failed)
	r.observesDrain = false
	if !e.NoWork {
		r.idleSince = time.Time{}
	} else if r.idleSince.IsZero() {
		r.idleSince = p.now
	}

	for _, w := range p.workers {
		if w.outdated || !r.isTrying() { // the evidence may be about an earlier rollout's version
			continue
		}

		r.healthy = r.healthy || e.Finished[w.job.ID]
		if failure := e.Failures[w.job.ID]; failure != "" {
			r.started = true // the news that it has joined may come later
			p.failRollout(w.job.ID, failure)
		}
	}
}

// endTrial makes all workers stable.
func (p *Pool) endTrial() {
	for _, w := range p.workers {
		w.canary = false
		w.rejected = false
	}
}

// untested returns why a new version has been promoted without a task, or "".
func (r *rollout) untested() string {
	switch {
	case !r.isNew || r.healthy:
		return ""
	case r.force:
		return "the reload was forced"
	case !r.hadRoom:
		return "there was no room for an additional worker"
	}
	return "there was no work that it could finish"
}
