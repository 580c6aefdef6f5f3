package gdask

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Status returns a snapshot of the cluster: its tasks by state, its workers, and the
// scheduler's load.
func (a Admin) Status(ctx context.Context) (*status.Cluster, error) {
	s := new(status.Cluster)
	err := a.c.callForJSON(ctx, "status", s)
	if err == nil && a.c.isReadOnly() {
		s.Clients++ // the count always includes the caller, but this one has no session
	}
	return s, err
}

// Pools returns the cluster's worker pools and their recent scaling decisions. A pool is
// a group of workers that the cluster starts, stops and scales together. A standalone
// scheduler has no pools; use [Admin.SchedulerInfo] to list all workers.
func (a Admin) Pools(ctx context.Context) (pools []scaling.Pool, err error) {
	err = a.c.callForJSON(ctx, "pools", &pools)
	return pools, err
}

// Scale sets the target size of a pool and disables adaptive scaling. It returns without
// waiting for workers to start or retire; use [Admin.Pools] to track progress. The pool
// name may be empty if there is only one pool.
func (a Admin) Scale(ctx context.Context, pool string, target scaling.Target) error {
	return a.changePool(ctx, "scale", pool, target)
}

// Adapt enables adaptive scaling, which resizes a pool to match the workload within the
// limits set by o. If o is nil, Adapt disables adaptive scaling and leaves the current
// workers running. The pool name may be empty if there is only one pool.
func (a Admin) Adapt(ctx context.Context, pool string, o *scaling.Adaptive) error {
	return a.changePool(ctx, "adapt", pool, o)
}

func (a Admin) changePool(ctx context.Context, op, pool string, o any) error {
	b, err := json.Marshal(o)
	if err != nil {
		return err
	}

	_, err = a.c.client.Call(ctx, op, "pool", pool, "options", string(b), "client", a.c.ID())
	return err
}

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
	if timeout <= 0 {
		timeout = defaultRestartTimeout
	}

	addresses, err := a.c.addressesOf(ctx, workers)
	if err != nil {
		return nil, err
	}

	reply, err := a.c.client.Call(ctx, "restart_workers", "workers", addresses,
		"timeout", timeout.Seconds(), "on_error", "return",
		"client", a.c.ID(), "stimulus_id", "client-restart-workers")
	if err != nil {
		return nil, err
	}

	outcomes := make(map[string]RestartOutcome, len(workers))
	var timedOut []string
	for i, name := range workers {
		outcome, _ := reply.Field(addresses[i])
		outcomes[name] = RestartOutcome(outcome.Text())
		if outcomes[name] == RestartTimedOut {
			timedOut = append(timedOut, name)
		}
	}

	if len(timedOut) > 0 {
		slices.Sort(timedOut)
		err = fmt.Errorf("gdask: %d of %d workers did not restart within %v: %q; check their nannies' logs",
			len(timedOut), len(outcomes), timeout, timedOut)
	}

	return outcomes, err
}

// addressesOf resolves worker names or addresses to addresses.
func (c *Client) addressesOf(ctx context.Context, workers []string) ([]string, error) {
	info, err := c.client.SchedulerInfo(ctx)
	if err != nil {
		return nil, err
	}

	known, _ := info["workers"].(map[string]any)
	byName := make(map[string]string, 2*len(known))
	for address, w := range known {
		m, _ := w.(map[string]any)
		byName[fmt.Sprint(m["name"])] = address
		byName[address] = address
	}

	addresses := make([]string, len(workers))
	for i, w := range workers {
		addresses[i] = byName[w]
		if addresses[i] == "" {
			return nil, fmt.Errorf("gdask: unknown worker %q; see SchedulerInfo for the %d known workers", w, len(known))
		}
	}
	return addresses, nil
}

// RetireOptions selects the workers that [Admin.RetireWorkers] retires. Set either Workers or N.
type RetireOptions struct {
	// Workers lists the addresses or names of the workers to retire.
	Workers []string

	// N is the number of workers to retire. The scheduler prefers idle workers that hold
	// little data.
	N int

	// Close also stops the worker processes. Otherwise they only leave the scheduler.
	Close bool

	// Timeout limits the time spent copying data and finishing tasks. Zero means one minute.
	Timeout time.Duration
}

// RetireReport is the result of [Admin.RetireWorkers].
type RetireReport struct {
	// Retired lists the addresses of the workers that were retired.
	Retired []string

	// Kept maps the address of each worker that could not be retired to the reason.
	Kept map[string]string
}

// RetireWorkers gracefully removes workers without losing data: they receive no new
// tasks, finish their running tasks, and have their results copied to other workers. A
// worker is kept if no other worker can take its results. This is not an error; the
// reason is reported in RetireReport.Kept.
func (a Admin) RetireWorkers(ctx context.Context, o RetireOptions) (RetireReport, error) {
	if (o.Workers == nil && o.N < 1) || (o.Workers != nil && o.N != 0) {
		return RetireReport{}, fmt.Errorf("gdask: RetireWorkers called with %d workers and N=%d; set either Workers or N",
			len(o.Workers), o.N)
	}

	fields := []any{"close_workers", o.Close, "report", true, "stimulus_id", a.c.ID()}
	fields = append(fields, optionalField("workers", o.Workers)...)
	if o.Workers == nil {
		fields = append(fields, "n", o.N)
	}
	if o.Timeout > 0 {
		fields = append(fields, "timeout", fmt.Sprintf("%.3f s", o.Timeout.Seconds()))
	}

	reply, err := a.c.client.Call(ctx, "retire_workers", fields...)
	if err != nil {
		return RetireReport{}, err
	}

	report := RetireReport{Kept: map[string]string{}}

	retired, _ := reply.Field("retired")
	retiredErr := eachEntry(retired.Raw, func(address wire.Key, _ []byte) {
		report.Retired = append(report.Retired, address.String())
	})
	slices.Sort(report.Retired)

	kept, _ := reply.Field("kept")
	keptErr := eachEntry(kept.Raw, func(address wire.Key, reason []byte) {
		report.Kept[address.String()] = textOf(reason)
	})

	return report, errors.Join(retiredErr, keptErr)
}
