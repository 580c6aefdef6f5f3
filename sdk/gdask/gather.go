package gdask

import (
	"context"
	"runtime"
	"slices"

	"github.com/gdask/gdask/sdk/internal/client"
)

// A GatherOption modifies the behavior of [Gather].
type GatherOption int

// SkipErrors omits futures that have no result instead of returning their error.
const SkipErrors GatherOption = 1

// Gather waits for fs to complete and returns their results in the same order. If a
// future fails, Gather returns its error without waiting for the rest, unless
// [SkipErrors] is given.
func Gather[R any](ctx context.Context, fs []*Future[R], options ...GatherOption) ([]R, error) {
	c, untyped, err := untypedFutures(fs)
	if err != nil {
		return nil, err
	}
	if len(untyped) == 0 {
		return []R{}, nil
	}

	defer runtime.KeepAlive(fs)

	outcomes, err := c.Gather(ctx, untyped, !slices.Contains(options, SkipErrors))
	if err != nil {
		return nil, err
	}

	results := make([]R, 0, len(outcomes))
	for i, outcome := range outcomes {
		if outcome.Err != nil {
			continue
		}

		r, err := fs[i].decode(outcome.Value)
		if err != nil {
			return nil, err
		}
		results = append(results, r)
	}

	return results, nil
}

// gatherAndRelease returns the futures' results or the first error, and releases the futures.
func (c *Client) gatherAndRelease(ctx context.Context, futures []client.Future) ([]client.Outcome, error) {
	defer client.ReleaseAll(futures)

	all := make([]*client.Future, len(futures))
	for i := range futures {
		all[i] = &futures[i]
	}
	return c.client.Gather(ctx, all, true)
}
