package task

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// maxDimensions is NumPy's limit on array dimensions.
const maxDimensions = 64

// readShape reads an array's shape.
func readShape(b []byte) ([]int, []byte, error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err == nil && n > maxDimensions {
		err = fmt.Errorf("array has %d dimensions, the maximum is %d", n, maxDimensions)
	}

	shape := []int{}
	for i := uint32(0); i < n && err == nil; i++ {
		var length int
		length, b, err = msgp.ReadIntBytes(b)
		if err == nil && length < 0 {
			err = fmt.Errorf("invalid dimension length %d", length)
		}
		shape = append(shape, length)
	}
	return shape, b, err
}

// decodeArray decodes the numbers in a frame as type t, which is a slice or, for a
// multidimensional array, nested slices. The result aliases the frame if the element
// kinds match.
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
		return nil, fmt.Errorf("task: unknown frame type %q; the peer runs a newer release than this process", h.typ)
	}

	// Decode to the innermost slice type first, and split that into rows at the end.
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

	if (t == want && t.Kind() != reflect.Interface) || len(h.shape) < 2 {
		return asType(numbers.Interface(), t)
	}

	rows, err := splitRows(numbers, h.shape)
	if err != nil {
		return nil, err
	}
	return asType(rows.Interface(), t)
}

// sameMemory reports whether two numeric kinds have the same memory layout.
func sameMemory(a, b reflect.Kind) bool {
	normalize := func(k reflect.Kind) reflect.Kind {
		switch k {
		case reflect.Int64:
			return reflect.Int
		case reflect.Uint64:
			return reflect.Uint
		}
		return k
	}
	return a == b || (reflect.TypeFor[int]().Size() == 8 && normalize(a) == normalize(b))
}

func asBools(data []byte) []bool {
	out := make([]bool, len(data))
	for i, b := range data {
		out[i] = b != 0
	}
	return out
}

// convertNumbers copies numbers to a slice of another type. It fails if a number does not fit.
func convertNumbers(from reflect.Value, t reflect.Type) (reflect.Value, error) {
	out := reflect.MakeSlice(t, from.Len(), from.Len())
	for i := range from.Len() {
		n := from.Index(i).Convert(t.Elem())
		if !sameNumber(from.Index(i), n) {
			return out, fmt.Errorf("value contains %v, which does not fit in %s", from.Index(i), t.Elem())
		}
		out.Index(i).Set(n)
	}
	return out, nil
}

// splitRows returns an array as nested slices, one level per dimension. The rows alias numbers.
func splitRows(numbers reflect.Value, shape []int) (reflect.Value, error) {
	// Check the shape by division, because the product of its lengths could overflow.
	remaining := numbers.Len()
	for _, length := range shape {
		if remaining > 0 && (length == 0 || remaining%length != 0) {
			remaining = 0
			break
		}
		remaining /= max(length, 1)
	}

	if numbers.Len() > 0 && remaining != 1 {
		return numbers, fmt.Errorf("task: array shape %v does not match its %d elements", shape, numbers.Len())
	}

	for i := len(shape) - 1; i > 0; i-- {
		rows := 0 // an empty array has no rows, regardless of its shape
		if numbers.Len() > 0 {
			rows = numbers.Len() / shape[i]
		}

		out := reflect.MakeSlice(reflect.SliceOf(numbers.Type()), rows, rows)
		for j := range rows {
			start := j * shape[i]
			end := start + shape[i]
			out.Index(j).Set(numbers.Slice3(start, end, end))
		}
		numbers = out
	}

	return numbers, nil
}
