package gdask

import (
	"context"
	"fmt"
	"reflect"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// ScatterOptions controls how [Scatter] distributes values.
type ScatterOptions struct {
	// Workers lists the addresses of the workers that may receive values. If nil, all
	// workers are eligible.
	Workers []string

	// Copies is the number of workers that receive each value. Zero means one. The
	// replicas are kept for the lifetime of the future.
	Copies int

	// Broadcast sends each value to every worker.
	Broadcast bool

	// NoHash gives each value a unique key. By default the key is derived from a hash of
	// the value, so equal values share a key.
	NoHash bool
}

// Scatter distributes values round-robin to workers and returns a future for each. If no
// worker is running, Scatter waits for one. Scattered values cannot be recomputed, so a
// value is lost if every worker that holds it is lost.
//
// The future of a lost value fails with a [*CancelledError].
//
// Without Scatter, a client uploads an argument once per task, and warns if a graph's
// arguments exceed 10 MB. The scheduler sends a repeated argument of a few kilobytes or
// more to each gdask worker about once, but to Dask workers with every task. A map whose
// keys are not strings is also sent every time, because its encoding differs between calls.
//
// Hosts pass values of 256 KiB or more on to each other, and one worker fetches a value for
// its whole host. Each host sends it to at most three others, unless
// ReplicateOptions.BranchingFactor is larger. If a transfer fails or is silent for 10
// seconds, a gdask worker tries another holder. These transfers have a CRC-32C checksum
// between gdask workers, and are repeated after a mismatch. Transfers to and from clients
// have no checksum. The same rules apply to results that many hosts need.
//
// A broadcast returns once every worker has the value or has been removed. Removal takes
// about 30 seconds for a lost host, and worker-ttl for a frozen one.
func Scatter[T any](ctx context.Context, c *Client, values []T, o ScatterOptions) ([]*Future[T], error) {
	items := make([]client.Item, len(values))
	for i := range values {
		var err error
		if items[i], err = scatterItem(c, values[i], o.NoHash); err != nil {
			return nil, fmt.Errorf("gdask: scatter value %d: %w", i, err)
		}
	}

	if o.Copies < 0 {
		return nil, fmt.Errorf("gdask: scatter: invalid Copies %d: must not be negative; "+
			"use Broadcast to copy to all workers", o.Copies)
	}

	if o.Broadcast {
		o.Copies = client.AllWorkers
		c.awaitWorkers(ctx, o.Workers)
	}

	futures, err := c.client.Scatter(ctx, items, o.Workers, o.Copies)
	if err != nil {
		return nil, err
	}
	return newFutures[T](c, futures), nil
}

func scatterItem[T any](c *Client, v T, noHash bool) (client.Item, error) {
	if err := task.CheckValueAs(v, reflect.TypeFor[T]()); err != nil {
		return client.Item{}, err
	}

	item := client.Item{Nbytes: task.Sizeof(v), Typename: reflect.TypeFor[T]().String()}
	suffix := randomString()
	if !noHash {
		call := &task.Call{Name: item.Typename, Args: []task.Arg{{Value: v}}}
		var err error
		if suffix, err = call.Hash(""); err != nil {
			return item, fmt.Errorf("%w; or set NoHash", err)
		}
	}
	item.Key = wire.StrKey(item.Typename + "-" + suffix)

	if c.client.ByReference() {
		item.Value = wire.Opaque{Ref: v}
		return item, nil
	}

	var err error
	item.Value, err = task.EncodeLarge(v)
	return item, err
}
