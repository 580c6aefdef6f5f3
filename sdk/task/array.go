package task

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// maxDimensions is that of NumPy.
const maxDimensions = 64

// readShape reads the lengths of an array's dimensions.
func readShape(b []byte) ([]int, []byte, error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err == nil && n > maxDimensions {
		err = fmt.Errorf("an array of %d dimensions, at most %d are possible", n, maxDimensions)
	}
	shape := []int{}
	for i := uint32(0); i < n && err == nil; i++ {
		var length int
		if length, b, err = msgp.ReadIntBytes(b); err == nil && length < 0 {
			err = fmt.Errorf("a dimension has the length %d", length)
		}
		shape = append(shape, length)
	}
	return shape, b, err
}

// decodeArray returns the numbers of a frame as a t: a slice, or slices of slices for an array
// with several dimensions. They share memory with the frame if t has numbers of the same kind.
func decodeArray(h header, data []byte, t reflect.Type) (any, error) {
	if h.typ == tableFrame {
		if _, err := Table(data).Messages(); err != nil {
			return nil, fmt.Errorf("task: %w", err)
		}
		return asType(Table(slices.Clip(data)), t)
	}
	have := frameType(h.typ)
	if h.typ == "[]bool" {
		have = reflect.TypeFor[[]uint8]()
	}
	if have == nil {
		return nil, fmt.Errorf("task: value has the unknown frame type %q; the peer is newer than this process", h.typ)
	}
	want := t
	for want.Kind() == reflect.Slice && want.Elem().Kind() == reflect.Slice {
		want = want.Elem()
	}
	if want.Kind() == reflect.Slice && sameMemory(want.Elem().Kind(), have.Elem().Kind()) {
		have = want
	}
	numbers, err := sliceFrom(data, have)
	if err != nil {
		return nil, err
	}
	if h.typ == "[]bool" {
		numbers = reflect.ValueOf(asBools(data))
	}
	if want.Kind() == reflect.Slice && numbers.Type() != want && bothNumbers(numbers.Type().Elem(), want.Elem()) {
		if numbers, err = convertNumbers(numbers, want); err != nil {
			return nil, err
		}
	}
	if t == want && t.Kind() != reflect.Interface || len(h.shape) < 2 {
		return asType(numbers.Interface(), t)
	}
	rows, err := splitRows(numbers, h.shape)
	if err != nil {
		return nil, err
	}
	return asType(rows.Interface(), t)
}

// sameMemory reports whether slices of the two kinds of numbers look alike in memory.
func sameMemory(a, b reflect.Kind) bool {
	word := func(k reflect.Kind) reflect.Kind {
		switch k {
		case reflect.Int64:
			return reflect.Int
		case reflect.Uint64:
			return reflect.Uint
		}
		return k
	}
	return a == b || reflect.TypeFor[int]().Size() == 8 && word(a) == word(b)
}

func asBools(data []byte) []bool {
	out := make([]bool, len(data))
	for i, b := range data {
		out[i] = b != 0
	}
	return out
}

// convertNumbers copies numbers to a slice of another type, which must be able to hold them.
func convertNumbers(from reflect.Value, t reflect.Type) (reflect.Value, error) {
	out := reflect.MakeSlice(t, from.Len(), from.Len())
	for i := range from.Len() {
		n := from.Index(i).Convert(t.Elem())
		if !sameNumber(from.Index(i), n) {
			return out, fmt.Errorf("task: the value has %v, which %s cannot hold", from.Index(i), t.Elem())
		}
		out.Index(i).Set(n)
	}
	return out, nil
}

// splitRows returns an array as slices of slices, one level for each dimension. They share the
// memory of the numbers.
func splitRows(numbers reflect.Value, shape []int) (reflect.Value, error) {
	left := numbers.Len()
	for _, length := range shape {
		if left > 0 && (length == 0 || left%length != 0) {
			left = 0
			break
		}
		left /= max(length, 1)
	}
	if numbers.Len() > 0 && left != 1 {
		return numbers, fmt.Errorf("task: an array of the shape %v cannot have %d numbers", shape, numbers.Len())
	}
	for i := len(shape) - 1; i > 0; i-- {
		rows := 0 // an empty array has none, whatever its shape is
		if numbers.Len() > 0 {
			rows = numbers.Len() / shape[i]
		}
		out := reflect.MakeSlice(reflect.SliceOf(numbers.Type()), rows, rows)
		for j := range rows {
			out.Index(j).Set(numbers.Slice3(j*shape[i], (j+1)*shape[i], (j+1)*shape[i]))
		}
		numbers = out
	}
	return numbers, nil
}
