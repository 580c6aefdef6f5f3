// Package conversion defines when a value of one Go type can be passed as an argument of
// another. Clients apply the rule at run time, and the cmd/gdask-vet analyzer applies it
// to source code.
package conversion

import (
	"reflect"
	"strconv"
)

// Type is the type information that the rule needs. [reflect.Type] implements it.
type Type[T any] interface {
	Kind() reflect.Kind
	Name() string // "" for an unnamed type
	Elem() T      // element type of a slice
	AssignableTo(T) bool
	Implements(T) bool
}

// Values describes which values of one type can be converted to another.
type Values int

// The possible results. Unknown applies to interfaces, where the result depends on the
// dynamic type.
const (
	None Values = iota
	Unknown
	Some // for example, 9.0 converts to int but 2.5 does not
	All
)

// Between reports which values of type from can be converted to type to. The convertible
// values are those that are assignable in Go, numbers that the target can represent
// exactly, and interface slices whose elements are convertible.
func Between[T Type[T]](from, to T) Values {
	switch {
	case from.AssignableTo(to):
		return All
	case from.Kind() == reflect.Interface:
		return inInterface(from, to)
	case IsNumber(from.Kind()) && IsNumber(to.Kind()):
		return betweenNumbers(from.Kind(), to.Kind())
	case from.Kind() == reflect.Slice && to.Kind() == reflect.Slice && from.Elem().Kind() == reflect.Interface:
		return min(Between(from.Elem(), to.Elem()), Unknown)
	}
	return None
}

// inInterface implements Between for an interface, which may hold any type that implements it.
func inInterface[T Type[T]](from, to T) Values {
	kind := to.Kind()
	isComposite := kind == reflect.Slice || kind == reflect.Map || kind == reflect.Array || kind == reflect.Struct

	switch {
	case kind == reflect.Interface, to.Implements(from):
		return Unknown
	case IsNumber(kind):
		return Unknown // it may hold a named numeric type with methods
	case to.Name() == "" && isComposite:
		return Unknown // it may hold a named type that is assignable to this one
	}
	return None
}

// IsNumber reports whether k is a numeric kind.
func IsNumber(k reflect.Kind) bool {
	return k >= reflect.Int && k <= reflect.Float64 && k != reflect.Uintptr
}

// betweenNumbers implements Between for numeric kinds. It treats every int as convertible
// to float64, because integers above 2^53 are rare in practice.
func betweenNumbers(from, to reflect.Kind) Values {
	toFloat := to == reflect.Float32 || to == reflect.Float64
	switch {
	case from == reflect.Float32 || from == reflect.Float64:
		if toFloat && from <= to {
			return All
		}
		return Some
	case to == reflect.Float64, to == reflect.Float32 && bits(from) <= 16:
		return All
	case toFloat:
		return Some
	}

	signed := func(k reflect.Kind) bool { return k <= reflect.Int64 }
	switch {
	case signed(from) == signed(to) && bits(from) <= bits(to):
		return All
	case !signed(from) && bits(from) < bits(to):
		return All
	}
	return Some
}

// bits returns the size in bits of an integer kind.
func bits(k reflect.Kind) int {
	switch k {
	case reflect.Int8, reflect.Uint8:
		return 8
	case reflect.Int16, reflect.Uint16:
		return 16
	case reflect.Int32, reflect.Uint32:
		return 32
	case reflect.Int64, reflect.Uint64:
		return 64
	}
	return strconv.IntSize
}
