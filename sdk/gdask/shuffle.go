package gdask

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/internal/keyhash"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A Key selects the part of a row of type T by which [Shuffle], [ReduceByKey] and [Join] group rows.
// Create one with [DefineKey].
type Key[T any] struct {
	name    string
	keyType reflect.Type

	// makeHasher implements newHasher. It is a pointer so that Key stays comparable, which is part of its API.
	makeHasher *func() func(*keyhash.Hash, *T)

	// The tasks of a shuffle. A worker transfers only whole results, so piece makes each part of a bundle a separate one.
	split   *Function[*bundle]
	combine *Function[*bundle] // replaces split in ReduceByKey
	piece   *Function[*bundle]
	merge   *Function[*bundle]
	concat  *Function[[]T]
	reduce  *Function[[]T] // replaces concat in ReduceByKey
}

// definitions lets a task find the keys and functions that its arguments name. They share the names of registered functions.
var definitions sync.Map

// definition returns the *Key or *userFunction with the given name.
func definition[D any](name string) (D, error) {
	found, _ := definitions.Load(name)
	d, ok := found.(D)
	if !ok {
		return d, fmt.Errorf("gdask: %q is not defined in this process; define it in a package-level variable declaration", name)
	}
	return d, nil
}

// DefineKey registers a function that returns the key of a row, which it must not modify. Like
// [Define], call it in a package-level variable declaration.
//
// K can be a number, string, bool, time.Time, a type with MarshalBinary or MarshalText, or a
// struct or array of these. Times count as equal if they are the same instant. As in a Go map,
// a key with a NaN equals no other.
func DefineKey[T any, K comparable](name string, key func(T) K) *Key[T] {
	hash, err := keyhash.For(reflect.TypeFor[K]())
	if err != nil {
		registrationErrors.add(fmt.Errorf("gdask: key %q: %w", name, err))
	}

	makeHasher := func() func(*keyhash.Hash, *T) {
		var current K
		reflected := reflect.ValueOf(&current).Elem()
		return func(h *keyhash.Hash, row *T) {
			current = key(*row)
			h.Reset()
			hash(h, reflected)
		}
	}

	k := &Key[T]{name: name, keyType: reflect.TypeFor[K](), makeHasher: &makeHasher}
	k.split = Func[*bundle](name+".split", k.splitRows)
	k.combine = Func[*bundle](name+".combine-by-key", k.combineRows)
	k.piece = Func[*bundle](name+".piece", selectPartitions)
	k.merge = Func[*bundle](name+".merge-pieces", mergeBundles)
	k.concat = Func[[]T](name, rowsOf[T])
	k.reduce = Func[[]T](name+".reduce-by-key", k.reduceRows)
	definitions.LoadOrStore(name, k)
	return k
}

// newHasher returns a function that resets h to the key of a row. Each task needs its own.
func (k *Key[T]) newHasher() func(h *keyhash.Hash, row *T) { return (*k.makeHasher)() }

// splitRows divides a part among n partitions.
func (k *Key[T]) splitRows(rows []T, n int) (*bundle, error) {
	var h keyhash.Hash
	hash := k.newHasher()

	// Count first, so that each piece is allocated once and has no spare capacity.
	targets := make([]int32, len(rows))
	counts := make([]int, n)
	for i := range rows {
		hash(&h, &rows[i])
		targets[i] = int32(h.Sum % uint64(n))
		counts[targets[i]]++
	}

	pieces := make([]task.Rows[T], n)
	for i := range pieces {
		pieces[i] = make([]T, 0, counts[i])
	}
	for i, target := range targets {
		pieces[target] = append(pieces[target], rows[i])
	}

	b := &bundle{}
	rowSize := task.Sizeof(slices.Clip(rows)) / int64(max(len(rows), 1))
	for i, own := range pieces {
		if len(own) > 0 {
			b.pieces = append(b.pieces, piece{partition: i, count: len(own), size: rowSize * int64(len(own)), rows: own})
		}
	}
	return b, h.Err
}

// Shuffle redistributes rows into n partitions, so that all rows with the same key are in the
// same partition, in their original order. The rows stay on the workers.
//
// A row's partition depends only on its key and on n. Two tables that are shuffled by keys of the same
// type into the same number of partitions can therefore be paired with [AfterBoth]. See also [Join].
//
// Each partition must fit in a worker's memory. Release the parts afterward, unless you still need
// them. Set options with [Client.Annotate].
func Shuffle[T any](ctx context.Context, c *Client, key *Key[T], parts []*Future[[]T], n int) []*Future[[]T] {
	if err := key.checkShuffle(c, n); err != nil {
		return []*Future[[]T]{key.concat.refused(c, wire.StrKey(key.name), err)}
	}

	o := shuffleOptions(ctx)
	concat := key.concat.With(o)
	concat.ctx = ctx
	return exchange(c, key, o, key.split.With(o).Map(c, parts, n), n, concat)
}

func (k *Key[T]) checkShuffle(c *Client, n int) error {
	if n < 1 {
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
// It releases the bundles.
func exchange[T, R any](
	c *Client, key *Key[T], o Options, bundles []*Future[*bundle], n int, finish *Function[R], args ...any,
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

	stage(bundles, 0, n)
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
