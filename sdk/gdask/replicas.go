package gdask

import (
	"context"
	"errors"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/wire"
)

// ReplicateOptions controls how many replicas [Admin.Replicate] creates, and where.
type ReplicateOptions struct {
	// N is the number of replicas. Zero means one on every worker.
	N int

	// Workers lists the addresses, names or hosts of the eligible workers. If nil, all
	// workers are eligible.
	Workers []string

	// BranchingFactor is the number of replicas that are copied concurrently from each
	// existing one. Zero means 2.
	BranchingFactor int
}

// Replicate waits for fs to complete and then creates or deletes replicas until each
// result has the requested number. The scheduler maintains that number until the futures
// are released or Replicate is called again.
func (a Admin) Replicate(ctx context.Context, o ReplicateOptions, fs ...AnyFuture) error {
	defer runtime.KeepAlive(fs)

	keys, err := a.c.waitForKeys(ctx, fs)
	if err != nil {
		return err
	}

	return a.c.client.Replicate(ctx, keys, client.Replication{
		N:               o.N,
		Workers:         o.Workers,
		BranchingFactor: o.BranchingFactor,
	})
}

// RebalanceOptions configures [Admin.Rebalance].
type RebalanceOptions struct {
	// Workers restricts rebalancing to the workers with the given addresses or names. If
	// nil, all workers take part.
	Workers []string
}

// Rebalance moves results from workers with high memory use to workers with low memory
// use. If futures are given, it waits for them and moves only their results.
func (a Admin) Rebalance(ctx context.Context, o RebalanceOptions, fs ...AnyFuture) error {
	defer runtime.KeepAlive(fs)

	if o.Workers != nil && len(o.Workers) == 0 {
		return errors.New("gdask: Rebalance called with an empty Workers list; list some workers, or use nil for all")
	}
	if len(fs) == 0 {
		return a.c.client.Rebalance(ctx, nil, o.Workers)
	}

	keys, err := a.c.waitForKeys(ctx, fs)
	if err != nil {
		return err
	}
	return a.c.client.Rebalance(ctx, keys, o.Workers)
}

// waitForKeys waits for fs, which must belong to c, and returns their keys.
func (c *Client) waitForKeys(ctx context.Context, fs []AnyFuture) ([]wire.Key, error) {
	if len(fs) == 0 {
		return nil, errors.New("gdask: no futures given")
	}
	if err := Wait(ctx, fs...); err != nil {
		return nil, err
	}

	for _, f := range fs {
		if err := c.checkFuture(f.untyped()); err != nil {
			return nil, err
		}
	}
	return taskKeys(fs), nil
}

// WhoHas returns a map from each future's key to the addresses of the workers that hold
// its result.
func (a Admin) WhoHas(ctx context.Context, fs ...AnyFuture) (map[string][]string, error) {
	holders, err := a.c.client.WhoHas(ctx, taskKeys(fs))
	if err != nil {
		return nil, err
	}

	m := make(map[string][]string, len(holders))
	for _, h := range holders {
		m[h.Key.String()] = h.Addresses
	}
	return m, nil
}

// HasWhat returns a map from each worker's address to the keys of the results it holds in
// memory. If no workers are given, it covers all workers.
func (a Admin) HasWhat(ctx context.Context, workers ...string) (map[string][]string, error) {
	return a.c.keysByWorker(ctx, "has_what", workers)
}

// Processing returns a map from each worker's address to the keys of the tasks it is
// running or about to run. If no workers are given, it covers all workers.
func (a Admin) Processing(ctx context.Context, workers ...string) (map[string][]string, error) {
	return a.c.keysByWorker(ctx, "processing", workers)
}

// keysByWorker sends a request whose response lists keys for each worker.
func (c *Client) keysByWorker(ctx context.Context, op string, workers []string) (map[string][]string, error) {
	keys := map[string][]string{}
	err := c.callForMap(ctx, op, optionalField("workers", workers), func(worker wire.Key, raw []byte) {
		list := items(raw)
		names := make([]string, len(list))
		for i := range list {
			names[i] = wire.Key(list[i]).String()
		}
		keys[worker.String()] = names
	})
	return keys, err
}

// NThreads returns a map from each worker's address to the number of tasks it can run
// concurrently. If no workers are given, it covers all workers.
func (a Admin) NThreads(ctx context.Context, workers ...string) (map[string]int, error) {
	threads := map[string]int{}
	err := a.c.callForMap(ctx, "ncores", optionalField("workers", workers), func(worker wire.Key, n []byte) {
		threads[worker.String()] = int(numberOf(n))
	})
	return threads, err
}

// NBytes returns a map from each future's key to the size of its result in bytes. Results
// that are not in memory are omitted.
func (a Admin) NBytes(ctx context.Context, fs ...AnyFuture) (map[string]int64, error) {
	if len(fs) == 0 {
		return nil, errors.New("gdask: NBytes requires at least one future; use NBytesByPrefix for all results")
	}
	return a.c.sizes(ctx, "keys", taskKeys(fs), "summary", false)
}

// NBytesByPrefix returns the total size in bytes of all in-memory results, grouped by
// task prefix (the function name).
func (a Admin) NBytesByPrefix(ctx context.Context) (map[string]int64, error) {
	return a.c.sizes(ctx, "summary", true)
}

func (c *Client) sizes(ctx context.Context, fields ...any) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := c.callForMap(ctx, "nbytes", fields, func(k wire.Key, n []byte) {
		sizes[k.String()] = int64(numberOf(n))
	})
	return sizes, err
}
