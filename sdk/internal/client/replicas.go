package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// A CopiesError lists results that could not be copied or moved, because they are not in
// memory or no worker could accept them.
type CopiesError struct {
	Op   string // "replicate" or "rebalance"
	Keys []wire.Key
}

// Error returns a message that lists the first few keys.
func (e *CopiesError) Error() string {
	if len(e.Keys) == 0 {
		return fmt.Sprintf("client: %s: none of the selected workers is running; check them with `gdask workers`", e.Op)
	}

	names := make([]string, 0, 5)
	for _, k := range e.Keys[:min(len(e.Keys), 5)] {
		names = append(names, k.Short())
	}
	return fmt.Sprintf("client: %s: %d keys are not in memory or have no eligible worker, including %s; wait for their "+
		"futures and check that workers are running",
		e.Op, len(e.Keys), strings.Join(names, ", "))
}

// Replication specifies how many replicas of a result to keep, and where.
type Replication struct {
	N               int      // number of replicas; 0 means one on every worker
	Workers         []string // addresses, names or hosts; nil means all
	BranchingFactor int      // concurrent copies from each replica; 0 means 2
}

// Replicate creates or deletes replicas until each result has the number given by r. The
// scheduler then maintains that number.
func (c *Client) Replicate(ctx context.Context, keys []wire.Key, r Replication) error {
	fields := []any{"keys", keys}
	if r.N != 0 {
		fields = append(fields, "n", r.N)
	}
	if r.Workers != nil {
		fields = append(fields, "workers", r.Workers)
	}
	if r.BranchingFactor != 0 {
		fields = append(fields, "branching_factor", r.BranchingFactor)
	}

	o, err := c.Call(ctx, "replicate", fields...)
	if err != nil {
		return err
	}
	return checkCopied("replicate", o)
}

// Rebalance moves results from workers with high memory use to workers with low memory
// use. A nil keys or workers slice means all of them.
func (c *Client) Rebalance(ctx context.Context, keys []wire.Key, workers []string) error {
	var fields []any
	if keys != nil {
		fields = append(fields, "keys", keys)
	}
	if workers != nil {
		fields = append(fields, "workers", workers)
	}

	o, err := c.Call(ctx, "rebalance", fields...)
	if err != nil {
		return err
	}
	return checkCopied("rebalance", o)
}

// checkCopied returns a *CopiesError if the response's status is not OK.
func checkCopied(op string, o wire.Opaque) error {
	if status, ok := o.Field("status"); !ok || status.Text() == "OK" {
		return nil
	}

	var keys wire.KeySet
	if f, ok := o.Field("keys"); ok {
		if _, err := keys.UnmarshalMsg(f.Raw); err != nil {
			return fmt.Errorf("client: invalid scheduler response to %s: %w", op, err)
		}
	}
	return &CopiesError{Op: op, Keys: keys}
}

// WhoHas returns the addresses of the workers that hold each key's result.
func (c *Client) WhoHas(ctx context.Context, keys []wire.Key) (wire.KeyAddresses, error) {
	o, err := c.Call(ctx, "who_has", "keys", keys)
	if err != nil {
		return nil, err
	}

	var holders wire.KeyAddresses
	if _, err := holders.UnmarshalMsg(o.Raw); err != nil {
		return nil, fmt.Errorf("client: invalid scheduler response to who_has: %w", err)
	}
	return holders, nil
}
