package operate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

func (p *Program) statusCommand() *cobra.Command {
	var q Query
	var watch, check bool
	cmd := q.command(p, &cobra.Command{
		Use:   "status [ADDRESS]",
		Short: "Show a cluster's activity, pools and problems",
		Long: "Show the scheduler, workers, task counts by state, batches, pools with their current and desired sizes,\n" +
			"problems and bottlenecks. With --watch, show the progress of each task prefix and batch until Ctrl-C.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		if watch {
			return p.watchTasks(ctx, a)
		}

		s, err := a.Status(ctx)
		if err != nil {
			return err
		}
		s.Clients-- // exclude this command

		pools, err := a.Pools(ctx)
		if err != nil {
			return err
		}

		v := newClusterView(s, pools, configurationOf(ctx, a))
		if err := q.print(v, v.text(widthOf(p.Out))); err != nil {
			return err
		}

		if !check || len(v.Problems) == 0 {
			return nil
		}
		err = fmt.Errorf("the cluster has %s", units.Count(len(v.Problems), "problem"))
		return &Error{Code: ExitProblems, Err: err}
	})

	q.addJSON(cmd)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "show task progress until Ctrl-C")
	cmd.Flags().BoolVar(&check, "check", false, "exit with code 5 if there are problems, for use in monitoring")

	cmd.PreRunE = func(*cobra.Command, []string) error {
		q.longRunning = watch
		if watch && q.json {
			return usagef("--watch and --json are mutually exclusive")
		}
		if watch && check {
			return usagef("--watch and --check are mutually exclusive")
		}
		return nil
	}

	return cmd
}

// watchTasks shows task progress until ctx is done.
func (p *Program) watchTasks(ctx context.Context, a gdask.Admin) error {
	d := progress.New(p.Out, time.Now())
	err := ShowTasks(ctx, a, d, false)
	d.Finish(time.Now())
	return err
}

const (
	tasksInterval    = 500 * time.Millisecond // polling interval for tasks
	lastTasksTimeout = 2 * time.Second        // for the final poll
)

// ShowTasks shows the progress of a cluster's tasks until ctx is done, and then returns
// nil. It counts the current work, or all tasks since the scheduler started if all is true.
func ShowTasks(ctx context.Context, a gdask.Admin, d *progress.Display, all bool) error {
	k := prefixCounts{all: all}
	defer func() {
		finalCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastTasksTimeout)
		defer cancel()
		if s, err := a.Status(finalCtx); err == nil {
			d.Show(k.update(k.withBatches(s)), time.Now())
		}
	}()

	tick := time.NewTicker(tasksInterval)
	defer tick.Stop()

	for {
		s, err := a.Status(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		d.Show(k.update(k.withBatches(s)), time.Now())

		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// prefixCounts counts a cluster's tasks by prefix, in order of first appearance.
type prefixCounts struct {
	prefixes []progress.Prefix
	all      bool // include earlier work
}

// withBatches returns the cluster's prefixes with the progress of its batches. The prefixes
// alone lack the batches that have not started, and the failures of those that have settled.
func (k *prefixCounts) withBatches(s *status.Cluster) []status.Prefix {
	prefixes := slices.Clone(s.Prefixes)
	for _, b := range s.Batches {
		i := slices.IndexFunc(prefixes, func(p status.Prefix) bool { return p.Name == b.Prefix })
		hasName := func(kind progress.Prefix) bool { return kind.Name == b.Prefix }
		shown := (k.all && i >= 0) || slices.ContainsFunc(k.prefixes, hasName)

		p := status.Prefix{
			Name:     b.Prefix,
			Finished: int64(b.Done),
			Tasks:    status.Tasks{"erred": b.Failed, "queued": b.Tasks - b.Done - b.Failed},
		}
		p.Progress = status.Progress{Tasks: b.Tasks, Done: b.Done, Erred: b.Failed}

		switch {
		case b.Settled() && !shown:
		case i < 0:
			prefixes = append(prefixes, p)
		case b.Tasks > 1: // batches of one task share a prefix
			prefixes[i] = p
		}
	}

	return prefixes
}

// update returns the updated counts. The scheduler lists only the largest prefixes, so a
// prefix that is no longer listed counts as done.
func (k *prefixCounts) update(prefixes []status.Prefix) []progress.Prefix {
	current := map[string]status.Prefix{}
	for _, p := range prefixes {
		current[p.Name] = p
	}

	var next []progress.Prefix
	for _, old := range k.prefixes {
		if p, ok := current[old.Name]; ok && k.shows(&p) {
			old = k.count(&p)
			delete(current, p.Name)
		} else {
			old.Done = old.Total
		}
		next = append(next, old)
	}

	for _, p := range prefixes {
		if _, isNew := current[p.Name]; isNew && k.shows(&p) {
			next = append(next, k.count(&p))
		}
	}

	k.prefixes = next
	return next
}

func (k *prefixCounts) shows(p *status.Prefix) bool {
	return k.all || p.Progress.Tasks > 0 || p.Tasks.Unfinished() > 0
}

// count counts a prefix's part of the current work. With k.all, or if it has no part
// in that, it counts all tasks since the scheduler started.
func (k *prefixCounts) count(p *status.Prefix) progress.Prefix {
	if c := p.Progress; !k.all && c.Tasks > 0 {
		return progress.Prefix{Name: p.Name, Total: c.Tasks, Done: c.Done + c.Erred, Erred: c.Erred}
	}
	erred := p.Tasks["erred"]
	done := int(p.Finished) + erred
	return progress.Prefix{Name: p.Name, Total: done + p.Tasks.Unfinished(), Done: done, Erred: erred}
}
