package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// During a reload, the workers that run a pool's new version are canaries, and nothing depends on them alone:
//
//   - A task that fails on a canary, or loses its process there, is disputed. It runs again on a stable worker, and only that outcome counts.
//   - No task is blamed for a canary's death.
//   - A value that cannot be recomputed keeps a replica on another worker (replica_trial.go).
//
// All of this lasts as long as the pool has a stable worker. A canary is healthy once it has finished a task. It is
// unhealthy if it dies, or if the canaries lose more disputes than chance explains (pool_versions.go). The pool reads
// that, and promotes or reverts the version.

// maxOpenFailures is the number of failures in a row after which a canary waits for their disputes. A broken
// version fails tasks faster than any worker can repeat them.
const maxOpenFailures = 3

// maxTaskFaults is the number of tasks that fail on both versions after which the work cannot test a canary.
const maxTaskFaults = 10

const (
	// hungAfter is the shortest time without progress after which a revert interrupts a canary's tasks.
	hungAfter = 5 * time.Second

	// hungFactor is how many times longer than usual a task must take for that, once its version has finished others.
	hungFactor = 10
)

// poolTrial is the trial of one pool.
type poolTrial struct {
	pool     string
	members  trial.Members      // as last set by SetTrial
	canaries map[string]*canary // by name
	disputes map[disputeID]*dispute
	runs     map[string]*runCounts // on the canaries, by runtime; the failures are the disputes that they have lost
}

// canary is the record of one job, which outlasts restarts of its process.
type canary struct {
	trial.Candidate
	trial *poolTrial

	wasOnTrial   bool          // it did not become a canary only to be reverted
	healthy      bool          // it has finished a task
	unhealthy    func() string // returns the first reason to revert its version; nil if there is none
	openFailures int           // since it last finished a task
	taskFaults   int           // its failures that were repeated, and so were the tasks' own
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

// dispute is a failure on a canary that a stable worker has yet to confirm.
type dispute struct {
	by     *canary
	report string // what failed, for the user
	repeat *task  // set when it is assigned again
}

// SetTrial starts, updates or ends a pool's trial. A canary must be named before it registers.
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

	// Another version has other jobs.
	earlier := tr.canaries
	if !slices.ContainsFunc(e.Candidates, func(c trial.Candidate) bool { return !c.Rejected && tr.has(c) }) {
		tr.runs = map[string]*runCounts{}
	}

	tr.members = e.Members
	tr.canaries = make(map[string]*canary, len(e.Candidates))
	for _, member := range e.Candidates {
		c := earlier[member.Name]
		if c == nil || c.Job != member.Job {
			c = &canary{trial: tr, wasOnTrial: !member.Rejected}
		}
		c.Candidate = member
		tr.canaries[member.Name] = c
	}

	ix.trials = slices.DeleteFunc(ix.trials, func(tr *poolTrial) bool { return len(tr.canaries) == 0 })
	ix.recomputable = recomputation{} // it would keep tasks alive after the last trial
	for _, w := range ix.list {
		ix.joinTrial(w)
	}
	m.placement.workersChanged()
}

func (tr *poolTrial) has(member trial.Candidate) bool {
	c := tr.canaries[member.Name]
	return c != nil && c.Job == member.Job
}

func (tr *poolTrial) runsOf(t *task) *runCounts {
	runtime := t.restrictions.runtime
	if tr.runs[runtime] == nil {
		tr.runs[runtime] = new(runCounts)
	}
	return tr.runs[runtime]
}

func (ix *workerIndex) trialOf(pool string) *poolTrial {
	if i := slices.IndexFunc(ix.trials, func(tr *poolTrial) bool { return tr.pool == pool }); i >= 0 {
		return ix.trials[i]
	}
	return nil
}

// joinTrial sets w.canary.
func (ix *workerIndex) joinTrial(w *worker) {
	w.canary = nil
	for _, tr := range ix.trials {
		if c := tr.canaries[w.registration.Name]; c != nil {
			w.canary = c
		}
	}
}

// Evidence returns what has been seen of a pool's canaries.
func (m *Machine) Evidence(pool string) trial.Evidence {
	e := trial.Evidence{Finished: map[string]bool{}, Failures: map[string]string{}, Busy: map[string]bool{}}
	tr := m.workers.trialOf(pool)
	if tr == nil {
		return e
	}

	for _, c := range tr.canaries {
		e.Finished[c.Job] = c.healthy
		if w := m.workers.byName[c.Name]; w != nil && len(w.processing) > 0 {
			e.Busy[c.Job] = true
		}
		if c.unhealthy != nil {
			e.Failures[c.Job] = c.unhealthy()
		}
	}
	if w := m.workers.byName[tr.members.Canary]; w != nil {
		e.NoWork = !m.hasWorkFor(w, tr) || tr.canaries[tr.members.Canary].taskFaults >= maxTaskFaults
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

// IsDisputed reports whether the latest failure of a batch's task does not count, since a canary has reported it.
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
		isIdle := w != nil && w.acceptsTasks() && len(w.processing) <= w.canary.taskFaults
		if isMovable && isIdle && rs.prefers(w) && rs.names(w) && w.accepts(t) {
			p.assign(t, w)
			return true
		}
	}
	return false
}

// recordFailedRun counts t's failure on w, and reports whether it is disputed. A second failure never is.
func (m *Machine) recordFailedRun(t *task, w *worker, text string) (isDisputed bool) {
	c := w.canary
	if c == nil {
		t.restrictions.recent.add(true)
	} else {
		c.trial.runsOf(t).runs++
	}

	if d := m.endDispute(t); d != nil {
		d.by.taskFaults++
		return false
	}
	if c == nil {
		return false
	}

	// Occasional failures in a large pool would keep its last old worker busy forever. Only a streak may do that.
	stable := m.workers.workerToRepeat(t, c.trial)
	isOccasional := c.healthy && c.openFailures == 0
	if stable == nil || (isOccasional && m.workers.hasOnlyDisputes(stable)) {
		return false
	}

	report := fmt.Sprintf("%v (%s)", t.key, shortError(text))
	c.trial.disputes[t.disputeID()] = &dispute{by: c, report: report}
	c.openFailures++
	return true
}

// recordFinishedRun counts the fact that w has finished t.
func (m *Machine) recordFinishedRun(t *task, w *worker) {
	w.version.finished(t)

	if c := w.canary; c == nil {
		t.restrictions.recent.add(false)
	} else {
		c.trial.runsOf(t).runs++
		c.healthy = true
		c.openFailures = 0
	}

	if len(m.workers.trials) == 0 {
		return
	}

	d := m.endDispute(t)
	if d == nil || !slices.Contains(d.by.trial.members.Stable, w.registration.Name) {
		return
	}

	runs := d.by.trial.runsOf(t)
	runs.failures++
	if runs.failsMoreThan(t.restrictions.recent.baseline()) {
		text := fmt.Sprintf("failed task %s, which worker %s then finished with the previous version", d.report, w.registration.Name)
		d.by.fail(func() string { return text })
	}
}

// endDispute closes and returns the dispute about t, if there is one.
func (m *Machine) endDispute(t *task) *dispute {
	d := m.workers.disputeOf(t.disputeID())
	if d != nil {
		delete(d.by.trial.disputes, t.disputeID())
		m.placement.workersChanged() // its canary may no longer be paused
	}
	return d
}

// fail makes c, which may be nil, unhealthy.
func (c *canary) fail(describe func() string) {
	if c != nil && c.unhealthy == nil {
		c.unhealthy = func() string { return "the new worker " + c.Name + " " + describe() }
	}
}

// WhyUnhealthy returns a function that describes what the canary of a job has done, or nil. It must be called like a
// method of m. Its result can improve after the trial, since a supervisor's report of a death comes later than the news.
func (m *Machine) WhyUnhealthy(pool, job string) func() string {
	if tr := m.workers.trialOf(pool); tr != nil {
		for _, c := range tr.canaries {
			if c.Job == job {
				return c.unhealthy
			}
		}
	}
	return nil
}

// isPaused reports whether c, which may be nil, should get no further tasks.
func (c *canary) isPaused() bool {
	if c == nil {
		return false
	}
	if c.Rejected {
		return true
	}
	if c.openFailures < maxOpenFailures {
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

// isHung reports whether w runs a version that is being reverted, and its tasks should be repeated elsewhere instead of
// awaited. With force, that is so for any task that takes a while.
func (w *worker) isHung(now clock.Time, force bool) bool {
	quiet := now.Sub(w.backlog.lastProgress)
	if w.canary == nil || !w.canary.Rejected || quiet < hungAfter {
		return false
	}

	mayBeWorking := func(t *task) bool {
		isOverdue := t.prefix.samples > 0 && quiet > hungFactor*seconds(t.prefix.typicalSeconds())
		return w.version.hasFinished(t) && !(w.canary.wasOnTrial && isOverdue)
	}
	return force || !slices.ContainsFunc(w.processing, mayBeWorking)
}
