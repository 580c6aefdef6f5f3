package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
)

func (p *Program) restartCommand() *cobra.Command {
	var q Query
	var noWait, rolling bool
	cmd := q.command(p, &cobra.Command{
		Use:   "restart [ADDRESS] [WORKER...]",
		Short: "Restart the whole cluster or individual workers",
		Long: "Without arguments, cancel the tasks of all clients, discard all results and restart every worker.\n" +
			"With worker names, restart only those workers; other workers take over their tasks and results.\n" +
			"With --rolling, restart the named workers, or all of them, one at a time, so that results are kept.",
	}, 0, 1000, "worker names", func(ctx context.Context, a gdask.Admin, names []string) error {
		checkCtx, cancel := context.WithTimeout(ctx, q.timeout) // ctx has no deadline with --rolling
		defer cancel()

		if err := checkWorkers(checkCtx, a, names); err != nil {
			return err
		}

		outcomes := map[string]gdask.RestartOutcome{}
		var err error
		switch {
		case rolling:
			outcomes, err = rollingRestart(ctx, a, names, q.workerTimeout())
		case len(names) == 0:
			err = a.Restart(ctx, gdask.RestartOptions{Timeout: q.workerTimeout(), NoWait: noWait})
		default:
			outcomes, err = a.RestartWorkers(ctx, names, q.workerTimeout())
		}

		if outcomes != nil {
			result := struct {
				Outcomes map[string]gdask.RestartOutcome `json:"outcomes"` // keyed by the given names
			}{Outcomes: outcomes}
			err = errors.Join(err, q.print(result, ""))
		}

		for _, name := range slices.Sorted(maps.Keys(outcomes)) {
			if outcomes[name] == gdask.RestartRemoved {
				err = errors.Join(err, fmt.Errorf("worker %s was closed but not restarted: it has no supervisor", name))
			}
		}
		return err
	})

	q.addJSON(cmd)
	cmd.Flags().BoolVar(&noWait, "no-wait", false,
		"return once the old workers have exited, without waiting for the new ones")
	cmd.Flags().BoolVar(&rolling, "rolling", false,
		"restart one worker at a time, keeping tasks and results; --timeout applies to each")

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
func rollingRestart(
	ctx context.Context, a gdask.Admin, names []string, timeout time.Duration,
) (map[string]gdask.RestartOutcome, error) {
	if len(names) == 0 {
		statusCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		s, err := a.Status(statusCtx)
		if err != nil {
			return nil, err
		}

		for _, w := range s.Workers {
			names = append(names, w.Name)
		}
	}

	outcomes := map[string]gdask.RestartOutcome{}
	for i, name := range names {
		restartCtx, cancel := context.WithTimeout(ctx, timeout+closeReserve)
		outcome, err := a.RestartWorkers(restartCtx, []string{name}, timeout)
		cancel()
		maps.Copy(outcomes, outcome)

		if err == nil && outcome[name] == gdask.RestartOK {
			continue
		}

		if remaining := names[i+1:]; len(remaining) > 0 {
			err = errors.Join(err, fmt.Errorf("stopped before restarting the remaining workers: %s",
				strings.Join(remaining, ", ")))
		}
		return outcomes, err
	}

	return outcomes, nil
}
