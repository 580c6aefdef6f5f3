package slurmjobs

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
)

// unknownOutcome is the status of a task whose job has left no trace.
const unknownOutcome = "outcome unknown"

// observe tells the machine what a new listing says about the batch's jobs, and reports whether there was one.
func (d *Driver) observe(ctx context.Context, b *batch.JobBatch) (hasReported bool) {
	s := d.stateOf(b)
	var known []*batch.Job
	forgotten := map[*queue][]string{}
	for i := range b.Jobs {
		j := &b.Jobs[i]
		q := d.queueOf(b, j.Cluster)
		if !q.isFresh || (!q.ids[j.ID] && d.now().Sub(s.unlisted[j.ID]) < maxListingDelay) {
			continue
		}

		known = append(known, j)
		delete(s.unlisted, j.ID)
		if slices.ContainsFunc(j.Active, func(t batch.JobTask) bool { return q.jobs[t.Name] == nil && !s.cancelled[t.Name] }) {
			forgotten[q] = append(forgotten[q], j.ID)
		}
	}

	for q, ids := range forgotten {
		d.recall(ctx, q, ids)
	}

	reports := make([][]batch.JobReport, len(known))
	for i, j := range known {
		q := d.queueOf(b, j.Cluster)
		for _, t := range j.Active {
			reports[i] = append(reports[i], report(j, t, q.jobs[t.Name]))
			if listed := q.jobs[t.Name]; listed == nil || listed.HasEnded || listed.Started.IsZero() { // if it is pending, scancel has missed it
				delete(s.cancelled, t.Name)
			}
		}
	}

	return len(known) > 0 && d.host.Update(ctx, func(m *batch.Machine, now time.Time) {
		for i, j := range known {
			m.ReportJob(now, b.ID, j.ID, reports[i])
		}
	}) == nil
}

// recall adds the jobs that only accounting knows to the listing.
func (d *Driver) recall(ctx context.Context, q *queue, ids []string) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	for _, j := range d.slurm.Recall(q.site, ctx, ids) {
		if q.jobs[j.Name] == nil {
			q.jobs[j.Name] = &j
		}
	}
}

// report describes a task. listed is nil if Slurm does not know it.
func report(j *batch.Job, t batch.JobTask, listed *slurm.Job) batch.JobReport {
	patterns := [2]string{j.Stdout, j.Stderr}
	if listed == nil {
		return batch.JobReport{
			Index:    t.Index,
			Logs:     (&slurm.Job{Name: t.Name}).Logs(patterns),
			HasEnded: true,
			IsFinal:  true,
			ExitCode: 1,
			Status:   unknownOutcome,
			Detail: "Slurm no longer lists job " + t.Name + ", which was cancelled before its start, or ended while gdask could not ask; " +
				"check its log before you retry it",
		}
	}

	r := batch.JobReport{Index: t.Index, Host: listed.Host, Started: listed.Started, Duration: listed.Duration}
	if j.IsReleased {
		r.Reason = listed.Problem
	}
	if !listed.Started.IsZero() {
		r.Logs = findLogs(listed, patterns)
	}

	r.HasEnded = listed.HasEnded
	r.Status = listed.Failure
	r.ExitCode = listed.ExitCode
	r.IsFinal = listed.WasCancelled // a user or the script has stopped it on purpose
	if r.Status != "" {
		r.Detail = slurm.LastLogLine(r.Logs[1])
	}
	return r
}

// findLogs allows for releases that replace %N with the host's name rather than the node's.
func findLogs(listed *slurm.Job, patterns [2]string) [2]string {
	logs := listed.Logs(patterns)
	anyHost := *listed
	anyHost.Host = "*"

	for i, pattern := range anyHost.Logs(patterns) {
		if !listed.HasEnded || pattern == logs[i] {
			continue
		}
		if found, _ := filepath.Glob(pattern); len(found) == 1 { // an invalid pattern matches nothing
			logs[i] = found[0]
		}
	}
	return logs
}
