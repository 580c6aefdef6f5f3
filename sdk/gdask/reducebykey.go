package gdask

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gdask/gdask/sdk/internal/keyhash"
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
// Release the parts afterward, unless you still need them.
func ReduceByKey[T any](
	ctx context.Context, c *Client, key *Key[T], merge *Task[[]T, T], parts []*Future[[]T], n int,
) []*Future[[]T] {
	if err := cmp.Or(merge.single.err, merge.options.checkUnkeyed("ReduceByKey"), key.checkShuffle(c, n)); err != nil {
		return []*Future[[]T]{key.reduce.refused(c, wire.StrKey(key.name), err)}
	}

	name := merge.single.name
	o := merge.With(Options{Impure: true}).optionsFor(ctx)
	combined := key.combine.With(o).Map(c, parts, name, n)

	reduce := key.reduce.With(o)
	reduce.ctx = ctx
	return exchange(c, key, shuffleOptions(ctx), combined, n, reduce, name)
}

func (k *Key[T]) combineRows(ctx context.Context, rows []T, merge string, n int) (*bundle, error) {
	merged, err := k.mergeByKey(ctx, rows, merge)
	if err != nil {
		return nil, err
	}

	// A bundle hides its rows from the check that the worker applies to results.
	if err := task.CheckValue(merged); err != nil {
		return nil, fmt.Errorf("gdask: result of %q: %w", merge, err)
	}
	return k.splitRows(merged, n)
}

func (k *Key[T]) reduceRows(ctx context.Context, bundles []*bundle, merge string) ([]T, error) {
	rows, err := rowsOf[T](bundles)
	if err != nil {
		return nil, err
	}
	return k.mergeByKey(ctx, rows, merge)
}

// mergeByKey calls the named function for the rows of each key, in the order in which the keys first appear.
func (k *Key[T]) mergeByKey(ctx context.Context, rows []T, name string) ([]T, error) {
	ctx, caller, cancel := receiveContext(ctx)
	defer cancel()

	merge, err := definition[*userFunction[[]T, T]](name)
	if err == nil && !caller.readOnly {
		rows, err = task.Clone(rows)
	}
	if err != nil {
		return nil, err
	}
	caller.ownsArgument = true

	groups, err := k.group(rows)
	if err != nil {
		return nil, err
	}

	before, after := keyhash.Hash{KeepsBytes: true}, keyhash.Hash{KeepsBytes: true}
	hash := k.newHasher()
	merged := make([]T, len(groups.starts)-1)
	for i := range merged {
		own := groups.rowsOf(i)
		hash(&before, &own[0])
		if merged[i], err = merge.invokeRow(ctx, caller, own); err != nil {
			return nil, fmt.Errorf("%s, for the key of row %s: %w", name, abbreviate(own[0]), err)
		}

		hash(&after, &merged[i])
		if !bytes.Equal(before.Bytes, after.Bytes) {
			return nil, Permanent(fmt.Errorf("gdask: %q returned a row with another %q key than its arguments have; "+
				"copy the key from the first of them", name, k.name))
		}
	}
	return merged, nil
}

// rowGroups holds rows by key, numbered in the order in which the keys first appear.
type rowGroups[T any] struct {
	numbers map[string]int // by keyhash.Hash.Bytes
	starts  []int          // of each group in rows, followed by the number of rows
	rows    []T
}

func (g *rowGroups[T]) rowsOf(group int) []T {
	end := g.starts[group+1]
	return g.rows[g.starts[group]:end:end]
}

// group sorts a shallow copy of rows by key, and keeps the order within each.
func (k *Key[T]) group(rows []T) (*rowGroups[T], error) {
	g := &rowGroups[T]{numbers: map[string]int{}, rows: make([]T, len(rows))}
	h := keyhash.Hash{KeepsBytes: true}
	hash := k.newHasher()

	groupOf := make([]int, len(rows))
	var sizes []int
	for i := range rows {
		hash(&h, &rows[i])
		number, ok := g.numbers[string(h.Bytes)]
		if !ok {
			number = len(sizes)
			sizes = append(sizes, 0)
		}
		if !ok && !h.HasNaN {
			g.numbers[string(h.Bytes)] = number
		}
		groupOf[i] = number
		sizes[number]++
	}

	g.starts = make([]int, len(sizes)+1)
	for i, size := range sizes {
		g.starts[i+1] = g.starts[i] + size
	}

	next := slices.Clone(g.starts)
	for i, number := range groupOf {
		g.rows[next[number]] = rows[i]
		next[number]++
	}
	return g, h.Err
}
