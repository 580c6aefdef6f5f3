package pool

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// listJobs requests the state of all jobs, both periodically and whenever it may have changed.
func (p *Pool) listJobs() {
	hasJobs := len(p.workers) > 0 || len(p.unknownJobs) > 0
	polling := hasJobs && p.settings.ListInterval != 0
	if !polling && !p.list.wanted {
		return
	}
	if !p.list.ready(p) {
		return
	}

	p.list.busy = true
	p.list.wanted = false
	for _, w := range p.workers {
		w.listed = w.submitted
	}
	p.do(List{})
}

const (
	// stoppingPollInterval is the faster polling interval used while jobs are stopping, since
	// the cluster is waiting for them. The Slurm manager relies on it to refresh its cache.
	stoppingPollInterval = 500 * time.Millisecond

	// stoppingPeriod is how long a job is assumed to be stopping after its worker disconnects.
	stoppingPeriod = 10 * time.Second
)

func (p *Pool) listInterval() time.Duration {
	isEnding := func(w *worker) bool {
		return w.stage == stageStopping || (w.connected() && w.member.Disconnected) ||
			(!w.lost.IsZero() && p.now.Sub(w.lost) < stoppingPeriod)
	}
	if slices.ContainsFunc(p.workers, isEnding) {
		return min(stoppingPollInterval, p.settings.ListInterval)
	}
	return p.settings.ListInterval
}

func (JobsChanged) apply(p *Pool) {
	p.list.wanted = true
	if p.problems.list == "" {
		p.list.next = p.now
	}
}

func (e Listed) apply(p *Pool) {
	p.list.finish(p, e.Err)
	if e.Err != nil { // no new information, so keep the current state
		p.problems.list = "cluster manager failed to list jobs: " + e.Err.Error()
		p.list.wanted = true
		return
	}

	p.problems.list = ""
	p.managerReached = true
	p.unlisted = false
	p.list.next = p.now.Add(p.listInterval())

	jobs := make(map[string]clustermanager.JobStatus, len(e.Jobs))
	for _, j := range e.Jobs {
		jobs[j.ID] = j
		p.skipJobID(j.ID)
	}

	for _, w := range p.workers {
		j, ok := jobs[w.job.ID]
		delete(jobs, w.job.ID)

		switch {
		case w.stage == stageExited:
		case ok && j.State == clustermanager.Ended:
			p.handleFinishedJob(w, j)
		case ok:
			p.handleActiveJob(w, j)
		case w.listed && !p.mayBeUnlisted(w) && (!w.connected() || w.member.Disconnected || w.stage == stageStopping):
			// A job missing from the list has finished, unless its worker is still
			// connected. For a cancelled job, ignore the connection: a closing cluster no
			// longer watches the scheduler.
			p.handleFinishedJob(w, clustermanager.JobStatus{
				ID:     w.job.ID,
				State:  clustermanager.Ended,
				Reason: "job is no longer listed by the cluster manager",
			})
		}
	}

	// The remaining jobs belong to no worker.
	p.unknownJobs = p.unknownJobs[:0]
	for id, j := range jobs {
		if j.State != clustermanager.Ended {
			p.unknownJobs = append(p.unknownJobs, id)
		}
	}
}

func (p *Pool) handleActiveJob(w *worker, j clustermanager.JobStatus) {
	w.submitted = true
	w.acceptedAt = cmp.Or(w.acceptedAt, p.now)
	w.job = j
	if j.State != clustermanager.Running && w.started.IsZero() {
		w.restored = time.Time{} // it has no results, and starts like any other job
	}

	if j.State == clustermanager.Running && w.started.IsZero() {
		w.started = p.now
		p.updateMember(w)
	}
}

// handleFinishedJob removes a worker whose job has finished. The worker is replaced unless its
// exit was requested.
func (p *Pool) handleFinishedJob(w *worker, j clustermanager.JobStatus) {
	requested := w.stage == stageStopping
	staying := w.stage == stageNeeded && !p.isExpiring(w)
	w.stage = stageExited
	w.finishedAt = p.now
	w.job.Host = cmp.Or(j.Host, w.job.Host)
	p.submitSoon() // the job no longer counts toward a submit limit

	if !w.connected() || p.closing {
		p.remove(w)
	}

	expired := p.isExpired(w) && (j.Cause == clustermanager.Succeeded || j.Cause == "")
	replacedEarly := requested && p.isExpiring(w) && (isExpected(j.Cause) || j.Cause == "")
	if expired || replacedEarly {
		j.Cause = clustermanager.TimeLimit
	}
	if !w.joined.IsZero() {
		p.do(Report{Worker: w.member, Job: j, Expected: requested || isExpected(j.Cause)})
	}
	if w.isAwaitingReconnect() {
		p.do(Gone{Worker: w.name})
	}

	switch {
	case requested:
		p.log(Info, "worker %s exited: %s", w.name, w.reason)
	case w.isAwaitingReconnect():
		p.log(Info, "worker %s did not survive the restart: %s", w.name, describeExit(j))
	case w.joined.IsZero():
		p.countFailure(w, fmt.Sprintf("worker %s failed to start: %s", w.name, describeExit(j)))
	case j.Cause == clustermanager.Succeeded:
		if staying {
			p.setTarget(max(0, p.target-1), fmt.Sprintf("worker %s exited as requested", w.name))
		}
		p.log(Info, "worker %s exited as requested", w.name)
	case j.Cause == clustermanager.TimeLimit, j.Cause == clustermanager.Preempted,
		isExpected(j.Cause) && p.now.Sub(w.joined) >= stableTime:
		p.log(Info, "replacing worker %s: %s", w.name, describeExit(j))
	default:
		p.countFailure(w, fmt.Sprintf("worker %s exited and will be replaced: %s", w.name, describeExit(j)))
	}
}

// pruneExited removes exited workers that the scheduler has not dropped within removalTimeout.
func (p *Pool) pruneExited() {
	for _, w := range p.workers {
		if w.stage == stageExited && p.isDue(w.finishedAt.Add(removalTimeout)) {
			p.remove(w)
		}
	}
}

// isExpected reports whether a job finished for a reason unrelated to its worker's tasks.
func isExpected(c clustermanager.Cause) bool {
	switch c {
	case clustermanager.Succeeded, clustermanager.Cancelled, clustermanager.TimeLimit,
		clustermanager.NodeLost, clustermanager.Preempted:
		return true
	case clustermanager.Failed, clustermanager.OutOfMemory:
	}
	return false
}

// replaceUnconnected replaces workers whose process is running but that never joined or
// have been disconnected for too long. They may be frozen or on an unreachable machine.
func (p *Pool) replaceUnconnected() {
	if p.settings.JoinTimeout == 0 {
		return
	}

	for _, w := range p.workers {
		since := w.lost
		if w.joined.IsZero() {
			since = w.started
		}
		if !since.IsZero() && since.Before(w.restored) {
			since = w.restored
		}
		if !since.IsZero() && since.Before(w.receiving) {
			since = w.receiving
		}
		if w.stage != stageNeeded || since.IsZero() || p.preparing[w.name] || !p.hasWaited(since, p.settings.JoinTimeout) {
			continue
		}

		reason := fmt.Sprintf("process is running but has not been connected to the scheduler for %v",
			p.settings.JoinTimeout)
		if w.joined.IsZero() {
			reason += p.settings.JoinAdvice
		}

		p.stopWorker(w, reason)
		p.countFailure(w, fmt.Sprintf("replacing worker %s: %s", w.name, reason))
	}
}

func (e Receiving) apply(p *Pool) {
	if w := p.find(e.Name); w != nil {
		w.receiving = p.now
	}
}

func (e RetiredByClient) apply(p *Pool) {
	for _, name := range e.Names {
		w := p.find(name)
		if w == nil || w.stage != stageNeeded {
			continue
		}

		if !p.isExpiring(w) {
			p.setTarget(max(0, p.target-1), fmt.Sprintf("a client retired worker %s", name))
		}
		p.rollout.numbers = slices.DeleteFunc(p.rollout.numbers, func(n int) bool { return n == w.number })
		p.stopWorker(w, "retired by a client")
	}
}

// stopWorker marks a worker's job for cancellation.
func (p *Pool) stopWorker(w *worker, reason string) {
	w.stage = stageStopping
	w.reason = reason
	if w.attempt == 0 { // never submitted
		p.remove(w)
	}
}

// cancelJobs asks the manager to stop the jobs of unneeded workers, and repeats the
// request if they keep running.
func (p *Pool) cancelJobs() {
	if !p.cancel.ready(p) {
		return
	}

	var due []*worker
	for _, w := range p.workers {
		submitting := !w.submitted && p.submit.busy // the submission could arrive after the cancellation
		if w.stage != stageStopping || submitting || p.isJoiningAfterAll(w) {
			continue
		}

		if w.cancelled.IsZero() || p.isDue(w.cancelled.Add(p.grace+repeatDelay)) {
			due = append(due, w)
		}
	}

	// A call has one grace period, so the others wait for the next call.
	grace := p.grace
	if i := slices.IndexFunc(due, func(w *worker) bool { return w.isHung }); i >= 0 {
		grace = min(grace, hungGracePeriod)
		due = due[i : i+1]
	}

	var ids []string
	for _, w := range due {
		w.cancelled = p.now
		ids = append(ids, w.job.ID)
	}

	if len(p.unknownJobs) > 0 && !p.submit.busy && grace == p.grace {
		ids = append(ids, p.unknownJobs...)
		p.unknownJobs = nil
	}

	if len(ids) > 0 {
		p.cancel.busy = true
		p.cancelling = ids
		p.do(Cancel{IDs: ids, Grace: grace})
	}
}

func (e Cancelled) apply(p *Pool) {
	p.cancel.finish(p, e.Err)
	p.problems.cancel = ""

	if e.Err != nil {
		p.problems.cancel = "cluster manager failed to cancel jobs: " + e.Err.Error()
		p.abandonWorkers()
	} else {
		p.managerReached = true
	}

	for _, w := range p.workers {
		for _, id := range p.cancelling {
			if id != w.job.ID {
				continue
			}
			w.submitted = true
			if e.Err != nil {
				w.cancelled = time.Time{}
			}
		}
	}

	p.list.next = p.now
}

// abandonWorkers drops the workers of a closing pool if no call to its manager has ever
// succeeded, since the backend is probably unavailable. Any job that started despite the
// errors exits when its worker cannot reach the scheduler.
func (p *Pool) abandonWorkers() {
	hasJoined := func(w *worker) bool { return !w.joined.IsZero() }
	if !p.closing || p.managerReached || slices.ContainsFunc(p.workers, hasJoined) {
		return
	}

	if len(p.workers) > 0 {
		p.log(Warn, "%s; any jobs that started despite the errors will exit when they cannot reach the scheduler",
			p.problems.cancel)
	}
	p.workers = nil
}
