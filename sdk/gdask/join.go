package gdask

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Join calls t for each pair of a left and a right row with equal keys, and returns the results in
// parts, which stay on the workers. Both keys must have the same type. The options of t, which must not
// set a key, apply to each task, which makes many calls.
//
// Pass the smaller table as right. Join waits until that has been computed. If it takes at most 32 MiB and
// a sixteenth of a worker's memory, each worker gets a copy, and the results are in the order of the
// left rows. Otherwise both tables are shuffled into as many partitions as the longer one has parts.
// Only results with the same key then keep their order; see also [Shuffle].
//
// Each partition of the right table must fit in a worker's memory. If frequent keys would make a left partition
// exceed a third of that memory, their results are spread over several parts, and every partition gets their right rows.
//
// If rows contain slices, maps or pointers, each call gets its own copy. Use [Task.ReadOnly] to avoid that.
//
// Release the parts of both tables afterward, unless you still need them.
func Join[L, R, O any](
	ctx context.Context, c *Client, t *Task[Pair[L, R], O],
	leftKey *Key[L], left []*Future[[]L], rightKey *Key[R], right []*Future[[]R],
) []*Future[[]O] {
	return join(ctx, c, t, leftKey, left, rightKey, right, false)
}

// LeftJoin is like [Join], but also calls t for each left row that has no match, with a nil Second.
func LeftJoin[L, R, O any](
	ctx context.Context, c *Client, t *Task[Pair[L, *R], O],
	leftKey *Key[L], left []*Future[[]L], rightKey *Key[R], right []*Future[[]R],
) []*Future[[]O] {
	return join(ctx, c, t, leftKey, left, rightKey, right, true)
}

const (
	maxBroadcastBytes = 32 << 20
	broadcastShare    = 16 // a worker's memory must be so many times larger
)

// joinSpec tells a task how to match rows.
type joinSpec struct {
	LeftKey, RightKey string // their names
	IsLeft            bool
}

func join[L, R, S, O any](
	ctx context.Context, c *Client, t *Task[Pair[L, S], O],
	leftKey *Key[L], left []*Future[[]L], rightKey *Key[R], right []*Future[[]R], isLeft bool,
) []*Future[[]O] {
	err := cmp.Or(t.single.err, t.options.checkUnkeyed("Join"), leftKey.checkShuffle(c, len(left), 1))
	if leftKey.keyType != rightKey.keyType {
		err = fmt.Errorf("gdask: cannot join key %q of type %s with key %q of type %s; give both the same type",
			leftKey.name, leftKey.keyType, rightKey.name, rightKey.keyType)
	}
	if err != nil {
		refusing := Function[[]O]{name: t.single.name}
		return []*Future[[]O]{refusing.refused(c, wire.StrKey(refusing.name), err)}
	}

	var tables []*Future[*bundle]
	if isSmall, memory := awaitSmallTable(ctx, c, right); isSmall {
		o := shuffleOptions(ctx)
		bundles := rightKey.split.With(o).Map(c, right, splitSpecs(right, 1), frequentKeys{})
		tables = exchange(c, rightKey, o, bundles, 1, nil, rightKey.merge.With(o))
	} else {
		left, tables = shuffleTables(ctx, c, leftKey, left, rightKey, right, memory)
		defer Release(left...)
	}
	defer Release(tables...)

	match := t.joined.With(t.With(Options{Impure: true}).optionsFor(ctx))
	match.ctx = ctx
	spec := joinSpec{LeftKey: leftKey.name, RightKey: rightKey.name, IsLeft: isLeft}
	results := make([]*Future[[]O], len(left))
	for i, rows := range left {
		results[i] = match.Submit(c, rows, tables[i%len(tables)], spec)
	}
	return results
}

// shuffleTables returns as many partitions of each table, so that the matches of a left row are at the same index.
// workerMemory is 0 if there is no limit.
func shuffleTables[L, R any](
	ctx context.Context, c *Client, leftKey *Key[L], left []*Future[[]L], rightKey *Key[R], right []*Future[[]R], workerMemory int64,
) ([]*Future[[]L], []*Future[*bundle]) {
	n := max(len(left), len(right))
	o := shuffleOptions(ctx)

	var frequent any = frequentKeys{}
	mayBeSkewed := workerMemory > 0 && len(left) > 1
	if mayBeSkewed {
		found := leftKey.findFrequentKeys(ctx, c, left, n, workerMemory)
		defer found.Release()
		frequent = found
	}

	leftBundles := leftKey.split.With(o).Map(c, left, splitSpecs(left, n), frequent)
	rightBundles := rightKey.split.With(o).Map(c, right, splitSpecs(right, n), frequent)

	var leftExtras, rightExtras []*Future[*bundle]
	if mayBeSkewed {
		leftExtras = leftKey.frequentRows(c, o, leftBundles, n)
		defer Release(leftExtras...)

		shared := mergeGroups(c, rightKey.merge.With(o), rightKey.frequentRows(c, o, rightBundles, n), len(right))
		defer Release(shared...)
		rightExtras = slices.Repeat(shared, len(left))
	}

	return exchange(c, leftKey, o, leftBundles, n, leftExtras, leftKey.concatWith(ctx, o)),
		exchange(c, rightKey, o, rightBundles, n, rightExtras, rightKey.merge.With(o))
}

// awaitSmallTable waits for the parts of a table until it knows whether every worker can have all of them. It also returns the
// average memory limit of the workers, which is 0 if there is none. A part that has failed counts as empty, since the join fails either way.
func awaitSmallTable[T any](ctx context.Context, c *Client, parts []*Future[[]T]) (isSmall bool, workerMemory int64) {
	defer releaseSlot(ctx, c)()

	var size int64
	for _, part := range parts {
		if part.untyped() == nil || part.Exception(ctx) != nil {
			continue
		}

		if size == 0 { // only now, since an adaptive cluster may have had no workers
			c.client.RefreshInfo(ctx)
			info := c.client.Info()
			workerMemory = info.Memory / int64(max(info.Workers, 1))
		}

		size += part.untyped().Nbytes()
		if size > maxBroadcastBytes || (workerMemory > 0 && size > workerMemory/broadcastShare) {
			return false, workerMemory
		}
	}
	return true, workerMemory
}
