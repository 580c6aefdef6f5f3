package task

import (
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/gdask/gdask/sdk/task/conversion"
)

// maxReferenceDepth stops the search for references in cyclic values.
const maxReferenceDepth = 64

// EachReference calls f for each reference in v, at any depth.
func EachReference(v any, f func(Reference)) {
	switch v.(type) {
	case nil, bool, int, float64, string, []byte, []int, []float64:
		return
	}

	findReference(reflect.ValueOf(v), maxReferenceDepth, func(v reflect.Value) bool {
		if v.CanInterface() { // skip unexported fields
			if r, ok := reflect.TypeAssert[Reference](v); ok {
				f(r)
			}
		}
		return false
	})
}

// findReference calls f for each reference in v until f returns true, and reports whether
// it did. It descends at most depth levels.
func findReference(v reflect.Value, depth int, f func(reflect.Value) bool) bool {
	if depth == 0 || !v.IsValid() || !mayContainReference(v.Type(), nil) {
		return false
	}
	if v.Type().Implements(refType) {
		return isNotNil(v) && f(v)
	}

	switch v.Kind() {
	case reflect.Interface, reflect.Pointer:
		return findReference(v.Elem(), depth-1, f)

	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Implements(refType) { // Implements is too slow to call for each element
			for i := range v.Len() {
				if e := v.Index(i); isNotNil(e) && f(e) {
					return true
				}
			}
			return false
		}

		for i := range v.Len() {
			if findReference(v.Index(i), depth-1, f) {
				return true
			}
		}

	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			if findReference(it.Value(), depth-1, f) {
				return true
			}
		}

	case reflect.Struct:
		for i := range v.NumField() { //nolint:modernize // Fields allocates
			if findReference(v.Field(i), depth-1, f) {
				return true
			}
		}
	}

	return false
}

func isNotNil(v reflect.Value) bool {
	return (v.Kind() != reflect.Interface && v.Kind() != reflect.Pointer) || !v.IsNil()
}

var (
	anyType = reflect.TypeFor[any]()
	refType = reflect.TypeFor[Reference]()

	timeType = reflect.TypeFor[time.Time]()
)

var referenceHolders typeCache[bool]

// mayContainReference reports whether values of type t could contain a Reference. seen
// breaks the cycles of recursive types, and is nil in the outermost call.
func mayContainReference(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen == nil {
		return referenceHolders.get(t, func(t reflect.Type) bool { return mayContainReference(t, map[reflect.Type]bool{}) })
	}

	if t.Implements(refType) || t.Kind() == reflect.Interface {
		return true
	}

	switch t.Kind() {
	case reflect.Slice, reflect.Array, reflect.Pointer, reflect.Map, reflect.Struct:
	default:
		return false
	}

	if seen[t] || methodsOf(t) == protoMethods {
		return false
	}

	seen[t] = true

	if t.Kind() != reflect.Struct {
		return mayContainReference(t.Elem(), seen)
	}

	for field := range t.Fields() {
		if mayContainReference(field.Type, seen) {
			return true
		}
	}

	return false
}

// containsReference reports whether v contains a Reference.
func containsReference(v reflect.Value) bool {
	return findReference(v, maxReferenceDepth, func(reflect.Value) bool { return true })
}

// convert converts v to type t. It accepts assignable values, numbers that t can
// represent exactly, and []any slices whose elements are convertible.
func convert(v reflect.Value, t reflect.Type) (any, error) {
	if v.Type() == t {
		return v.Interface(), nil
	}

	if v.Type().AssignableTo(t) {
		if t.Kind() == reflect.Interface {
			return v.Interface(), nil
		}
		return v.Convert(t).Interface(), nil
	}

	if v.Kind() == reflect.Interface && !v.IsNil() {
		return convert(v.Elem(), t)
	}

	if bothNumbers(v.Type(), t) {
		if out := v.Convert(t); sameNumber(v, out) {
			return out.Interface(), nil
		}
		return nil, valueErrorf("is %v, which does not fit in %s", v, t)
	}

	if v.Kind() == reflect.Slice && t.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Interface {
		return convertSlice(v, t)
	}

	return nil, valueErrorf("has type %s, expected %s", v.Type(), t)
}

// valueError describes a value without naming it, as in "is nil". The caller adds the subject, such as "element 3".
type valueError string

func (e valueError) Error() string { return string(e) }

func valueErrorf(format string, args ...any) error { return valueError(fmt.Sprintf(format, args...)) }

// withSubject completes an error from convert or buildArg, unless it already names an element, key or field.
func withSubject(err error) error {
	if _, ok := err.(valueError); ok { //nolint:errorlint // a wrapped one has a subject
		return fmt.Errorf("value %w", err)
	}
	return err
}

func convertSlice(v reflect.Value, t reflect.Type) (any, error) {
	out := reflect.MakeSlice(t, v.Len(), v.Len())
	for i := range v.Len() {
		e := v.Index(i)
		if e.IsNil() {
			continue
		}

		c, err := convert(e, t.Elem())
		if err != nil {
			return nil, fmt.Errorf("element %d %w", i, err)
		}
		out.Index(i).Set(reflect.ValueOf(c))
	}
	return out.Interface(), nil
}

// bothNumbers reports whether both types are numeric.
func bothNumbers(a, b reflect.Type) bool { return isNumber(a.Kind()) && isNumber(b.Kind()) }

func isNumber(k reflect.Kind) bool { return conversion.IsNumber(k) }

// sameNumber reports whether a and b are exactly the same number.
func sameNumber(a, b reflect.Value) bool {
	if b.CanFloat() && a.CanFloat() {
		return a.Float() == b.Float() || math.IsNaN(a.Float())
	}
	if (a.CanInt() && b.CanUint() && a.Int() < 0) || (a.CanUint() && b.CanInt() && b.Int() < 0) {
		return false
	}
	return a.Equal(b.Convert(a.Type()))
}
