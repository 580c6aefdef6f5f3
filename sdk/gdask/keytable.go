package gdask

import "slices"

// A groupNumber identifies a key among some rows. Keys are numbered in the order in which they first appear.
// Package task knows this name; see isTimeKeyedMap there.
type groupNumber int32

const noGroup groupNumber = -1

// A keyTable numbers the keys of rows. It is implemented by mapTable, and hides its key type.
type keyTable[T any] interface {
	// fill returns the number of each row's key, of which there are about expected. Call it once.
	fill(rows []T, expected int) (numbers []groupNumber, count int, err error)

	// hasKey reports whether row has the key with the given number.
	hasKey(row *T, number groupNumber) bool

	// index returns the map that fill made. Any number of tasks may pass it to find.
	index() any

	// find returns the number of each row's key, or noGroup, in the index of a table with the same key type.
	find(index any, rows []T) ([]groupNumber, error)
}

type mapTable[T any, K comparable] struct {
	key func(T) K
	err error // key sets it if it cannot encode a key

	numbers map[K]groupNumber
	keys    []K // by number
}

func (t *mapTable[T, K]) fill(rows []T, expected int) ([]groupNumber, int, error) {
	t.numbers = make(map[K]groupNumber, expected)
	t.keys = make([]K, 0, expected)

	numbers := make([]groupNumber, len(rows))
	for i := range rows {
		key := t.key(rows[i])
		number, ok := t.numbers[key]
		if !ok {
			number = groupNumber(len(t.keys))
			t.numbers[key] = number
			t.keys = append(t.keys, key)
		}
		numbers[i] = number
	}
	return numbers, len(t.keys), t.err
}

func (t *mapTable[T, K]) hasKey(row *T, number groupNumber) bool {
	got, want := t.key(*row), t.keys[number]
	return got == want || (isNaNKey(got) && isNaNKey(want))
}

func isNaNKey[K comparable](key K) bool {
	same := key
	return key != same
}

func (t *mapTable[T, K]) index() any { return t.numbers }

func (t *mapTable[T, K]) find(index any, rows []T) ([]groupNumber, error) {
	known := index.(map[K]groupNumber)
	numbers := make([]groupNumber, len(rows))
	for i := range rows {
		number, ok := known[t.key(rows[i])]
		if !ok {
			number = noGroup
		}
		numbers[i] = number
	}
	return numbers, t.err
}

// rowGroups holds rows by key.
type rowGroups[T any] struct {
	table   keyTable[T]
	numbers []groupNumber // of the rows in their original order
	rows    []T           // by number, and in their original order within each
	starts  []int         // of each group in rows, followed by the number of rows
}

func (g *rowGroups[T]) count() int { return len(g.starts) - 1 }

func (g *rowGroups[T]) rowsOf(number int) []T {
	end := g.starts[number+1]
	return g.rows[g.starts[number]:end:end]
}

// group sorts a shallow copy of rows by key. It reserves memory for the expected number of keys.
func (k *Key[T]) group(rows []T, expected int) (*rowGroups[T], error) {
	table := k.keys.newTable()
	numbers, count, err := table.fill(rows, expected)
	if err != nil {
		return nil, err
	}

	starts := make([]int, count+1)
	for _, number := range numbers {
		starts[number+1]++
	}
	for i := range count {
		starts[i+1] += starts[i]
	}

	sorted := make([]T, len(rows))
	next := slices.Clone(starts)
	for i, number := range numbers {
		sorted[next[number]] = rows[i]
		next[number]++
	}
	return &rowGroups[T]{table: table, numbers: numbers, rows: sorted, starts: starts}, nil
}
