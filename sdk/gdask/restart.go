package gdask

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

// defaultRestartTimeout is four times the connect timeout, as in Dask.
const defaultRestartTimeout = 2 * time.Minute

// RestartOptions configures [Admin.Restart].
type RestartOptions struct {
	// Timeout limits how long workers may take to stop and rejoin. Zero means two minutes.
	Timeout time.Duration

	// NoWait makes Restart return once the old workers have stopped, without waiting for
	// their replacements.
	NoWait bool
}

// Restart cancels every client's tasks and futures and restarts all workers through their
// nannies. Workers without a nanny are shut down. If any workers do not rejoin in time,
// the error lists them.
func (a Admin) Restart(ctx context.Context, o RestartOptions) error {
	if o.Timeout <= 0 {
		o.Timeout = defaultRestartTimeout
	}
	_, err := a.c.client.Call(ctx, "restart", "timeout", o.Timeout.Seconds(), "wait_for_workers", !o.NoWait,
		"client", a.c.ID(), "stimulus_id", "client-restart")
	return err
}

// RestartOutcome is the result of restarting one worker.
type RestartOutcome string

// Restart outcomes. The values match Dask's.
const (
	RestartOK       RestartOutcome = "OK"
	RestartRemoved  RestartOutcome = "removed"   // the worker has no nanny and was shut down
	RestartTimedOut RestartOutcome = "timed out" // the worker did not stop or rejoin in time
)

// RestartWorkers restarts the given workers, identified by address or name, through their
// nannies. Their results are first copied to other workers, and their tasks are
// rescheduled. A zero timeout means two minutes. The returned map is keyed by the strings
// in workers, and is complete even if the error reports a timeout.
func (a Admin) RestartWorkers(
	ctx context.Context, workers []string, timeout time.Duration,
) (map[string]RestartOutcome, error) {
	report, err := a.restartWorkers(ctx, workers, timeout)
	return report.Outcomes, err
}

// RestartWorkersKeepingResults is like [Admin.RestartWorkers], but restarts none of the workers if a result that only
// they hold cannot be copied to another.
func (a Admin) RestartWorkersKeepingResults(
	ctx context.Context, workers []string, timeout time.Duration,
) (map[string]RestartOutcome, error) {
	report, err := a.restartWorkers(ctx, workers, timeout, "keep_results", true)
	return report.Outcomes, err
}

// RestartReport is the result of [Admin.DrainAndRestartWorkers]. Its maps are keyed by the given names.
type RestartReport struct {
	Outcomes map[string]RestartOutcome `json:"outcomes"`

	// Interrupted omits the workers that had nothing left.
	Interrupted map[string]status.InterruptedWork `json:"interrupted,omitempty"`
}

// DrainAndRestartWorkers is like [Admin.RestartWorkers], but first waits for the workers' tasks. The timeout applies to
// that wait, and again to the restart. It restarts none of the workers if that would lose a value that cannot be
// recomputed.
func (a Admin) DrainAndRestartWorkers(ctx context.Context, workers []string, timeout time.Duration) (RestartReport, error) {
	return a.restartWorkers(ctx, workers, timeout, "keep_results", true, "rolling", true)
}

func (a Admin) restartWorkers(ctx context.Context, workers []string, timeout time.Duration, fields ...any) (RestartReport, error) {
	if timeout <= 0 {
		timeout = defaultRestartTimeout
	}

	addresses, err := a.c.addressesOf(ctx, workers)
	if err != nil {
		return RestartReport{}, err
	}

	fields = append(fields, "workers", addresses, "timeout", timeout.Seconds(), "on_error", "return",
		"client", a.c.ID(), "stimulus_id", "client-restart-workers")
	reply, err := a.c.client.Call(ctx, "restart_workers", fields...)
	if err != nil {
		return RestartReport{}, err
	}

	var byAddress map[string]status.InterruptedWork
	if field, ok := reply.Field("gdask_interrupted"); ok {
		err = json.Unmarshal([]byte(field.Text()), &byAddress)
	}

	outcomes := make(map[string]RestartOutcome, len(workers))
	interrupted := map[string]status.InterruptedWork{}
	var timedOut []string
	for i, name := range workers {
		outcome, _ := reply.Field(addresses[i])
		outcomes[name] = RestartOutcome(outcome.Text())
		if outcomes[name] == RestartTimedOut {
			timedOut = append(timedOut, name)
		}
		if work := byAddress[addresses[i]]; len(work.Tasks)+len(work.Actors)+work.Results > 0 {
			interrupted[name] = work
		}
	}

	if len(timedOut) > 0 {
		slices.Sort(timedOut)
		err = fmt.Errorf("gdask: %d of %d workers did not restart within %v: %q; check their nannies' logs",
			len(timedOut), len(outcomes), timeout, timedOut)
	}

	return RestartReport{Outcomes: outcomes, Interrupted: interrupted}, err
}
