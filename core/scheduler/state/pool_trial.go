package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// During a reload, the workers that run a pool's new version are candidates, and nothing depends on them alone:
//
//   - A task that fails on a candidate, or loses its process there, is disputed. It runs again on a stable worker, and only that outcome counts.
//   - No task is blamed for a candidate's death.
//   - A value that cannot be recomputed keeps a replica on another worker (replica_trial.go).
//
// All of this lasts as long as the pool has a stable worker. The pool reads the evidence, and decides on the rollout.

// maxDisputeStreak is the number of disputes in a row after which a candidate waits for their outcome. A broken
// version fails tasks faster than any worker can repeat them.
const maxDisputeStreak = 3

// maxConfirmed is the number of tasks that fail on both versions after which a canary's work cannot test it.
const maxConfirmed = 10

// poolTrial is the trial of one pool.
type poolTrial struct {
	pool       string
	members    trial.Members         // as last set by SetTrial
	candidates map[string]*candidate // by name
	disputes   map[disputeID]*dispute
}

// candidate is the record of one job, which outlasts restarts of its process.
type candidate struct {
	trial.Candidate
	trial     *poolTrial
	finished  bool   // it has finished a task
	streak    int    // disputes since it last did
	confirmed int    // its failures that were repeated, and so were the tasks' own
	failure   string // the first evidence against it
}

// disputeID identifies a task across its attempts, each of which has another key in a batch.
type disputeID struct {
	key   wire.Key
	batch string
	index int
}

func (t *task) disputeID() disputeID {
	if item := t.item(); item != nil {
		return disputeID{batch: item.Task.ID, index: item.Task.Index}
	}
	return disputeID{key: t.key}
}

// dispute is a failure on a candidate that a stable worker has yet to confirm.
type dispute struct {
	by     *candidate
	report string // what failed, for the user
	repeat *task  // set when it is assigned again
}

// SetTrial starts, updates or ends a pool's trial. A candidate must be named before it registers.
type SetTrial struct {
	Pool string
	trial.Members
}

func (e SetTrial) apply(m *Machine) {
	ix := &m.workers
	tr := ix.trialOf(e.Pool)
	if tr == nil {
		tr = &poolTrial{pool: e.Pool, disputes: map[disputeID]*dispute{}}
		ix.trials = append(ix.trials, tr)
	}

	earlier := tr.candidates
	tr.members = e.Members
	tr.candidates = make(map[string]*candidate, len(e.Candidates))
	for _, member := range e.Candidates {
		c := earlier[member.Name]
		if c == nil || c.Job != member.Job {
			c = &candidate{trial: tr}
		}
		c.Candidate = member
		tr.candidates[member.Name] = c
	}

	ix.trials = slices.DeleteFunc(ix.trials, func(tr *poolTrial) bool { return len(tr.candidates) == 0 })
	ix.recomputable = recomputation{} // it would keep tasks alive after the last trial
	for _, w := range ix.list {
		ix.joinTrial(w)
	}
	m.placement.workersChanged()
}

func (ix *workerIndex) trialOf(pool string) *poolTrial {
	if i := slices.IndexFunc(ix.trials, func(tr *poolTrial) bool { return tr.pool == pool }); i >= 0 {
		return ix.trials[i]
	}
	return nil
}

// joinTrial sets w.candidate.
func (ix *workerIndex) joinTrial(w *worker) {
	w.candidate = nil
	for _, tr := range ix.trials {
		if c := tr.candidates[w.registration.Name]; c != nil {
			w.candidate = c
		}
	}
}

// IsCandidate reports whether a worker runs a version that a reload has yet to accept.
func (m *Machine) IsCandidate(address string) bool {
	w := m.workers.byAddress[address]
	return w != nil && w.candidate != nil
}

// Evidence returns what has been seen of a pool's candidates.
func (m *Machine) Evidence(pool string) trial.Evidence {
	e := trial.Evidence{Finished: map[string]bool{}, Failures: map[string]string{}}
	tr := m.workers.trialOf(pool)
	if tr == nil {
		return e
	}

	for _, c := range tr.candidates {
		e.Finished[c.Job] = c.finished
		e.Failures[c.Job] = c.failure
	}
	if canary := m.workers.byName[tr.members.Canary]; canary != nil {
		e.NoWork = !m.hasWorkFor(canary, tr) || tr.candidates[tr.members.Canary].confirmed >= maxConfirmed
	}
	return e
}

// hasWorkFor reports whether the canary's pool has tasks like those that the canary could get. Others would never test it.
func (m *Machine) hasWorkFor(canary *worker, tr *poolTrial) bool {
	if len(canary.processing) > 0 || canary.python.switching != nil {
		return true
	}
	if slices.ContainsFunc(m.placement.queues, func(rs *restrictions) bool { return rs.allowsAfterSwitch(canary) }) {
		return true
	}

	suits := func(t *task) bool { return t.restrictions.allows(canary) && t.restrictions.names(canary) }
	return slices.ContainsFunc(m.workers.stableWorkers(tr), func(w *worker) bool { return slices.ContainsFunc(w.processing, suits) })
}

func (ix *workerIndex) stableWorkers(tr *poolTrial) (workers []*worker) {
	for _, name := range tr.members.Stable {
		if w := ix.byName[name]; w != nil {
			workers = append(workers, w)
		}
	}
	return workers
}

// workerToRepeat returns the stable worker that should repeat t, or nil. If all are draining, one waits for it.
func (ix *workerIndex) workerToRepeat(t *task, tr *poolTrial) *worker {
	stable := slices.DeleteFunc(ix.stableWorkers(tr), func(w *worker) bool { return !t.restrictions.allows(w) })
	if w := leastBusy(stable, (*worker).acceptsTasks); w != nil {
		return w
	}
	return leastBusy(stable, func(w *worker) bool { return w.finishesTasks() || (w.contact == Connected && w.isStaying()) })
}

// hasOnlyDisputes reports whether w is draining, and has only disputed tasks left.
func (ix *workerIndex) hasOnlyDisputes(w *worker) bool {
	isOwn := func(t *task) bool { return ix.disputeOf(t.disputeID()) == nil }
	return w.duty == Draining && len(w.processing) > 0 && !slices.ContainsFunc(w.processing, isOwn)
}

// disputeOf returns the open dispute about a task, or nil.
func (ix *workerIndex) disputeOf(id disputeID) *dispute {
	for _, tr := range ix.trials {
		if d := tr.disputes[id]; d != nil {
			return d
		}
	}
	return nil
}

// IsDisputed reports whether the latest failure of a batch's task does not count, since a candidate has reported it.
func (m *Machine) IsDisputed(t wire.BatchTask) bool {
	return m.workers.disputeOf(disputeID{batch: t.ID, index: t.Index}) != nil
}

// placeForTrial assigns a disputed task to a stable worker, or another to an idle canary, which might otherwise never be
// the best choice. It reports whether it has.
func (p *placement) placeForTrial(t *task) bool {
	if d := p.workers.disputeOf(t.disputeID()); d != nil {
		w := p.workers.workerToRepeat(t, d.by.trial)
		if w != nil {
			d.repeat = t
			p.assign(t, w)
		}
		return w != nil
	}

	rs := t.restrictions
	isMovable := t.state == Waiting && !t.is(flagActor|flagShuffleOutput) && p.tasks.unreadable == 0
	for _, tr := range p.workers.trials {
		w := p.workers.byName[tr.members.Canary]

		// If the first task of each batch is faulty, an idle canary would get no other.
		isIdle := w != nil && w.acceptsTasks() && len(w.processing) <= w.candidate.confirmed
		if isMovable && isIdle && rs.prefers(w) && rs.names(w) && w.accepts(t) {
			p.assign(t, w)
			return true
		}
	}
	return false
}

// disputeFailure reports whether t's failure on w is disputed. A second failure never is.
func (m *Machine) disputeFailure(t *task, w *worker, text string) bool {
	if d := m.endDispute(t); d != nil {
		d.by.confirmed++
		return false
	}

	c := w.candidate
	if c == nil {
		return false
	}

	// Occasional failures in a large pool would keep its last old worker busy forever. Only a streak may do that.
	stable := m.workers.workerToRepeat(t, c.trial)
	isOccasional := c.finished && c.streak == 0
	if stable == nil || (isOccasional && m.workers.hasOnlyDisputes(stable)) {
		return false
	}

	const maxReport = 500
	report := fmt.Sprintf("%v (%s)", t.key, textutil.Shorten(strings.TrimSpace(text), maxReport))
	c.trial.disputes[t.disputeID()] = &dispute{by: c, report: report}
	c.streak++
	return true
}

// recordSuccess records the evidence in the fact that w has finished t.
func (m *Machine) recordSuccess(t *task, w *worker) {
	if c := w.candidate; c != nil {
		c.finished = true
		c.streak = 0
	}

	d := m.endDispute(t)
	if d != nil && slices.Contains(d.by.trial.members.Stable, w.registration.Name) {
		d.by.fail("failed task %s, which worker %s then finished with the previous version", d.report, w.registration.Name)
	}
}

// endDispute closes and returns the dispute about t, if there is one.
func (m *Machine) endDispute(t *task) *dispute {
	d := m.workers.disputeOf(t.disputeID())
	if d != nil {
		delete(d.by.trial.disputes, t.disputeID())
		m.placement.workersChanged() // its candidate may no longer be in doubt
	}
	return d
}

// fail records evidence against c, which may be nil.
func (c *candidate) fail(format string, args ...any) {
	if c != nil && c.failure == "" {
		c.failure = "the new worker " + c.Name + " " + fmt.Sprintf(format, args...)
	}
}

// isInDoubt reports whether c, which may be nil, should get no further tasks.
func (c *candidate) isInDoubt() bool {
	if c == nil {
		return false
	}
	if c.Rejected {
		return true
	}
	if c.streak < maxDisputeStreak {
		return false
	}

	// A cancelled task never settles its dispute, so only those that are running count.
	for _, d := range c.trial.disputes {
		if d.by == c && d.repeat != nil && d.repeat.state == Processing {
			return true
		}
	}
	return false
}
