package slurmjobs

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/command"
)

// call cancels or releases jobs.
func (d *Driver) call(ctx context.Context, change func(slurm.Site, context.Context, string) error, q *queue, jobs string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	err := change(q.site, ctx, jobs)
	q.actedAt = d.now()
	return err
}

// control cancels the batch's stopping tasks, and releases its new jobs.
func (d *Driver) control(ctx context.Context, b *batch.JobBatch) {
	s := d.stateOf(b)
	isSynced := false
	for i := range b.Jobs {
		j := &b.Jobs[i]
		q := d.queueOf(b, j.Cluster)
		if !s.failedAt.IsZero() && !d.mayCall(b, q) && !s.problem.IsRefusal {
			continue
		}

		stopping := slices.DeleteFunc(slices.Clone(j.Active), func(t batch.JobTask) bool { return !t.Stopping || s.cancelled[t.Name] })
		wanted := slices.DeleteFunc(slices.Clone(j.Active), func(t batch.JobTask) bool { return t.Stopping })
		if len(stopping) == 0 && (j.IsReleased || len(wanted) == 0) {
			continue
		}

		// Slurm must not get ahead of the record. If the disk fails, a cancellation is still better than none.
		var syncErr error
		if !isSynced {
			syncErr = d.host.Sync(ctx)
			isSynced = syncErr == nil
		}

		err := d.cancel(ctx, b, j, stopping, len(wanted) == 0)
		if err == nil && !j.IsReleased && len(wanted) > 0 {
			if err = syncErr; err == nil {
				err = d.release(ctx, b, j, wanted)
			}
		}
		d.fail(b, err, false)
	}
}

// selection names some tasks of a job for scancel and scontrol.
func selection(b *batch.JobBatch, j *batch.Job, tasks []batch.JobTask) string {
	if len(b.Items.Ranges) == 0 || (j.Unwanted == "" && len(tasks) == batch.CountTasks(j.Tasks)) {
		return j.ID
	}

	spans := make([]batch.Span, len(tasks))
	for i, t := range tasks {
		spans[i] = batch.Span{First: t.Index, Last: t.Index}
	}
	return j.ID + "_[" + formatElements(b.Items, spans) + "]"
}

func (d *Driver) cancel(ctx context.Context, b *batch.JobBatch, j *batch.Job, tasks []batch.JobTask, isWholeJob bool) error {
	if len(tasks) == 0 {
		return nil
	}

	jobs := j.ID
	if !isWholeJob {
		jobs = selection(b, j, tasks)
	}

	q := d.queueOf(b, j.Cluster)
	if err := d.call(ctx, d.slurm.Cancel, q, jobs); err != nil {
		return err
	}

	q.expectChange(d.now(), 0)
	for _, t := range tasks {
		d.stateOf(b).cancelled[t.Name] = true
	}
	return nil
}

// release makes a job what the user's own sbatch would have submitted.
func (d *Driver) release(ctx context.Context, b *batch.JobBatch, j *batch.Job, wanted []batch.JobTask) error {
	q := d.queueOf(b, j.Cluster)
	hasLeftHold := func(t batch.JobTask) bool { return q.jobs[t.Name] != nil && !q.jobs[t.Name].IsHeld }

	// An earlier call may have done all of this, and then lost its response or its scheduler.
	if !slices.ContainsFunc(wanted, hasLeftHold) {
		if err := d.prepare(ctx, q, j, wanted); err != nil {
			return err
		}
	}

	wanted = slices.DeleteFunc(wanted, hasLeftHold)
	if !j.Held && len(wanted) > 0 {
		if err := d.call(ctx, d.slurm.Release, q, selection(b, j, wanted)); err != nil {
			return err
		}
	}
	return d.host.Update(ctx, func(m *batch.Machine, now time.Time) { m.ReleaseJob(now, b.ID, j.ID) })
}

// prepare does what must precede the start of a job's tasks.
func (d *Driver) prepare(ctx context.Context, q *queue, j *batch.Job, wanted []batch.JobTask) error {
	setComment := func(s slurm.Site, ctx context.Context, id string) error {
		return d.slurm.SetComment(s, ctx, id, j.Comment)
	}
	if err := d.call(ctx, setComment, q, j.ID); err != nil && j.Comment != "" && !slurm.IsRefusal(err) {
		return err
	}

	if j.Unwanted != "" {
		if err := d.call(ctx, d.slurm.Cancel, q, j.ID+"_["+j.Unwanted+"]"); err != nil {
			return err
		}
	}

	for _, t := range wanted {
		next := (&slurm.Job{Name: t.Name}).Logs([2]string{j.Stdout, j.Stderr})
		for _, path := range t.LastLogs {
			// The node is not known yet.
			mayBeOverwritten := slices.Contains(next[:], path) || strings.Contains(j.Stdout+j.Stderr, "%N")
			if path == "" || j.Appends || !mayBeOverwritten {
				continue
			}
			if err := command.KeepOutput(path, t.LastAttempt); err != nil {
				return err
			}
		}
	}
	return nil
}
