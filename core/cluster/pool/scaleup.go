package pool

import (
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// replaceMissing adds workers until the pool reaches its target. Workers that are
// retiring because of a scale-down are kept instead.
func (p *Pool) replaceMissing() {
	missing := p.target - len(p.activeWorkers())
	if missing <= 0 || p.closing || p.unlisted || p.rollout.decidesOnWorkers() {
		return
	}

	for _, w := range p.workers {
		switch {
		case w.stage == stageExited, w.stage == stageDraining:
			missing-- // its replacement will reuse the name
		case w.stage == stageRetiring && !p.isExpiring(w):
			missing-- // kept, unless it finishes retiring first
			p.stopRetiring()
		}
	}

	if missing <= 0 || p.failure.paused || !p.isDue(p.failure.retry) {
		return
	}

	for range missing {
		p.addWorker()
	}
}

// activeWorkers returns the workers that count toward the target: those that are neither
// stopping nor about to expire.
func (p *Pool) activeWorkers() []*worker {
	var out []*worker
	for _, w := range p.workers {
		if w.stage == stageNeeded && !p.isExpiring(w) {
			out = append(out, w)
		}
	}
	return out
}

// submitJobs submits the jobs that the manager has not yet confirmed.
func (p *Pool) submitJobs() {
	if p.failure.paused || p.unlisted || !p.submit.ready(p) {
		return
	}

	var jobs []clustermanager.Job
	attempt := p.attempt
	for _, w := range p.workers {
		if w.submitted || w.stage != stageNeeded {
			continue
		}

		if w.attempt == 0 {
			attempt = p.attempt + 1
			w.attempt = attempt
		}

		w.restored = time.Time{} // it starts now, if at all
		jobs = append(jobs, clustermanager.Job{ID: w.job.ID, Worker: w.name})
	}

	p.attempt = attempt
	if len(jobs) > 0 {
		p.submit.busy = true
		p.submitting = jobs
		p.do(Submit{Jobs: jobs, AvoidHost: p.failure.host})
	}
}

func (e Submitted) apply(p *Pool) {
	p.submit.finish(p, e.Err)
	if e.Err != nil { // the jobs may exist anyway, so retry with the same ones
		p.countRejection(e.Err)
		return
	}

	p.managerReached = true
	p.rejection = rejections{}

	accepted := make(map[string]bool, len(p.submitting))
	for _, j := range p.submitting {
		accepted[j.ID] = true
	}
	for _, w := range p.workers {
		w.submitted = w.submitted || accepted[w.job.ID]
	}

	p.list.next = p.now // fetch their state right away
}
