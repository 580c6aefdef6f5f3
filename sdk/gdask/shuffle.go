package gdask

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/gdask/gdask/sdk/internal/keyhash"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A Key selects the part of a row of type T by which [Shuffle] groups. Create one with [DefineKey].
type Key[T any] struct {
	// A worker transfers only whole results, so each piece of a split becomes a separate result.
	split  *Function[[][]T]
	piece  *Function[task.Rows[T]]
	concat *Function[[]T]
}

// DefineKey registers a function that returns the key of a row, which it must not modify. Like
// [Define], call it in a package-level variable declaration.
//
// K can be a number, string, bool, time.Time, a type with MarshalBinary or MarshalText, or a
// struct or array of these. Times count as equal if they are the same instant.
func DefineKey[T any, K comparable](name string, key func(T) K) *Key[T] {
	hash, err := keyhash.For(reflect.TypeFor[K]())
	if err != nil {
		registrationErrors.add(fmt.Errorf("gdask: key %q: %w", name, err))
	}

	return &Key[T]{
		split:  Func[[][]T](name+".split", func(rows []T, n int) ([][]T, error) { return splitRows(rows, n, key, hash) }),
		piece:  Func[task.Rows[T]](name+".piece", func(pieces [][]T, i int) task.Rows[T] { return pieces[i] }),
		concat: Func[[]T](name, func(pieces []task.Rows[T]) []T { return slices.Concat(pieces...) }),
	}
}

func splitRows[T, K any](rows []T, n int, key func(T) K, hash keyhash.Func) ([][]T, error) {
	var h keyhash.Hash
	var current K
	reflected := reflect.ValueOf(&current).Elem()

	// Count first, so that each piece is allocated once and has no spare capacity.
	targets := make([]int32, len(rows))
	counts := make([]int, n)
	for i := range rows {
		current = key(rows[i])
		h.Sum = 0
		hash(&h, reflected)
		targets[i] = int32(h.Sum % uint64(n))
		counts[targets[i]]++
	}

	pieces := make([][]T, n)
	for i := range pieces {
		pieces[i] = make([]T, 0, counts[i])
	}
	for i, target := range targets {
		pieces[target] = append(pieces[target], rows[i])
	}
	return pieces, h.Err
}

// Shuffle redistributes rows into n partitions, so that all rows with the same key are in the
// same partition, in their original order. The rows stay on the workers.
//
// A row's partition depends only on its key and on n. To join two tables, shuffle both by keys
// of the same type into the same number of partitions, and pair these with [AfterBoth].
//
// Shuffle submits about len(parts) × n tasks, and each partition must fit in a worker's memory.
// Release the parts afterward, unless you still need them. Set options with [Client.Annotate].
func Shuffle[T any](ctx context.Context, c *Client, key *Key[T], parts []*Future[[]T], n int) []*Future[[]T] {
	if n < 1 {
		err := fmt.Errorf("gdask: cannot shuffle into %d partitions: must be at least 1", n)
		return []*Future[[]T]{key.concat.refused(c, wire.StrKey(key.concat.name), err)}
	}

	indexes := make([]int, n)
	for i := range indexes {
		indexes[i] = i
	}

	o := Options{Impure: true, Annotations: contextAnnotations(ctx, true, false)}
	inputs := make([][]*Future[task.Rows[T]], n) // of each partition
	for _, part := range parts {
		split := key.split.With(o).Submit(c, part, n)
		for i, piece := range key.piece.With(o).Map(c, split, indexes) {
			inputs[i] = append(inputs[i], piece)
		}
		split.Release()
	}

	concat := key.concat.With(o)
	concat.ctx = ctx

	partitions := make([]*Future[[]T], n)
	for i := range partitions {
		partitions[i] = concat.Submit(c, inputs[i])
		Release(inputs[i]...)
	}
	return partitions
}
