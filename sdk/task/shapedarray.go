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

// Element is a type that the elements of an [Array] can have.
type Element interface {
	~bool | ~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~float32 | ~float64
}

// Array is an array of NumPy. Python gets a numpy.ndarray for it, and None for the zero Array.
type Array[T Element] struct {
	Shape []int // the length of each dimension; none for a single number
	Data  []T   // row after row: the last dimension changes fastest
}

// isArray reports whether a type is an Array. A method would not tell it from structs that embed one.
func isArray(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.PkgPath() == tableType.PkgPath() && strings.HasPrefix(t.Name(), "Array[")
}

func partsOfArray(v reflect.Value) (shape []int, data reflect.Value) {
	for i := range v.Field(0).Len() { // by reflection, since v may be an embedded field
		shape = append(shape, int(v.Field(0).Index(i).Int()))
	}
	return shape, v.Field(1)
}

// shapeProblem says why some numbers cannot have a shape, or returns "".
func shapeProblem(shape []int, data reflect.Value) string {
	if len(shape) > maxDimensions {
		return fmt.Sprintf("the array has %d dimensions, and NumPy allows %d; join some of them", len(shape), maxDimensions)
	}
	count := 1
	for _, length := range shape {
		if length < 0 || length > 0 && count > math.MaxInt/length {
			count = -1
			break
		}
		count *= length
	}
	if count == data.Len() || shape == nil && data.IsNil() {
		return ""
	}
	return fmt.Sprintf("an array of the shape %v cannot have %d numbers; give it a Shape whose product is the length of Data", shape, data.Len())
}

func encodeArray(e *encoder, v reflect.Value) error {
	shape, data := partsOfArray(v)
	if why := shapeProblem(shape, data); why != "" {
		return errors.New(why)
	}
	switch {
	case shape == nil && data.IsNil():
		e.b = msgp.AppendNil(e.b)
	case e.usesFrames():
		e.toNumPy(shape, data)
	default: // in events and metadata
		return layoutOf(v.Type()).encode(e, v)
	}
	return nil
}

// decodeSmallArray reads an Array that is not in a frame: its fields, or a list of numbers.
func decodeSmallArray(d *decoder, v reflect.Value) error {
	if msgp.NextType(d.b) != msgp.MapType {
		err := codecOf(v.Field(1).Type()).read(d, v.Field(1))
		v.Field(0).Set(reflect.ValueOf([]int{v.Field(1).Len()}))
		return err
	}
	if err := layoutOf(v.Type()).decode(d, v); err != nil {
		return err
	}
	if shape, data := partsOfArray(v); v.IsZero() || shapeProblem(shape, data) != "" {
		return fmt.Errorf("the value is a map without a Shape and Data that fit, wants %s", v.Type())
	}
	return nil
}

// setArray sets an Array to the numbers of a frame, whose memory it shares if they have its type.
func setArray(h header, data []byte, v reflect.Value) error {
	if !strings.HasPrefix(h.typ, "[]") && h.typ != "bytes" {
		return fmt.Errorf("the value has the type %s, wants %s", h.typ, v.Type())
	}
	t := v.Field(1).Type()
	if h.typ == "[]bool" && t.Elem().Kind() == reflect.Bool { // which may be a type with a name
		bools := reflect.MakeSlice(t, len(data), len(data))
		for i, b := range data {
			bools.Index(i).SetBool(b != 0)
		}
		v.Field(1).Set(bools)
	} else {
		numbers, err := decodeArray(h, data, t)
		if err != nil {
			return err
		}
		v.Field(1).Set(reflect.ValueOf(numbers))
	}
	shape := slices.Clone(h.shape)
	if shape == nil || h.typ == "bytes" {
		shape = []int{v.Field(1).Len()}
	}
	if len(shape) > 0 {
		v.Field(0).Set(reflect.ValueOf(shape))
	}
	if why := shapeProblem(shape, v.Field(1)); why != "" {
		return errors.New(why)
	}
	return nil
}
