package connect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
)

// spareJobTime is how long a job keeps accepting tasks that have a time limit, if Slurm allows it.
const spareJobTime = time.Hour

// sizeJobs chooses the time limit of the group's jobs, and checks that they would be accepted.
func (s *Session) sizeJobs(ctx context.Context, l *launch) error {
	if l.ForJobScripts {
		l.Description = "on slurm, with a job for each task"
		return nil
	}

	task := l.Needs.TaskTime
	if task == 0 {
		return s.checkJobs(ctx, l)
	}

	exact := (task + time.Minute - 1).Truncate(time.Minute)
	withStartup := exact
	for state.UsableLifetime(withStartup) < task {
		withStartup += time.Minute
	}

	preferred := task.Truncate(time.Minute) + spareJobTime
	for _, entry := range withPrefixes(l.Environ, []string{"SBATCH_TIMELIMIT="}) {
		_, value, _ := strings.Cut(entry, "=")
		if limit, _ := units.ParseSlurmTime(value); limit >= exact {
			preferred = limit
		}
	}

	// sbatch does not say what a QOS allows.
	var err error
	for _, l.JobTime = range slices.Compact([]time.Duration{preferred, withStartup, exact}) {
		err = s.checkJobs(ctx, l)
		if limit, ok := errors.AsType[*slurm.TimeLimitError](err); ok {
			if limit.Maximum < task && l.Needs.Partition != "" {
				return fmt.Errorf("--time-limit is %v, but %s limits jobs to %v; "+
					"lower --time-limit, or choose another --partition", task, limit.Source, limit.Maximum)
			}

			l.JobTime = limit.Maximum
			err = s.checkJobs(ctx, l)
		}
		if err == nil || slurm.IsTemporary(err) {
			break
		}
	}
	return err
}

// checkJobs describes the group, and asks its cluster managers whether they would accept the jobs.
// An adaptive pool would otherwise start, and leave the batch waiting.
func (s *Session) checkJobs(ctx context.Context, l *launch) error {
	o, loaded, err := l.clusterOptions(s.dir)
	if err != nil {
		return err
	}

	pools, err := o.PlannedPools()
	if err == nil {
		err = l.checkInstalled(o)
	}
	if err != nil {
		return loaded.Explain(err)
	}

	l.Description = describe(pools, 0) + l.describeNeeds(&o)
	if !l.Remote {
		return nil
	}

	l.LongestJob = 0
	if !slices.ContainsFunc(o.Pools, func(p cluster.PoolOptions) bool { return p.TimeLimit == 0 }) {
		for _, p := range o.Pools {
			l.LongestJob = max(l.LongestJob, p.TimeLimit)
		}
	}

	notes, err := cluster.CheckJobs(ctx, o)
	if limit, ok := errors.AsType[*slurm.TimeLimitError](err); ok {
		return limit
	}

	// The Slurm manager's only warning is that Slurm cannot be reached. Jobs cannot be sized then.
	if err == nil && len(notes) > 0 && o.Manager == slurm.Name {
		err = notes[0]
		if l.Needs.TaskTime > 0 || !slurm.IsTemporary(err) {
			return loaded.Explain(err)
		}
	}

	if err != nil && slurm.IsTemporary(err) {
		notes = []error{fmt.Errorf("warning: the batch will wait until Slurm runs its jobs: %w", loaded.Explain(err))}
	} else if err != nil {
		hint := flagHint(err)
		if len(l.Sbatch) > 0 {
			hint += "; the batch has --sbatch " + strings.Join(l.Sbatch, " ")
		}
		return fmt.Errorf("%w%s", loaded.Explain(err), hint)
	}

	for _, note := range append(notes, loaded.TimeLimitNotes()...) {
		s.notef("%v", loaded.Explain(note))
	}
	return nil
}

// flagHint names the flags that could make sbatch accept a job.
func flagHint(err error) string {
	hints := []struct{ match, flags string }{
		{"Invalid qos", "--sbatch=--qos=NAME"},
		{"Invalid feature", "--sbatch=--constraint=FEATURE"},
		{"gres", "--gpus or --partition"},
		{"ime limit", "--time-limit or --partition"},
		{"node configuration", "--threads, --memory, --gpus or --partition"},
		{"account", "--account or --partition"},
		{"partition", "--partition"},
		{"sbatch: ", "--threads, --memory, --time-limit, --partition or --account"},
	}
	for _, hint := range hints {
		if strings.Contains(err.Error(), hint.match) {
			return "; for this batch, change " + hint.flags
		}
	}
	return ""
}

// describeNeeds returns what describe leaves out.
func (l *launch) describeNeeds(o *cluster.LocalOptions) string {
	parts := []string{""}
	if limit := o.Pools[0].TimeLimit; limit > 0 && len(o.Pools) == 1 {
		parts = append(parts, units.FormatDuration(limit)+" each")
	}
	if n := max(l.Needs.GPUs, len(l.Needs.Devices)); n > 0 {
		parts = append(parts, units.Count(n, "GPU"))
	}

	named := [][2]string{{"partition", l.Needs.Partition}, {"account", l.Needs.Account}, {"worker class", o.WorkerClass}}
	for _, pair := range named {
		if pair[1] != "" {
			parts = append(parts, pair[0]+" "+pair[1])
		}
	}

	parts = append(parts, l.Sbatch...)
	if l.Remote {
		parts = append(parts, withPrefixes(l.Environ, []string{"SBATCH_PARTITION=", "SBATCH_ACCOUNT="})...)
	}
	return strings.Join(parts, ", ")
}
