package gdask

import (
	"cmp"
	"context"
	"fmt"
	"reflect"

	"github.com/gdask/gdask/sdk/internal/keyhash"
	"github.com/gdask/gdask/sdk/wire"
)

// Join calls t for each pair of a left and a right row with equal keys, and returns the results in
// parts, which stay on the workers. Both keys must have the same type. The options of t, which must not
// set a key, apply to each task, which makes many calls.
//
// Pass the smaller table as right. Join waits until that has been computed. If it takes at most 32 MiB and
// a sixteenth of a worker's memory, each worker gets a copy, and the results are in the order of the
// left rows. Otherwise both tables are shuffled into as many partitions as the longer one has parts,
// and only results with the same key keep that order.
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
	err := cmp.Or(t.single.err, t.options.checkUnkeyed("Join"), leftKey.checkShuffle(c, 1))
	if leftKey.keyType != rightKey.keyType {
		err = fmt.Errorf("gdask: cannot join key %q of type %s with key %q of type %s; give both the same type",
			leftKey.name, leftKey.keyType, rightKey.name, rightKey.keyType)
	}
	if err != nil {
		refusing := Function[[]O]{name: t.single.name}
		return []*Future[[]O]{refusing.refused(c, wire.StrKey(refusing.name), err)}
	}

	n := 1
	if !isSmallTable(ctx, c, right) {
		n = max(len(left), len(right))
		left = Shuffle(ctx, c, leftKey, left, n)
		defer Release(left...)
	}

	o := shuffleOptions(ctx)
	split := rightKey.split.With(o).Map(c, right, n)
	tables := exchange(c, rightKey, o, split, n, rightKey.merge.With(o))
	defer Release(tables...)

	match := t.joined.With(t.With(Options{Impure: true}).optionsFor(ctx))
	match.ctx = ctx
	spec := joinSpec{LeftKey: leftKey.name, RightKey: rightKey.name, IsLeft: isLeft}
	results := make([]*Future[[]O], len(left))
	for i, part := range left {
		results[i] = match.Submit(c, part, tables[i%n], spec)
	}
	return results
}

// isSmallTable waits for the parts of a table, and reports whether every worker can have all of them.
// A part that has failed counts as empty, since the join fails either way.
func isSmallTable[T any](ctx context.Context, c *Client, parts []*Future[[]T]) bool {
	defer releaseSlot(ctx, c)()

	c.client.RefreshInfo(ctx)
	room := int64(maxBroadcastBytes)
	if info := c.client.Info(); info.Memory > 0 && info.Workers > 0 {
		room = min(room, info.Memory/int64(info.Workers)/broadcastShare)
	}

	for _, part := range parts {
		if part.untyped() != nil && part.Exception(ctx) == nil {
			room -= part.untyped().Nbytes()
		}
		if room < 0 {
			return false
		}
	}
	return true
}

// joinArgument is implemented by the [Pair] A. Through it, [Define] reaches the types of the pair's rows.
type joinArgument[A any] interface {
	// eachMatch calls visit for the pairs of a part of the left table and a bundle of the right one.
	eachMatch(left any, right *bundle, spec joinSpec, visit func(A) error) error

	// leftType returns the type of such a part.
	leftType() reflect.Type
}

// defineJoin registers the function that calls f for the pairs of a join. It returns nil unless A is a Pair.
func defineJoin[A, O any](f *userFunction[A, O]) *Function[[]O] {
	pair, ok := any(*new(A)).(joinArgument[A])
	if !ok {
		return nil
	}

	// The first parameter needs the type of the left rows, which no type parameter names here.
	params := []reflect.Type{reflect.TypeFor[context.Context](), pair.leftType(), reflect.TypeFor[*bundle](), reflect.TypeFor[joinSpec]()}
	signature := reflect.FuncOf(params, []reflect.Type{reflect.TypeFor[[]O](), reflect.TypeFor[error]()}, false)
	function := reflect.MakeFunc(signature, func(args []reflect.Value) []reflect.Value {
		ctx, caller, cancel := receiveContext(args[0].Interface().(context.Context))
		defer cancel()

		var results []O
		err := pair.eachMatch(args[1].Interface(), args[2].Interface().(*bundle), args[3].Interface().(joinSpec), func(arg A) error {
			result, err := f.invokeRow(ctx, caller, arg)
			results = append(results, result)
			return err
		})
		return []reflect.Value{reflect.ValueOf(results), reflect.ValueOf(&err).Elem()}
	})
	return Func[[]O](f.name+".join-rows", function.Interface())
}

func (Pair[L, S]) leftType() reflect.Type { return reflect.TypeFor[[]L]() }

func (Pair[L, S]) eachMatch(left any, right *bundle, spec joinSpec, visit func(Pair[L, S]) error) error {
	leftKey, err := definition[*Key[L]](spec.LeftKey)
	if err != nil {
		return err
	}
	index, err := right.indexBy(spec.RightKey)
	if err != nil {
		return err
	}

	h := keyhash.Hash{KeepsBytes: true}
	hash := leftKey.newHasher()
	rows := left.([]L)
	for i := range rows {
		hash(&h, &rows[i])
		first, end := index.find(h.Bytes)
		if first == end && spec.IsLeft {
			err = visit(Pair[L, S]{First: rows[i]})
		}

		for ; first < end && err == nil; first++ {
			pair := Pair[L, S]{First: rows[i]}
			if spec.IsLeft {
				pair.Second = index.row(first).(S)
			} else {
				pair.Second = *index.row(first).(*S)
			}
			err = visit(pair)
		}

		if err != nil {
			return fmt.Errorf("left row %s: %w", abbreviate(rows[i]), err)
		}
	}
	return h.Err
}

// joinIndex finds the rows of the right table by key. It hides their type, which a left join's Pair has only behind a pointer.
type joinIndex struct {
	numbers map[string]int // see rowGroups
	starts  []int
	row     func(i int) any // returns a pointer
}

// find returns the range of rows that have a key.
func (x *joinIndex) find(key []byte) (first, end int) {
	number, ok := x.numbers[string(key)]
	if !ok {
		return 0, 0
	}
	return x.starts[number], x.starts[number+1]
}

// indexBy returns the bundle's index for the named key, which must be the same in each call.
func (b *bundle) indexBy(name string) (*joinIndex, error) {
	b.indexing.Lock()
	defer b.indexing.Unlock()
	if b.index != nil {
		return b.index, nil
	}

	key, err := definition[interface {
		index(*bundle) (*joinIndex, error)
	}](name)
	if err == nil {
		b.index, err = key.index(b)
	}
	return b.index, err
}

func (k *Key[T]) index(b *bundle) (*joinIndex, error) {
	rows, err := rowsOf[T]([]*bundle{b})
	if err != nil {
		return nil, err
	}

	groups, err := k.group(rows)
	if err != nil {
		return nil, err
	}
	return &joinIndex{numbers: groups.numbers, starts: groups.starts, row: func(i int) any { return &groups.rows[i] }}, nil
}
