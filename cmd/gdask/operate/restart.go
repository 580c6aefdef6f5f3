package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

func (p *Program) restartCommand() *cobra.Command {
	var q Query
	var noWait, rolling bool
	cmd := q.command(p, &cobra.Command{
		Use:   "restart [ADDRESS] [WORKER...]",
		Short: "Restart the whole cluster or individual workers",
		Long: "Without arguments, cancel the tasks of all clients, discard all results and restart every worker.\n" +
			"With worker names, restart only those workers; other workers take over their tasks and results.\n" +
			"With --rolling, restart the named workers, or all of them, one at a time. Wait for each worker's tasks\n" +
			"until shortly before --timeout, and stop rather than lose a value that cannot be recomputed.",
	}, 0, math.MaxInt, "worker names", func(ctx context.Context, a gdask.Admin, names []string) error {
		checkCtx, cancel := context.WithTimeout(ctx, q.timeout) // ctx has no deadline with --rolling
		defer cancel()
		defer q.warnOfDrift(ctx, a)

		if err := checkWorkers(checkCtx, a, names); err != nil {
			return err
		}

		report := gdask.RestartReport{Outcomes: map[string]gdask.RestartOutcome{}}
		var err error
		switch {
		case rolling:
			report, err = p.rollingRestart(ctx, a, names, q.workerTimeout())
		case len(names) == 0:
			err = a.Restart(ctx, gdask.RestartOptions{Timeout: q.workerTimeout(), NoWait: noWait})
		default:
			report.Outcomes, err = a.RestartWorkers(ctx, names, q.workerTimeout())
		}

		if rolling {
			p.warnOfBuilds(ctx, a, q.timeout)
		}

		if report.Outcomes != nil {
			err = errors.Join(err, q.print(report, ""))
		}

		for _, name := range slices.Sorted(maps.Keys(report.Outcomes)) {
			if report.Outcomes[name] == gdask.RestartRemoved {
				err = errors.Join(err, fmt.Errorf("worker %s was closed but not restarted: it has no supervisor", name))
			}
		}
		return err
	})

	q.addJSON(cmd)
	cmd.Flags().BoolVar(&noWait, "no-wait", false,
		"return once the old workers have exited, without waiting for the new ones")
	cmd.Flags().BoolVar(&rolling, "rolling", false,
		"restart one worker at a time, letting its tasks finish; --timeout applies to each wait and each restart")

	cmd.PreRunE = func(*cobra.Command, []string) error {
		if rolling && noWait {
			return usagef("--rolling conflicts with --no-wait, because it waits for each worker")
		}
		q.longRunning = rolling
		return nil
	}

	cmd.ValidArgsFunction = q.complete(workerNames)
	return cmd
}

// rollingRestart restarts the named workers, or all of them, one after another. It stops
// at the first that does not come back, so a bad upgrade costs only one worker.
func (p *Program) rollingRestart(
	ctx context.Context, a gdask.Admin, names []string, timeout time.Duration,
) (gdask.RestartReport, error) {
	if len(names) > 0 {
		return p.restartEach(ctx, a, names, timeout)
	}

	names, err := awaitAllWorkers(ctx, a, timeout)
	if err != nil {
		return gdask.RestartReport{}, err
	}

	report, err := p.restartEach(ctx, a, names, timeout)
	if err != nil {
		return report, err
	}
	return report, checkVersions(ctx, a, timeout)
}

// checkVersions fails if an old version remains, as on a host that has its own copy of a plugin.
func checkVersions(ctx context.Context, a gdask.Admin, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	s, statusErr := a.Status(ctx)
	pools, poolsErr := a.Pools(ctx)
	if err := cmp.Or(statusErr, poolsErr); err != nil {
		return err
	}

	if problems := sentences(diagnosis.VersionsOf(s, pools).Mismatches(), status.Problem); len(problems) > 0 {
		return fmt.Errorf("not every worker was upgraded, so check what its host has installed: %s", strings.Join(problems, "; "))
	}
	return nil
}

func (p *Program) restartEach(ctx context.Context, a gdask.Admin, names []string, timeout time.Duration) (gdask.RestartReport, error) {
	report := gdask.RestartReport{Outcomes: map[string]gdask.RestartOutcome{}, Interrupted: map[string]status.InterruptedWork{}}
	for i, name := range names {
		step, err := p.drainAndRestart(ctx, a, name, timeout)
		maps.Copy(report.Outcomes, step.Outcomes)
		maps.Copy(report.Interrupted, step.Interrupted)

		if err == nil && step.Outcomes[name] == gdask.RestartOK {
			continue
		}

		if err == nil && step.Outcomes[name] != gdask.RestartRemoved { // the caller explains that outcome
			err = fmt.Errorf("worker %s was not restarted, because it has left or lost contact; run the command again", name)
		}
		if remaining := names[i+1:]; len(remaining) > 0 {
			err = errors.Join(err, fmt.Errorf("stopped before restarting the remaining workers: %s",
				strings.Join(remaining, ", ")))
		}
		return report, err
	}

	return report, nil
}

// drainAndRestart restarts one worker, and says what it waits for and what it has interrupted.
func (p *Program) drainAndRestart(ctx context.Context, a gdask.Admin, name string, timeout time.Duration) (gdask.RestartReport, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout+closeReserve)
	defer cancel()

	say := func(action, noun string, keys []string) {
		if len(keys) > 0 {
			_, _ = textutil.SafeFprintf(p.Err, "Worker %s: %s %s: %s\n", name, action, units.Count(len(keys), noun),
				textutil.Shorten(strings.Join(keys, ", "), maxKeyListLength))
		}
	}

	processing, _ := a.Processing(ctx, name) // if the worker or the scheduler is gone, the restart says so
	for _, keys := range processing {
		say(fmt.Sprintf("waiting up to %v for", timeout), "task", keys)
	}

	report, err := a.DrainAndRestartWorkers(ctx, []string{name}, timeout)
	work := report.Interrupted[name]
	say("interrupted and rescheduled", "task", work.Tasks)
	say("lost", "actor", work.Actors)
	if work.Results > 0 {
		_, _ = textutil.SafeFprintf(p.Err, "Worker %s: %s could not be moved, and will be recomputed\n",
			name, units.Count(work.Results, "result"))
	}
	return report, err
}

// maxKeyListLength limits the keys in a line of progress, in bytes.
const maxKeyListLength = 200

// awaitAllWorkers returns the names of the workers, once none is absent or starting. Such a worker
// would be skipped, and may have loaded the old version.
func awaitAllWorkers(ctx context.Context, a gdask.Admin, timeout time.Duration) (names []string, err error) {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithTimeout(ctx, timeout+closeReserve)
	defer cancel()

	for {
		s, statusErr := a.Status(ctx)
		pools, poolsErr := a.Pools(ctx)
		if err := cmp.Or(statusErr, poolsErr); err != nil {
			return nil, err
		}

		away := workersAway(s, pools)
		if len(away) == 0 {
			for _, w := range s.Workers {
				names = append(names, w.Name)
			}
			return names, nil
		}

		if time.Now().After(deadline) || wait.Sleep(ctx, scaleInterval) != nil {
			return nil, fmt.Errorf("no worker was restarted, because these were still absent or starting after %v: %s; "+
				"raise --timeout, or name the workers to restart", timeout, strings.Join(away, ", "))
		}
	}
}

// workersAway returns the names of the workers whose process exists, but is not connected. A queued job has yet to load its class.
func workersAway(s *status.Cluster, pools []scaling.Pool) (names []string) {
	connected := map[string]bool{}
	for _, w := range s.Workers {
		connected[w.Name] = !w.Absent
		if w.Absent {
			names = append(names, w.Name)
		}
	}

	for _, p := range pools {
		for _, w := range p.Workers {
			if (w.State == scaling.Starting || w.State == scaling.Running) && !connected[w.Name] {
				names = append(names, w.Name)
			}
		}
	}

	if s.Journal != nil {
		names = append(names, s.Journal.AbsentWorkers...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
