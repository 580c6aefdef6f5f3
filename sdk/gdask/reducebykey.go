package gdask

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/internal/splitsum"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// ReduceByKey combines all rows with the same key into one, and returns these rows in n partitions.
// The rows stay on the workers.
//
// It calls merge with the rows of each key in one part, before any are sent, and again with the results
// from all parts. The order of the rows is kept, so merge must be associative but need not be commutative.
// It must return a row with the same key. Its options, which must not set a key, apply to
// each task, which makes many calls.
//
// Each partition must fit in a worker's memory, with one row for each of its keys in each part.
// Release the parts afterward, unless you still need them. The rules of [Shuffle] apply to parts that are
// computed again, and to n.
func ReduceByKey[T any](
	ctx context.Context, c *Client, key *Key[T], merge *Task[[]T, T], parts []*Future[[]T], n int,
) []*Future[[]T] {
	if err := cmp.Or(merge.single.err, merge.options.checkUnkeyed("ReduceByKey"), key.checkShuffle(c, len(parts), n)); err != nil {
		return []*Future[[]T]{key.reduce.refused(c, wire.StrKey(key.name), err)}
	}

	name := merge.single.name
	o := merge.With(Options{Impure: true}).optionsFor(ctx)
	combined := key.combine.With(o).Map(c, parts, name, splitSpecs(parts, n))

	reduce := key.reduce.With(o)
	reduce.ctx = ctx
	return exchange(c, key, shuffleOptions(ctx), combined, n, nil, reduce, name)
}

func (k *Key[T]) combineRows(ctx context.Context, rows []T, merge string, spec splitSpec) (*bundle, error) {
	merged, numbers, err := k.mergeByKey(ctx, rows, merge, &k.latestKeys.inPart)
	if err != nil {
		return nil, err
	}

	// A bundle hides its rows from the check that the worker applies to results.
	if err := task.CheckValue(merged); err != nil {
		return nil, fmt.Errorf("gdask: result of %q: %w", merge, err)
	}

	hashes, err := k.keys.hashes(merged)
	if err != nil {
		return nil, err
	}

	// The merged rows can depend on the order of the original ones, so both are described.
	rowHashes := make([]uint64, len(rows))
	for i, number := range numbers {
		rowHashes[i] = hashes[number]
	}
	if err := k.checkRepeatable(ctx, spec, splitsum.Of(rows, rowHashes, spec.N), splitsum.Of(merged, hashes, spec.N)); err != nil {
		return nil, err
	}
	return newBundle(merged, partitionRows(merged, hashes, spec.N, frequentKeys{})), nil
}

func (k *Key[T]) reduceRows(ctx context.Context, bundles []*bundle, merge string) ([]T, error) {
	rows, err := rowsOf[T](bundles)
	if err != nil {
		return nil, err
	}

	merged, _, err := k.mergeByKey(ctx, rows, merge, &k.latestKeys.inPartition)
	return merged, err
}

// mergeByKey calls the named function for the rows of each key. It returns the results in the order in which
// the keys first appear, and the index of each row's result. It expects as many keys as latestKeys, which it updates.
func (k *Key[T]) mergeByKey(ctx context.Context, rows []T, name string, latestKeys *atomic.Int64) ([]T, []groupNumber, error) {
	ctx, caller, cancel := receiveContext(ctx)
	defer cancel()

	merge, err := definition[*userFunction[[]T, T]](name)
	if err == nil && !caller.readOnly && needsClone(reflect.TypeFor[T]()) {
		rows, err = task.Clone(rows)
	}
	if err != nil {
		return nil, nil, err
	}

	groups, err := k.group(rows, min(len(rows), int(latestKeys.Load())))
	if err != nil {
		return nil, nil, err
	}
	latestKeys.Store(int64(groups.count()))

	merged := make([]T, groups.count())
	done := ctx.Done()
	for i := range merged {
		if isClosed(done) {
			return nil, nil, ctx.Err()
		}

		own := groups.rowsOf(i)
		if merged[i], err = merge.fn(ctx, own); err != nil {
			return nil, nil, fmt.Errorf("%s, for the key of row %s: %w", name, abbreviate(own[0]), err)
		}
		if !groups.table.hasKey(&merged[i], groupNumber(i)) {
			return nil, nil, Permanent(fmt.Errorf("gdask: %q returned a row with another %q key than its arguments have; "+
				"copy the key from the first of them", name, k.name))
		}
	}
	return merged, groups.numbers, nil
}
