package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// requestTimeout limits scheduler requests made by methods that take no context.
	requestTimeout = 10 * time.Second

	// pollInterval is how often the state of the pools is polled.
	pollInterval = 100 * time.Millisecond
)

// Pools returns the state of all pools, or nil if the scheduler does not respond.
func (c *SubprocessCluster) Pools() (pools []scaling.Pool) {
	_ = c.request(func(ctx context.Context, a gdask.Admin) (err error) { // Err reports the cause
		pools, err = a.Pools(ctx)
		return err
	})
	return pools
}

// Workers returns the workers that have joined and are not closing, ordered by pool and
// worker number.
func (c *SubprocessCluster) Workers() []scaling.Worker { return joinedWorkers(c.Pools()) }

// Scale sets the target number of workers. See [LocalCluster.Scale].
func (c *SubprocessCluster) Scale(n int) error {
	return c.ScaleTo("", scaling.Target{Workers: n})
}

// ScaleTo sets the target of the named pool. See [LocalCluster.ScaleTo].
func (c *SubprocessCluster) ScaleTo(pool string, target scaling.Target) error {
	return c.request(func(ctx context.Context, a gdask.Admin) error { return a.Scale(ctx, pool, target) })
}

// Adapt enables or disables adaptive scaling for the named pool. See [LocalCluster.Adapt].
func (c *SubprocessCluster) Adapt(pool string, o *scaling.Adaptive) error {
	return c.request(func(ctx context.Context, a gdask.Admin) error { return a.Adapt(ctx, pool, o) })
}

// Reload replaces the workers and plugins whose executables have changed. See [LocalCluster.Reload].
func (c *SubprocessCluster) Reload(ctx context.Context, o status.ReloadOptions) (report *status.Reload, err error) {
	err = c.call(ctx, func(ctx context.Context, a gdask.Admin) error {
		report, err = a.Reload(ctx, o)
		return err
	})
	return report, err
}

// request calls ask with a timeout of requestTimeout.
func (c *SubprocessCluster) request(do func(ctx context.Context, a gdask.Admin) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return c.call(ctx, do)
}

// call sends a request to the scheduler. It fails if ctx is done or the scheduler exits.
func (c *SubprocessCluster) call(ctx context.Context, do func(ctx context.Context, a gdask.Admin) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.ctx, func() { cancel(context.Cause(c.ctx)) })() //nolint:contextcheck // also cancel the call if the scheduler exits

	err := do(ctx, c.client.Admin())
	if err == nil {
		return nil
	}

	exit := context.Cause(c.ctx) //nolint:contextcheck // AfterFunc may not have run yet
	return fmt.Errorf("cluster %s: %w", c.options.Name, cmp.Or(exit, context.Cause(ctx), err))
}

// JobLogs returns the last lines of a worker's output. See [LocalCluster.JobLogs].
func (c *SubprocessCluster) JobLogs(ctx context.Context, worker string, lines int) (text []string, err error) {
	err = c.call(ctx, func(ctx context.Context, a gdask.Admin) error {
		text, err = a.JobLogs(ctx, worker, lines)
		return err
	})
	return text, err
}

// WaitForWorkers blocks until at least n workers have joined. It returns an error if the
// cluster shuts down, workers fail to start, or ctx is done.
func (c *SubprocessCluster) WaitForWorkers(ctx context.Context, n int) error {
	if n < 1 {
		return fmt.Errorf("cluster %s: cannot wait for %d workers: count must be at least 1", c.options.Name, n)
	}
	return c.waitUntil(ctx, func(pools []scaling.Pool) bool { return len(joinedWorkers(pools)) >= n })
}

// Settled blocks until every pool has reached its target size. It returns the same errors
// as WaitForWorkers.
func (c *SubprocessCluster) Settled(ctx context.Context) error {
	isNotRunning := func(w scaling.Worker) bool { return w.State != scaling.Running }
	isUnsettled := func(p scaling.Pool) bool {
		return len(p.Workers) != p.Target || slices.ContainsFunc(p.Workers, isNotRunning)
	}
	return c.waitUntil(ctx, func(pools []scaling.Pool) bool { return !slices.ContainsFunc(pools, isUnsettled) })
}

// waitUntil polls the state of the pools until done returns true.
func (c *SubprocessCluster) waitUntil(ctx context.Context, done func([]scaling.Pool) bool) error {
	return c.call(ctx, func(ctx context.Context, a gdask.Admin) error {
		for {
			pools, err := a.Pools(ctx)
			if err != nil || done(pools) {
				return err
			}

			for _, p := range pools {
				if p.Paused {
					return errors.New(p.Problem)
				}
			}

			if err := wait.Sleep(ctx, pollInterval); err != nil {
				return ctx.Err()
			}
		}
	})
}

// Logs returns the most recent lines of each log, newest first. The keys are "Cluster",
// "Scheduler" and the address of each worker that responds.
func (c *SubprocessCluster) Logs() map[string][]string {
	all := map[string][]string{}
	_ = c.request(func(ctx context.Context, a gdask.Admin) error { // unresponsive components contribute no lines
		clusterLines, clusterErr := a.ClusterLogs(ctx, 0)
		slices.Reverse(clusterLines)
		all["Cluster"] = clusterLines

		schedulerLines, schedulerErr := a.SchedulerLogs(ctx, 0)
		all["Scheduler"] = textOf(schedulerLines)

		workerLines, workersErr := a.WorkerLogs(ctx, gdask.LogQuery{})
		for address, lines := range workerLines {
			all[address] = textOf(lines)
		}
		return errors.Join(clusterErr, schedulerErr, workersErr)
	})

	return all
}

func textOf(lines []gdask.LogLine) []string {
	text := make([]string, len(lines))
	for i, l := range lines {
		text[i] = l.Text
	}
	return text
}

// String returns a summary such as
//
//	SubprocessCluster(5f1a0c3e, 'tcp://127.0.0.1:41229', workers=4, threads=4, memory=7.76 GiB)
func (c *SubprocessCluster) String() string {
	return describe("SubprocessCluster", c.options.Name, c.supervisor.Snapshot().Address, c.Pools(),
		machine.LocalCapacity().Memory)
}
