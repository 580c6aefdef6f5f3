package gdask

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/gdask/gdask/sdk/task"
)

// This file is the workers' side of a join, in which a task matches some left rows with a partition of the right table.

// joinArgument is implemented by the [Pair] A. Through it, [Define] reaches the types of the pair's rows.
type joinArgument[A any] interface {
	// match finds the pairs of some left rows and a bundle of the right table.
	match(left any, right *bundle, spec joinSpec, readOnly bool) (joinPairs[A], error)

	// leftType returns the type of those left rows.
	leftType() reflect.Type
}

// joinPairs is an iterator that is implemented by matches, and hides the types of its rows.
type joinPairs[A any] interface {
	count() int

	// copies reports whether next copies rows, because the function could otherwise change what other calls see.
	copies() bool

	// next sets pair to the next one. Call it count times.
	next(pair *A) error

	// leftRow returns the left row of the latest pair.
	leftRow() any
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
		pairs, err := pair.match(args[1].Interface(), args[2].Interface().(*bundle), args[3].Interface().(joinSpec), caller.readOnly)
		if err == nil {
			results, err = f.invokePairs(ctx, pairs)
		}
		return []reflect.Value{reflect.ValueOf(results), reflect.ValueOf(&err).Elem()}
	})
	return Func[[]O](f.name+".join-rows", function.Interface())
}

const (
	// timedPairInterval is prime, so that the timed pairs do not fall in step with a pattern in the rows.
	timedPairInterval = 61

	// pairBaseTime is about what reading the clock and fetching two rows from memory take, which ReadOnly would not save.
	pairBaseTime = 200 * time.Nanosecond
)

// invokePairs calls the function for each pair of a join.
func (f *userFunction[A, R]) invokePairs(ctx context.Context, pairs joinPairs[A]) ([]R, error) {
	count := pairs.count()
	if count == 0 {
		return nil, nil
	}

	copies := pairs.copies()
	results := make([]R, count)
	done := ctx.Done()
	var pair A
	for i := range results {
		if isClosed(done) {
			return nil, ctx.Err()
		}

		var err error
		if copies && i%timedPairInterval == 0 && !f.warned.Load() {
			results[i], err = f.invokeTimedPair(ctx, pairs, min(timedPairInterval, count-i))
		} else if err = pairs.next(&pair); err == nil {
			results[i], err = f.fn(ctx, pair)
		}
		if err != nil {
			return nil, fmt.Errorf("left row %s: %w", abbreviate(pairs.leftRow()), err)
		}
	}
	return results, nil
}

// isClosed is several times faster for a task's Done channel than its context's Err.
func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// invokeTimedPair calls the function for the next pair, whose cost stands for n pairs.
func (f *userFunction[A, R]) invokeTimedPair(ctx context.Context, pairs joinPairs[A], n int) (result R, err error) {
	var pair A
	start := time.Now()
	if err := pairs.next(&pair); err != nil {
		return result, err
	}

	prepared := time.Since(start)
	result, err = f.fn(ctx, pair)
	f.recordCopies(ctx, n, pair, max(0, prepared-pairBaseTime), time.Since(start)-prepared)
	return result, err
}

// matches yields the pairs of a join. S is the type of the right rows, or for a left join, a pointer to it.
type matches[L, S any] struct {
	left    []L
	numbers []groupNumber // of the left rows' keys in right
	right   *joinIndex
	isLeft  bool

	copiesLeft, copiesRight bool

	// The latest pair has left[row], whose other matches are the right rows from first up to end.
	row, first, end int
}

func (Pair[L, S]) leftType() reflect.Type { return reflect.TypeFor[[]L]() }

func (Pair[L, S]) match(left any, right *bundle, spec joinSpec, readOnly bool) (joinPairs[Pair[L, S]], error) {
	leftKey, err := definition[*Key[L]](spec.LeftKey)
	if err != nil {
		return nil, err
	}
	index, err := right.indexBy(spec.RightKey)
	if err != nil {
		return nil, err
	}

	m := &matches[L, S]{left: left.([]L), right: index, isLeft: spec.IsLeft, row: -1}
	m.copiesLeft = !readOnly && needsClone(reflect.TypeFor[L]())
	m.copiesRight = !readOnly && needsClone(reflect.TypeFor[S]())
	m.numbers, err = leftKey.keys.newTable().find(index.numbers, m.left)
	return m, err
}

func (m *matches[L, S]) count() (n int) {
	for _, number := range m.numbers {
		if number != noGroup {
			n += m.right.starts[number+1] - m.right.starts[number]
		} else if m.isLeft {
			n++
		}
	}
	return n
}

func (m *matches[L, S]) copies() bool { return m.copiesLeft || m.copiesRight }

func (m *matches[L, S]) leftRow() any { return m.left[m.row] }

func (m *matches[L, S]) next(pair *Pair[L, S]) (err error) {
	for m.first == m.end {
		m.row++
		if number := m.numbers[m.row]; number != noGroup {
			m.first = m.right.starts[number]
			m.end = m.right.starts[number+1]
		} else if m.isLeft {
			break
		}
	}

	*pair = Pair[L, S]{First: m.left[m.row]}
	if m.copiesLeft {
		pair.First, err = task.Clone(pair.First)
	}
	if err != nil || m.first == m.end {
		return err
	}

	row, err := m.right.row(m.first, m.copiesRight)
	m.first++
	if m.isLeft {
		pair.Second = row.(S)
	} else {
		pair.Second = *row.(*S)
	}
	return err
}

// joinIndex finds the rows of the right table by key. It hides their type, which a left join's Pair has only behind a pointer.
type joinIndex struct {
	numbers any   // from keyTable.index
	starts  []int // as in rowGroups

	// row returns a pointer to a row, or to a copy of it.
	row func(i int, isCopy bool) (any, error)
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

	groups, err := k.group(rows, len(rows)) // most right tables have one row for each key
	if err != nil {
		return nil, err
	}

	sorted := groups.rows
	isDeep := needsClone(reflect.TypeFor[T]())
	row := func(i int, isCopy bool) (any, error) {
		switch {
		case !isCopy:
			return &sorted[i], nil
		case !isDeep:
			return new(sorted[i]), nil
		}

		clone, err := task.Clone(sorted[i])
		return &clone, err
	}
	return &joinIndex{numbers: groups.table.index(), starts: groups.starts, row: row}, nil
}
