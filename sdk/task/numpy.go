package task

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
)

// This file handles NumPy arrays as encoded by Dask's serializer and by pickle.

const numPyArray = "numpy.ndarray"

// numPyTypes maps NumPy dtypes to frame types.
var numPyTypes = map[string]string{
	"b1": "[]bool",
	"i1": "[]int8",
	"i2": "[]int16",
	"i4": "[]int32",
	"i8": "[]int64",
	"u1": "[]uint8",
	"u2": "[]uint16",
	"u4": "[]uint32",
	"u8": "[]uint64",
	"f4": "[]float32",
	"f8": "[]float64",
}

// toNumPy encodes row-major numbers or bools as a NumPy array.
func (e *encoder) toNumPy(shape []int, data reflect.Value) {
	elem := data.Type().Elem()

	// Go and NumPy names both start with b, i, u or f.
	kind := elem.Kind().String()[:1]
	size := int(elem.Size())
	order := "<"
	if !littleEndian() {
		order = ">"
	}

	h := msgp.AppendMapHeader(nil, 4)
	h = msgp.AppendString(h, "dtype")
	h = msgp.AppendArrayHeader(h, 2)
	h = msgp.AppendInt(h, 0)
	h = msgp.AppendString(h, order+kind+strconv.Itoa(size))

	h = msgp.AppendString(h, "shape")
	h = appendInts(h, shape)

	h = msgp.AppendString(h, "strides")
	h = appendInts(h, contiguousStrides(shape, nil, size))

	h = msgp.AppendString(h, "writeable")
	h = msgp.AppendArrayHeader(h, 1)
	h = msgp.AppendBool(h, true)

	e.daskFrame(numPyArray, h, sliceBytes(data))
}

func appendInts(b []byte, ns []int) []byte {
	b = msgp.AppendArrayHeader(b, uint32(len(ns)))
	for _, n := range ns {
		b = msgp.AppendInt(b, n)
	}
	return b
}

// contiguousStrides returns the strides in bytes of a contiguous array. The last dimension in order
// varies fastest; a nil order means row-major.
func contiguousStrides(shape, order []int, size int) []int {
	strides := make([]int, len(shape))
	for i := range slices.Backward(shape) {
		if order != nil {
			i = order[i]
		}
		strides[i] = size
		size *= max(shape[i], 1)
	}
	return strides
}

// fromNumPy re-encodes an array from Dask's serializer.
func (e *encoder) fromNumPy(header any, data []byte) error {
	h, _ := header.(map[string]any)
	dtype := asList(h["dtype"])
	if len(dtype) != 2 {
		return unsupportedDType("|O (Python objects)")
	}

	name, isName := dtype[1].(string)
	if !isName {
		name = "|V" // structured dtypes are described by a pickle or a list
	}

	shape, hasShape := integers(h["shape"])
	strides, hasStrides := integers(h["strides"])
	if expanded, broadcast := integers(h["broadcast_to"]); broadcast && len(expanded) > 0 {
		shape = expanded
	}
	if !hasShape || !hasStrides {
		return errPythonHeader
	}
	return e.numbers(name, shape, strides, data)
}

// fromPickledArray re-encodes an array from a pickle.
func (e *encoder) fromPickledArray(a *pickle.Array) error {
	_, size := numPyType(a.Type)
	return e.numbers(a.Type, a.Shape, contiguousStrides(a.Shape, a.Order, size), a.Data)
}

// numPyType returns the frame type and element size for a NumPy dtype. The size is 0 if
// Go has no matching type.
func numPyType(name string) (typ string, size int) {
	typ = numPyTypes[strings.TrimLeft(name, "<>|")]
	if typ != "" {
		size = int(name[len(name)-1] - '0')
	}
	return typ, size
}

// numbers writes an array in row-major, little-endian order.
func (e *encoder) numbers(name string, shape, strides []int, data []byte) error {
	typ, size := numPyType(name)
	if size == 0 {
		return unsupportedDType(pickle.TypeName(name))
	}

	if len(shape) != len(strides) || len(shape) > maxDimensions {
		return errPythonHeader
	}

	rows, err := toRowMajor(data, shape, strides, size)
	if err != nil {
		return err
	}

	if name[0] == '>' {
		rows = slices.Clone(rows)
		for number := range slices.Chunk(rows, size) {
			slices.Reverse(number)
		}
	}

	e.pythonFrame(typ, shape, rows)
	return nil
}

// maxRepeated limits the expanded size in bytes of a broadcast array.
const maxRepeated = 1 << 32

// toRowMajor returns an array's data in row-major order. strides holds the stride of each
// dimension in bytes.
func toRowMajor(data []byte, shape, strides []int, size int) ([]byte, error) {
	if slices.Contains(shape, 0) {
		return nil, nil
	}

	total := size
	lastOffset := 0
	contiguous := true
	for i, length := range slices.Backward(shape) {
		switch {
		case length == 1: // the stride is irrelevant
			continue
		case length < 0 || strides[i] < 0 || strides[i] > len(data)/(length-1):
			return nil, errPythonHeader
		case total > max(maxRepeated, len(data))/length:
			return nil, fmt.Errorf("it is or contains a broadcast array of shape %v that expands to more than 4 GiB", shape)
		}

		contiguous = contiguous && strides[i] == total
		total *= length
		lastOffset += (length - 1) * strides[i]
	}

	if lastOffset+size > len(data) {
		return nil, errPythonHeader
	}
	if contiguous {
		return data[:total], nil
	}

	rows := make([]byte, 0, total)
	position := make([]int, len(shape))
	offset := 0
	for len(rows) < total {
		rows = append(rows, data[offset:offset+size]...)

		for i := len(shape) - 1; i >= 0; i-- { // advance to the next element
			position[i]++
			if position[i] < shape[i] {
				offset += strides[i]
				break
			}
			offset -= (position[i] - 1) * strides[i]
			position[i] = 0
		}
	}

	return rows, nil
}

func unsupportedDType(name string) error {
	return &pickle.TypeError{Problem: "it is or contains an array", Name: name, DType: true}
}
