package gdask

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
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

// awaitWorkers waits for any of the given workers that are absent; nil means all.
func (c *Client) awaitWorkers(ctx context.Context, workers []string) {
	// Dask's scheduler lacks the operation, and the caller's next request reports any other failure.
	_, _ = c.client.Call(ctx, "await_workers", optionalField("workers", workers)...)
}

// addressesOf resolves worker names or addresses to addresses.
func (c *Client) addressesOf(ctx context.Context, workers []string) ([]string, error) {
	addresses, err := c.registeredAddresses(ctx, workers)
	if err == nil {
		return addresses, nil
	}

	c.awaitWorkers(ctx, workers) // a restarted scheduler lists only the workers that have returned
	return c.registeredAddresses(ctx, workers)
}

func (c *Client) registeredAddresses(ctx context.Context, workers []string) ([]string, error) {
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
