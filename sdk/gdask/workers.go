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

// Status returns what the cluster does at the moment: its tasks by state, its workers, and how busy the scheduler is.
func (a Admin) Status(ctx context.Context) (*status.Cluster, error) {
	s := new(status.Cluster)
	return s, a.c.callForJSON(ctx, "status", s)
}

// Pools returns the workers that the cluster itself starts and ends, in groups that are scaled together, with the latest
// decisions about their number. It returns none when the scheduler was started alone; see [Admin.SchedulerInfo] for all workers.
func (a Admin) Pools(ctx context.Context) (pools []scaling.Pool, err error) {
	err = a.c.callForJSON(ctx, "pools", &pools)
	return pools, err
}

// Scale sets how many workers a pool of the cluster should have, and ends automatic scaling. It returns at once, while
// workers start or hand their results to others; [Admin.Pools] shows how far that is. The pool may be "" when there is only
// one.
func (a Admin) Scale(ctx context.Context, pool string, target scaling.Target) error {
	return a.changePool(ctx, "scale", pool, target)
}

// Adapt has the number of a pool's workers follow the work, within the limits that the options set. With nil it ends that, and
// the workers stay as they are. The pool may be "" when there is only one.
func (a Admin) Adapt(ctx context.Context, pool string, o *scaling.Adaptive) error {
	return a.changePool(ctx, "adapt", pool, o)
}

func (a Admin) changePool(ctx context.Context, op, pool string, o any) error {
	b, err := json.Marshal(o)
	if err == nil {
		_, err = a.c.client.Call(ctx, op, "pool", pool, "options", string(b), "client", a.c.ID())
	}
	return err
}

// defaultRestartTimeout is four times the timeout of connections, as in Dask.
const defaultRestartTimeout = 2 * time.Minute

// RestartOptions are the options of [Admin.Restart].
type RestartOptions struct {
	// Timeout is how long workers may take to stop and join again; 0 means two minutes.
	Timeout time.Duration
	// NoWait returns when the old workers have stopped, without waiting for the new ones.
	NoWait bool
}

// Restart cancels all tasks and all futures, of all clients, and has the nannies restart
// all workers. Workers without a nanny are closed. The error names workers that did not
// join again in time.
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

// The outcomes, in Dask's words.
const (
	RestartOK       RestartOutcome = "OK"
	RestartRemoved  RestartOutcome = "removed"   // the worker has no nanny and was closed
	RestartTimedOut RestartOutcome = "timed out" // the worker did not stop or join again in time
)

// RestartWorkers has the nannies of some workers, given by address or name, restart
// them. Their results are copied to other workers first, and their tasks run elsewhere.
// A timeout of 0 means two minutes. The outcomes are by the names that were given; they
// are complete also when the error says that workers timed out.
func (a Admin) RestartWorkers(ctx context.Context, workers []string, timeout time.Duration) (map[string]RestartOutcome, error) {
	if timeout <= 0 {
		timeout = defaultRestartTimeout
	}
	addresses, err := a.c.addressesOf(ctx, workers)
	if err != nil {
		return nil, err
	}
	answer, err := a.c.client.Call(ctx, "restart_workers", "workers", addresses, "timeout", timeout.Seconds(), "on_error", "return",
		"client", a.c.ID(), "stimulus_id", "client-restart-workers")
	if err != nil {
		return nil, err
	}
	out := make(map[string]RestartOutcome, len(workers))
	var timedOut []string
	for i, name := range workers {
		outcome, _ := answer.Field(addresses[i])
		if out[name] = RestartOutcome(outcome.Text()); out[name] == RestartTimedOut {
			timedOut = append(timedOut, name)
		}
	}
	if len(timedOut) > 0 {
		slices.Sort(timedOut)
		err = fmt.Errorf("gdask: %d of %d workers did not restart within %v: %q; look at the logs of their nannies", len(timedOut), len(out), timeout, timedOut)
	}
	return out, err
}

// addressesOf returns the addresses of workers that are given by address or name.
func (c *Client) addressesOf(ctx context.Context, workers []string) ([]string, error) {
	info, err := c.client.SchedulerInfo(ctx)
	if err != nil {
		return nil, err
	}
	known, _ := info["workers"].(map[string]any)
	byName := make(map[string]string, 2*len(known))
	for address, w := range known {
		m, _ := w.(map[string]any)
		byName[fmt.Sprint(m["name"])], byName[address] = address, address
	}
	addresses := make([]string, len(workers))
	for i, w := range workers {
		if addresses[i] = byName[w]; addresses[i] == "" {
			return nil, fmt.Errorf("gdask: no worker %q; the scheduler knows %d workers, see SchedulerInfo", w, len(known))
		}
	}
	return addresses, nil
}

// RetireOptions say which workers [Admin.RetireWorkers] removes. Give either Workers or N.
type RetireOptions struct {
	// Workers are addresses or names.
	Workers []string
	// N is a number of workers. The scheduler prefers idle ones with little data.
	N int
	// Close also ends the workers' processes. Without it they only leave the scheduler.
	Close bool
	// Timeout is how long copying data and finishing tasks may take; 0 means a minute.
	Timeout time.Duration
}

// RetireReport is the result of [Admin.RetireWorkers].
type RetireReport struct {
	// Retired are the addresses of the workers that have left.
	Retired []string
	// Kept says by address why workers have to stay.
	Kept map[string]string
}

// RetireWorkers removes workers without losing data: they get no new tasks, finish those
// that they run, and their results are copied to other workers. A worker whose results no
// other worker can take stays. That is no error; RetireReport.Kept says why.
func (a Admin) RetireWorkers(ctx context.Context, o RetireOptions) (RetireReport, error) {
	if o.Workers == nil && o.N < 1 || o.Workers != nil && o.N != 0 {
		return RetireReport{}, fmt.Errorf("gdask: RetireWorkers got %d workers and N=%d; give either names of workers or a number", len(o.Workers), o.N)
	}
	fields := append([]any{"close_workers", o.Close, "report", true, "stimulus_id", a.c.ID()}, optionalField("workers", o.Workers)...)
	if o.Workers == nil {
		fields = append(fields, "n", o.N)
	}
	if o.Timeout > 0 {
		fields = append(fields, "timeout", fmt.Sprintf("%.3f s", o.Timeout.Seconds()))
	}
	answer, err := a.c.client.Call(ctx, "retire_workers", fields...)
	if err != nil {
		return RetireReport{}, err
	}
	r := RetireReport{Kept: map[string]string{}}
	retired, _ := answer.Field("retired")
	kept, _ := answer.Field("kept")
	err = errors.Join(
		eachEntry(retired.Raw, func(address wire.Key, _ []byte) { r.Retired = append(r.Retired, address.String()) }),
		eachEntry(kept.Raw, func(address wire.Key, reason []byte) { r.Kept[address.String()] = textOf(reason) }),
	)
	slices.Sort(r.Retired)
	return r, err
}
