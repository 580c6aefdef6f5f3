package slurmjobs

import (
	"cmp"
	"context"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
)

// The time between two listings is a part of the time since the latest change that gdask has made, within these bounds.
const (
	minPollInterval     = time.Second
	defaultPollInterval = time.Minute
	pollDivisor         = 3
)

// queue is what the driver knows about the jobs of one site. All batches share its listings.
type queue struct {
	site      slurm.Site    // of the batch that has used it last
	interval  time.Duration // the least poll-interval of the batches that have used it
	retention time.Duration // see slurm.Site.Retention; set by the first listing

	actedAt   time.Time             // the latest call that changed jobs; no older listing counts
	backoffAt time.Time             // the start of the time that pollDivisor divides
	attemptAt time.Time             // of the latest listing, even if it failed
	listedAt  time.Time             // of the latest one that succeeded
	err       error                 // of the latest one
	isFresh   bool                  // the listing is from the current step
	isInUse   bool                  // a batch needs it in the current step
	jobs      map[string]*slurm.Job // by name
	ids       map[string]bool       // of the listed jobs and arrays
	tagged    []*slurm.Job          // one held job of each array that has a tag
}

// queueOf returns the queue of a batch's jobs in some clusters.
func (d *Driver) queueOf(b *batch.JobBatch, clusters string) *queue {
	site := slurm.Site{Environ: d.stateOf(b).environ, Clusters: clusters}
	q := d.queues[site.Key()]
	if q == nil {
		q = &queue{actedAt: d.now(), backoffAt: d.now()}
		d.queues[site.Key()] = q
	}

	interval := cmp.Or(b.Options.Request.PollInterval, defaultPollInterval)
	if !q.isInUse || interval < q.interval {
		q.interval = interval
	}
	q.site = site
	q.isInUse = true
	return q
}

// expectChange notes a call that has changed jobs, and whose effect is expected after about the given time.
func (q *queue) expectChange(now time.Time, after time.Duration) {
	q.actedAt = now
	if start := now.Add(-after); start.After(q.backoffAt) {
		q.backoffAt = start
	}
}

func (q *queue) pollInterval() time.Duration {
	interval := min(q.attemptAt.Sub(q.backoffAt)/pollDivisor, q.interval)
	if q.retention > 0 { // otherwise jobs could end and be forgotten between two listings
		interval = min(interval, q.retention/2)
	}
	return max(interval, min(minPollInterval, q.interval))
}

// refresh lists the site's jobs if that is due.
func (d *Driver) refresh(ctx context.Context, q *queue) {
	now := d.now()
	if !q.attemptAt.IsZero() && now.Sub(q.attemptAt) < q.pollInterval() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	since := q.actedAt
	if q.attemptAt.After(since) { // a manager's listing will do if it is newer than the driver's
		since = q.attemptAt
	}

	jobs, err := d.slurm.List(q.site, ctx, since)
	q.attemptAt = d.now()
	q.err = err
	if err != nil {
		return
	}

	if q.listedAt.IsZero() {
		q.retention = d.slurm.Retention(q.site, ctx)
	}
	q.listedAt = now
	q.isFresh = true

	q.jobs = make(map[string]*slurm.Job, len(jobs))
	q.ids = map[string]bool{}
	q.tagged = nil
	for i := range jobs {
		j := &jobs[i]
		if j.Tag != "" && j.IsHeld && !q.ids[j.ID] {
			q.tagged = append(q.tagged, j)
		}
		q.jobs[j.Name] = j
		q.ids[j.ID] = true
	}
}
