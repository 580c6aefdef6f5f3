package state

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

// A task avoids the workers on which it is likely to fail: the one where it has just failed, the others on that
// host, and for a batch's task those that are resting. It waits for the best of the workers that could run it,
// however busy they are, since a broken worker is always the first to be free. It never waits for a worker that
// does not exist.

const (
	// poolRetryWait is how long a pool keeps its size after a batch's task has failed and will be retried, and
	// how long the retry waits for the pool's starting workers. It exceeds the longest delay of a retry.
	poolRetryWait = 30 * time.Second

	// retryWaitPerTask is how long a program's retries wait while the other workers take none of them, for each task that
	// failed in the same place. One failure may be the task's fault, and the other workers may be waiting for its result.
	retryWaitPerTask, maxRetryWait = 500 * time.Millisecond, time.Minute
)

// Location says where a task has run.
type Location struct{ Worker, Host string } // names

func (w *worker) location() Location {
	r := &w.registration
	return Location{Worker: cmp.Or(r.Name, w.address), Host: cmp.Or(r.Hostname, r.Host)}
}

// avoidance is the part of restrictions that says which workers its tasks avoid.
type avoidance struct {
	failedAt  Location   // zero unless the tasks are retries
	tolerated int        // the highest risk of a worker that may run them; set by findPlaceable
	progress  clock.Time // when a task was last added or assigned
	lapsed    bool       // they have run out of retryWaitPerTask
}

func (a *avoidance) isRetry() bool { return a.failedAt.Worker != "" }

// risk ranks w by how likely the tasks are to fail on it. 0 means that nothing speaks against it.
func (rs *restrictions) risk(w *worker) (risk int) {
	if w.resting && rs.isBatch() {
		risk += 4
	}
	if !rs.avoid.isRetry() {
		return risk
	}

	at := w.location()
	if at.Host == rs.avoid.failedAt.Host {
		risk += 2
	}
	if at == rs.avoid.failedAt {
		risk++
	}
	return risk
}

// prefers reports whether w is allowed and not avoided. It is for choosing among workers. Whether a task
// can run at all, as with inputs that only one worker can read, depends on allows alone.
func (rs *restrictions) prefers(w *worker) bool {
	return rs.allows(w) && ((!w.resting && !rs.avoid.isRetry()) || rs.risk(w) <= rs.avoid.tolerated)
}

// mayAvoid reports whether rs.avoid.tolerated matters.
func (p *placement) mayAvoid(rs *restrictions) bool {
	return rs.avoid.isRetry() || (len(p.workers.failing) > 0 && rs.isBatch())
}

// updateTolerance makes the tasks tolerate only the running workers with the lowest risk.
func (p *placement) updateTolerance(rs *restrictions) {
	rs.avoid.tolerated = math.MaxInt
	if !p.mayAvoid(rs) || rs.avoid.lapsed {
		return
	}

	// A broken node's worker may be the first to join.
	isStarting := func(pool *workerPool) bool {
		expected := max(len(pool.Workers), min(pool.retries.workers, pool.Maximum))
		isSettingUp := slices.ContainsFunc(pool.members, func(w *worker) bool { return w.duty == Starting })
		return (len(pool.members) < expected || isSettingUp) && p.awaitsRetry(pool) && pool.mayRun(rs)
	}
	if rs.avoid.isRetry() && rs.isBatch() && slices.ContainsFunc(p.workers.pools, isStarting) {
		rs.avoid.tolerated = 0
		return
	}

	lowest := math.MaxInt
	for w := range p.workers.search(workerQuery{restrictions: rs, level: levelFull}) {
		if w.acceptsTasks() && rs.allows(w) {
			lowest = min(lowest, rs.risk(w))
		}
		if lowest == 0 {
			break
		}
	}
	rs.avoid.tolerated = lowest
}

// poolRetries describes the latest failures of batches' tasks on a pool's workers that will be retried.
type poolRetries struct {
	last    clock.Time
	host    string // of the first of them, if all workers were on that host
	workers int    // that the pool needs until they have run
}

// expectRetry keeps a pool's jobs for a retry, since new ones could take hours to start. If they
// are all on the host where the task failed, the pool asks once for one more, elsewhere.
func (s *shared) expectRetry(pool *workerPool, failedOn *worker) {
	if !s.awaitsRetry(pool) {
		pool.retries = poolRetries{workers: len(pool.Workers)}

		host := failedOn.location().Host
		if pool.Remote && !slices.ContainsFunc(pool.members, func(w *worker) bool { return w.location().Host != host }) {
			pool.retries.host = host
			pool.retries.workers++
		}
	}
	pool.retries.last = s.event.now
}

// addRetries adds what a pool's failed tasks need to its load.
func (m *Machine) addRetries(pool *workerPool, load *PoolLoad) {
	if m.awaitsRetry(pool) {
		load.Workers = max(load.Workers, float64(pool.retries.workers))
		if pool.retries.host != "" {
			load.FailingHosts = append(load.FailingHosts, pool.retries.host)
		}
	}

	for _, r := range m.Rests() {
		load.FailingHosts = append(load.FailingHosts, r.Host)
	}
}

// awaitsRetry reports whether a batch's task that failed in the pool may be about to run again.
func (s *shared) awaitsRetry(pool *workerPool) bool {
	return s.event.now.Sub(pool.retries.last) < poolRetryWait
}

// avoidLocation makes t a retry of a run that failed there.
func (m *Machine) avoidLocation(t *task, failedAt Location) {
	p := &m.placement
	rs := p.restrictionsAvoiding(t.restrictions.definition(), t.restrictions.program, failedAt)
	rs.tasks++
	p.releaseRestrictions(t) // only now, or a Python environment without other tasks would be forgotten

	rs.avoid.progress = m.event.now
	t.restrictions = rs
	p.hasRetries = true

	if rs.avoid.lapsed {
		rs.avoid.lapsed = false
		rs.checkedVersion = 0
	}
}

// checkRetries is called on every tick. It lets a program's retries run anywhere once they have waited long enough.
func (p *placement) checkRetries() {
	if !p.hasRetries {
		return
	}

	p.hasRetries = false
	changed := false
	for _, rs := range p.restrictions {
		if !rs.avoid.isRetry() || rs.avoid.lapsed {
			continue
		}

		p.hasRetries = true
		if !rs.isBatch() && p.event.now.Sub(rs.avoid.progress) > min(time.Duration(rs.tasks)*retryWaitPerTask, maxRetryWait) {
			rs.avoid.lapsed = true
			rs.avoid.tolerated = math.MaxInt
			changed = true
		}
	}

	if changed {
		p.workersChanged()
	}
}
