package gdask

import (
	"context"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// reduceFanIn bounds the inputs that one worker must hold for a step of Reduce.
const reduceFanIn = 8

// Reduce combines the results of many tasks into one, on the workers. It calls merge for up
// to eight consecutive values at a time, and again for the results, until one is left. The
// order is kept, so merge must be associative but need not be commutative. If there are no
// parts, merge gets an empty slice.
func Reduce[R any](ctx context.Context, c *Client, merge *Task[[]R, R], parts []*Future[R]) *Future[R] {
	if err := merge.options.checkUnkeyed("Reduce"); err != nil {
		return merge.single.refused(c, wire.StrKey(merge.single.name), err)
	}
	if len(parts) <= reduceFanIn {
		return AfterAll(ctx, c, merge, parts)
	}

	var merged []*Future[R]
	for group := range slices.Chunk(parts, reduceFanIn) {
		merged = append(merged, AfterAll(ctx, c, merge, group))
	}

	defer Release(merged...)
	return Reduce(ctx, c, merge, merged)
}
