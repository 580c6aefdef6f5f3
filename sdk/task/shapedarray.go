package task

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"
)

// Element is the constraint for the element type of an [Array].
type Element interface {
	~bool | ~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~float32 | ~float64
}

// Array is a NumPy array. Python receives it as a numpy.ndarray, or None for the zero Array.
type Array[T Element] struct {
	Shape []int // length of each dimension; empty for a scalar
	Data  []T   // elements in row-major order
}

// isArray reports whether t is an Array. A marker method would also match structs that
// embed one.
func isArray(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.PkgPath() == tableType.PkgPath() && strings.HasPrefix(t.Name(), "Array[")
}

func arrayParts(v reflect.Value) (shape []int, data reflect.Value) {
	// Read the shape by reflection, since v may be an embedded field.
	shapeField := v.Field(0)
	for i := range shapeField.Len() {
		shape = append(shape, int(shapeField.Index(i).Int()))
	}
	return shape, v.Field(1)
}

// shapeProblem describes why shape does not match data, or returns "".
func shapeProblem(shape []int, data reflect.Value) string {
	if len(shape) > maxDimensions {
		return fmt.Sprintf("array has %d dimensions, but NumPy allows at most %d; merge some of them",
			len(shape), maxDimensions)
	}

	count := 1
	for _, length := range shape {
		if length < 0 || (length > 0 && count > math.MaxInt/length) {
			count = -1
			break
		}
		count *= length
	}

	if count == data.Len() || (shape == nil && data.IsNil()) {
		return ""
	}

	return fmt.Sprintf("array shape %v does not match its %d elements; the product of Shape must equal the length of Data",
		shape, data.Len())
}

func encodeArray(e *encoder, v reflect.Value) error {
	shape, data := arrayParts(v)
	if reason := shapeProblem(shape, data); reason != "" {
		return errors.New(reason)
	}

	switch {
	case shape == nil && data.IsNil():
		e.b = msgp.AppendNil(e.b)
	case e.usesFrames():
		e.toNumPy(shape, data)
	default: // events and metadata
		return layoutOf(v.Type()).encode(e, v)
	}
	return nil
}

// decodeSmallArray decodes an inline Array, encoded either as a struct or as a list of numbers.
func decodeSmallArray(d *decoder, v reflect.Value) error {
	if msgp.NextType(d.b) != msgp.MapType {
		shapeField := v.Field(0)
		dataField := v.Field(1)

		err := codecOf(dataField.Type()).read(d, dataField)
		shapeField.Set(reflect.ValueOf([]int{dataField.Len()}))
		return err
	}

	if err := layoutOf(v.Type()).decode(d, v); err != nil {
		return err
	}
	if shape, data := arrayParts(v); v.IsZero() || shapeProblem(shape, data) != "" {
		return fmt.Errorf("value is a map without a matching Shape and Data, expected %s", v.Type())
	}
	return nil
}

// setArray sets an Array from a frame, aliasing its memory if the element types match.
func setArray(h header, data []byte, v reflect.Value) error {
	if !strings.HasPrefix(h.typ, "[]") && h.typ != "bytes" {
		return fmt.Errorf("value has type %s, expected %s", h.typ, v.Type())
	}

	shapeField := v.Field(0)
	dataField := v.Field(1)

	t := dataField.Type()
	if h.typ == "[]bool" && t.Elem().Kind() == reflect.Bool { // the element may be a named bool type
		bools := reflect.MakeSlice(t, len(data), len(data))
		for i, b := range data {
			bools.Index(i).SetBool(b != 0)
		}
		dataField.Set(bools)
	} else {
		numbers, err := decodeArray(h, data, t)
		if err != nil {
			return err
		}
		dataField.Set(reflect.ValueOf(numbers))
	}

	shape := slices.Clone(h.shape)
	if shape == nil || h.typ == "bytes" {
		shape = []int{dataField.Len()}
	}
	if len(shape) > 0 {
		shapeField.Set(reflect.ValueOf(shape))
	}

	if reason := shapeProblem(shape, dataField); reason != "" {
		return errors.New(reason)
	}

	return nil
}
