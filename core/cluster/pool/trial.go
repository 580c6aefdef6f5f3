package pool

import (
	"reflect"
	"slices"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
)

// That a worker has joined shows only that its version starts. While a rollout brings in a new version, its workers are
// candidates, whose failures the scheduler keeps from tasks and values. Nothing drains until one of them has finished a
// task, and any evidence against one fails the rollout. They stay candidates until they are accepted or rolled back.

const (
	// observeInterval is how often the scheduler is asked for evidence.
	observeInterval = 50 * time.Millisecond

	// idleTime is how long a pool must be without work to count as idle. A program may pause between its tasks.
	idleTime = time.Second
)

// Trial tells the scheduler who the candidates are. It has no result, and must arrive before a later [Submit] takes effect.
type Trial struct{ trial.Members }

// Observe asks the scheduler what it has seen of the candidates.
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
	tested    bool      // one of its workers has finished a task
	hadRoom   bool      // a surge worker was allowed
	idleSince time.Time // since when the pool has had no work for the canary; zero if it has some

	// A drain may end with a task that a candidate has failed, so the rollout cannot finish before a later Observed.
	unobservedDrain bool // set by Drained, until the next Observe
	observesDrain   bool // set from that Observe until its result
}

// isTrying reports whether the workers that are not outdated are candidates.
func (r *rollout) isTrying() bool { return r.isActive() && r.isNew && !r.force }

// canary returns the worker whose first task the outdated ones are waiting for, or nil. Without a surge worker, it is
// the first successor.
func (p *Pool) canary() *worker {
	r := &p.rollout
	i := slices.IndexFunc(p.workers, func(w *worker) bool { return !w.outdated && w.connected() })
	isWaiting := func(w *worker) bool { return w.outdated && w.connected() && w.stage == stageNeeded }
	if i < 0 || !r.isTrying() || r.tested || !slices.ContainsFunc(p.workers, isWaiting) {
		return nil
	}
	return p.workers[i]
}

// awaitsTask reports whether the rollout must wait for the canary to finish a task.
func (p *Pool) awaitsTask() bool {
	since := p.rollout.idleSince
	return p.canary() != nil && (since.IsZero() || !p.isDue(since.Add(idleTime)))
}

// awaitsEvidence reports whether the scheduler may have seen something during a drain that the pool has not read.
func (p *Pool) awaitsEvidence() bool {
	r := &p.rollout
	hasCandidates := slices.ContainsFunc(p.workers, func(w *worker) bool { return w.candidate })
	return r.isTrying() && hasCandidates && (r.unobservedDrain || r.observesDrain)
}

// updateTrial keeps the scheduler informed of the candidates, and asks it about them.
func (p *Pool) updateTrial() {
	r := &p.rollout
	var members trial.Members
	for _, w := range p.workers {
		w.candidate = w.candidate || (r.isTrying() && !w.outdated)
		if w.candidate {
			members.Candidates = append(members.Candidates, trial.Candidate{Name: w.name, Job: w.job.ID, Rejected: w.rejected})
		} else if r.Phase != RolloutDone {
			members.Stable = append(members.Stable, w.name)
		}
	}

	if members.Candidates == nil || p.closing {
		members = trial.Members{}
	} else if w := p.canary(); w != nil {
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

		r.tested = r.tested || e.Finished[w.job.ID]
		if failure := e.Failures[w.job.ID]; failure != "" {
			r.started = true // the news that it has joined may come later
			p.failRollout(w.job.ID, failure)
		}
	}
}

// endTrial makes all workers stable.
func (p *Pool) endTrial() {
	for _, w := range p.workers {
		w.candidate = false
		w.rejected = false
	}
}

// untested returns why a new version has been accepted without a task, or "".
func (r *rollout) untested() string {
	switch {
	case !r.isNew || r.tested:
		return ""
	case r.force:
		return "the reload was forced"
	case !r.hadRoom:
		return "there was no room for an additional worker"
	}
	return "there was no work that it could finish"
}
