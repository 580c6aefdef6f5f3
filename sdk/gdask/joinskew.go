package gdask

import (
	"context"
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/task"
)

// A frequent key can make a partition of a join's left table larger than any worker. Its rows need not be in memory
// together, so they bypass the exchange, whose stages would merge them, and are gathered in groups.

// skewShare is how many times larger a worker's memory must be than what frequent keys add to a partition.
const skewShare = 8

// partSizes describes how a part divides into partitions, in bytes.
type partSizes struct {
	Total int64

	// Heavy has the partitions that get more than twice their share. The other pieces cannot make
	// a partition larger than two average ones.
	Heavy map[int]int64
}

func (k *Key[T]) measureRows(rows []T, n int) (partSizes, error) {
	hashes, err := k.keys.hashes(rows)
	if err != nil {
		return partSizes{}, err
	}

	s := partSizes{Heavy: map[int]int64{}}
	for partition, own := range partitionRows(rows, hashes, n) {
		s.Heavy[partition] = task.Sizeof([]T(own))
		s.Total += s.Heavy[partition]
	}

	maps.DeleteFunc(s.Heavy, func(_ int, size int64) bool { return size <= 2*s.Total/int64(n) })
	return s, nil
}

// measureParts waits for the sizes of parts. A part that has failed counts as empty, since the join fails either way.
func (k *Key[T]) measureParts(ctx context.Context, c *Client, parts []*Future[[]T], n int) []partSizes {
	defer releaseSlot(ctx, c)()

	futures := k.measure.With(shuffleOptions(ctx)).Map(c, parts, n)
	defer Release(futures...)

	sizes := make([]partSizes, len(parts))
	for i, future := range futures {
		sizes[i], _ = future.Result(ctx)
	}
	return sizes
}

// shuffleInGroups is like [Shuffle], but returns each partition as consecutive groups of rows. There is only one,
// unless the partition is too large for the given memory limit, which is 0 if there is none.
func (k *Key[T]) shuffleInGroups(ctx context.Context, c *Client, parts []*Future[[]T], n int, workerMemory int64) [][]*Future[[]T] {
	var sizes []partSizes
	if workerMemory > 0 {
		sizes = k.measureParts(ctx, c, parts, n)
	}

	var largestPart int64
	for _, s := range sizes {
		largestPart = max(largestPart, s.Total)
	}
	skewed := skewedPartitions(sizes, max(largestPart, workerMemory/skewShare))

	o := shuffleOptions(ctx)
	concat := k.concatWith(ctx, o)
	bundles := k.split.With(o).Map(c, parts, splitSpecs(parts, n, skewed))

	groups := make([][]*Future[[]T], n)
	for i, partition := range skewed {
		pieces := k.piece.With(o).Map(c, bundles, n+i, n+i+1)
		for _, own := range groupPieces(pieces, sizes, partition, largestPart) {
			groups[partition] = append(groups[partition], concat.Submit(c, own))
		}
		Release(pieces...)
	}

	for partition, rows := range exchange(c, k, o, bundles, n, concat) {
		if groups[partition] == nil {
			groups[partition] = []*Future[[]T]{rows}
		} else {
			rows.Release() // it is empty
		}
	}
	return groups
}

// skewedPartitions returns the partitions whose heavy pieces exceed limit, in ascending order.
func skewedPartitions(sizes []partSizes, limit int64) []int {
	totals := map[int]int64{}
	for _, s := range sizes {
		for partition, size := range s.Heavy {
			totals[partition] += size
		}
	}

	maps.DeleteFunc(totals, func(_ int, total int64) bool { return total <= limit })
	return slices.Sorted(maps.Keys(totals))
}

// groupPieces divides the parts' pieces of one partition into runs, whose heavy pieces take at most limit.
func groupPieces[P any](pieces []P, sizes []partSizes, partition int, limit int64) (groups [][]P) {
	var first int
	var total int64
	for i, s := range sizes {
		if total+s.Heavy[partition] > limit {
			groups = append(groups, pieces[first:i])
			first = i
			total = 0
		}
		total += s.Heavy[partition]
	}
	return append(groups, pieces[first:])
}
