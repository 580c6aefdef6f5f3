package gdask

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Shuffle redistributes rows into n partitions, so that all rows with the same key are in the
// same partition, in their original order. The rows stay on the workers.
//
// A row's partition depends only on its key and on n. Two tables that are shuffled by keys of the same
// type into the same number of partitions can therefore be paired with [AfterBoth]. See also [Join].
//
// A part is computed again if its worker is lost, and must then have the same rows, in any order. If
// keys or values go to other partitions, as with random keys or rows that are numbered in a map's order, the shuffle
// fails rather than lose and repeat them. If other fields only have new values, such as timestamps, it warns.
//
// Each partition must fit in a worker's memory. Release the parts afterward, unless you still need
// them. If there are no parts, n may be 0, which gives one empty partition.
// Set options with [Client.Annotate].
func Shuffle[T any](ctx context.Context, c *Client, key *Key[T], parts []*Future[[]T], n int) []*Future[[]T] {
	if err := key.checkShuffle(c, len(parts), n); err != nil {
		return []*Future[[]T]{key.concat.refused(c, wire.StrKey(key.name), err)}
	}

	o := shuffleOptions(ctx)
	bundles := key.split.With(o).Map(c, parts, splitSpecs(parts, n), frequentKeys{})
	return exchange(c, key, o, bundles, n, nil, key.concatWith(ctx, o))
}

// concatWith returns the function that makes a partition, whose calls end with ctx.
func (k *Key[T]) concatWith(ctx context.Context, o Options) *Function[[]T] {
	concat := k.concat.With(o)
	concat.ctx = ctx
	return concat
}

func (k *Key[T]) checkShuffle(c *Client, parts, n int) error {
	if n < min(parts, 1) {
		return fmt.Errorf("gdask: cannot shuffle into %d partitions: must be at least 1", n)
	}
	return k.concat.withClientOptions(c).options.checkUnkeyed("Shuffle")
}

// shuffleAnnotation tells the scheduler which advice helps if the task or its dependent runs out of memory.
const shuffleAnnotation = "gdask_shuffle"

func shuffleOptions(ctx context.Context) Options {
	return Options{Impure: true, Annotations: contextAnnotations(ctx, true, false)}
}

// maxFanOut is the number of pieces into which one stage may cut a bundle. Since each piece is a task,
// a single stage would need parts × partitions of them.
const maxFanOut = 16

// exchange moves the rows of bundles to their n partitions, and calls finish with the bundles of each, followed by args.
// Partition i also gets extras[i], if there is one. It releases the bundles.
func exchange[T, R any](
	c *Client, key *Key[T], o Options, bundles []*Future[*bundle], n int, extras []*Future[*bundle],
	finish *Function[R], args ...any,
) []*Future[R] {
	gathers := Options{Annotations: map[string]any{shuffleAnnotation: true}}
	cut := key.piece.With(o)
	merge := key.merge.With(o.add(gathers))
	finish = finish.With(finish.options.add(gathers))

	// A stage divides the partitions into ranges, and merges as many consecutive pieces of each range as there are
	// ranges. Bundles therefore stay about as large as a part or a partition.
	var partitions []*Future[R]
	var stage func(bundles []*Future[*bundle], first, end int)
	stage = func(bundles []*Future[*bundle], first, end int) {
		defer Release(bundles...)
		if end-first == 1 {
			if first < len(extras) {
				bundles = append(slices.Clip(bundles), extras[first])
			}
			partitions = append(partitions, finish.Submit(c, append([]any{bundles}, args...)...))
			return
		}

		bounds := rangeBounds(len(bundles), first, end)
		ranges := len(bounds) - 1
		pieces := make([][]*Future[*bundle], ranges)
		for _, b := range bundles {
			for i, p := range cut.Map(c, b, bounds[:ranges], bounds[1:]) {
				pieces[i] = append(pieces[i], p)
			}
			b.Release()
		}

		for i, own := range pieces {
			if bounds[i+1]-bounds[i] > 1 {
				own = mergeGroups(c, merge, own, ranges)
			}
			stage(own, bounds[i], bounds[i+1])
		}
	}

	stage(bundles, 0, max(n, 1))
	return partitions
}

// rangeBounds divides the partitions from first up to end for one stage. It returns the start of each range, and end.
func rangeBounds(bundles, first, end int) []int {
	ranges := end - first
	if fewer := float64(min(bundles, ranges)); fewer > maxFanOut {
		stages := math.Ceil(math.Log2(fewer) / math.Log2(maxFanOut))
		ranges = int(math.Ceil(math.Pow(fewer, 1/stages)))
	}

	bounds := make([]int, ranges+1)
	for i := range bounds {
		bounds[i] = first + (end-first)*i/ranges
	}
	return bounds
}

// mergeGroups merges each size consecutive bundles, and releases them.
func mergeGroups(c *Client, merge *Function[*bundle], bundles []*Future[*bundle], size int) (merged []*Future[*bundle]) {
	for group := range slices.Chunk(bundles, size) {
		merged = append(merged, merge.Submit(c, group))
		Release(group...)
	}
	return merged
}
