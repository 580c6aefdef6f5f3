package client

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// clusterInfo holds the client's view of the cluster.
type clusterInfo struct {
	info Info
	file string // scheduler file that the client read or wrote
}

// Info is a summary of the cluster.
type Info struct {
	Workers int   // running workers
	Threads int   // number of tasks that can run concurrently
	Memory  int64 // total memory limit in bytes; 0 if any worker is unlimited

	DashboardLink string // "" if the scheduler has no dashboard
}

// Info returns the summary from the scheduler's most recent response; see [Client.WatchCluster].
func (c *Client) Info() Info {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster.info
}

// SchedulerInfo returns the scheduler's identity, as Dask calls it: a description of the
// cluster as nested maps.
func (c *Client) SchedulerInfo(ctx context.Context) (map[string]any, error) {
	return c.identity(ctx, -1)
}

// RefreshInfo updates the summary returned by [Client.Info], unless the request fails.
func (c *Client) RefreshInfo(ctx context.Context) { _, _ = c.identity(ctx, 0) }

// WatchCluster refreshes the summary returned by [Client.Info], immediately and then at
// every heartbeat interval until the client closes. The context applies only to the first
// request.
func (c *Client) WatchCluster(ctx context.Context) {
	c.RefreshInfo(ctx)

	//nolint:contextcheck // runs until the client closes
	c.Go(func() {
		for wait.Sleep(c.ctx, c.settings.Heartbeat) == nil {
			ctx, cancel := context.WithTimeout(c.ctx, c.settings.Heartbeat)
			c.RefreshInfo(ctx)
			cancel()
		}
	})
}

// identity requests the scheduler's identity, listing up to n workers, or all if n is -1.
func (c *Client) identity(ctx context.Context, n int) (map[string]any, error) {
	v, err := c.callForValue(ctx, "identity", "n_workers", n)
	if err != nil {
		return nil, err
	}

	m, ok := v.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("client: scheduler identity is a %T, want a map", v)
	}

	info := summarize(m)

	c.mu.Lock()
	c.cluster.info = info
	c.mu.Unlock()
	return m, nil
}

// summarize computes totals for the running workers. If the identity lists no workers, it
// uses the scheduler's own totals.
func summarize(identity map[string]any) Info {
	workers, _ := identity["workers"].(map[string]any)
	var info Info
	info.DashboardLink, _ = identity["gdask_dashboard"].(string)

	if len(workers) == 0 {
		info.Workers = int(toInt(identity["n_workers"]))
		info.Threads = int(toInt(identity["total_threads"]))
		info.Memory = toInt(identity["total_memory"])
		return info
	}

	limited := true
	for _, w := range workers {
		m, _ := w.(map[string]any)
		if status, ok := m["status"].(string); ok && status != "running" {
			continue
		}

		info.Workers++
		info.Threads += int(toInt(m["nthreads"]))
		limit := toInt(m["memory_limit"])
		limited = limited && limit > 0
		info.Memory += limit
	}

	if !limited {
		info.Memory = 0
	}

	return info
}

func toInt(v any) int64 {
	switch v := v.(type) {
	case int64:
		return v
	case uint64:
		return int64(min(v, 1<<62))
	case float64:
		return int64(v)
	}
	return 0
}

// WaitForWorkers blocks until at least n workers are running, polling the scheduler every
// 100 ms.
func (c *Client) WaitForWorkers(ctx context.Context, n int) error {
	if n < 1 {
		return fmt.Errorf("client: cannot wait for %d workers: must be at least 1", n)
	}

	start := time.Now()
	for {
		_, err := c.SchedulerInfo(ctx)
		running := c.Info().Workers
		if err == nil && running >= n {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			return err
		}

		if err := wait.Sleep(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("only %d of %d workers are running after %v: %w",
				running, n, time.Since(start).Round(time.Millisecond), context.Cause(ctx))
		}
	}
}
