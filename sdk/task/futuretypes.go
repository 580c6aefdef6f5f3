package task

import (
	"reflect"

	"github.com/gdask/gdask/sdk/task/conversion"
	"github.com/gdask/gdask/sdk/wire"
)

// checkFuture returns an error if the future's result can never be converted to type t.
func checkFuture(r Reference, t reflect.Type) error {
	if v := reflect.ValueOf(r); v.Kind() == reflect.Pointer && v.IsNil() {
		return valueErrorf("is a nil future")
	}
	if r.TaskKey() == "" {
		return valueErrorf("is a zero %T, which does not refer to a task", r)
	}
	return checkFutureType(r.TaskType(), t)
}

// checkFutureType is like checkFuture but takes the result type, which is nil if unknown.
func checkFutureType(result, t reflect.Type) error {
	if result == nil || result == t || conversion.Between(result, t) != conversion.None {
		return nil
	}
	return valueErrorf("is a future of %s, expected %s", result, t)
}

// checkIfEmpty applies checkFuture to the element type of an empty container, so that a
// call's validity does not depend on whether it has elements.
func checkIfEmpty(container reflect.Value, t reflect.Type) error {
	elem := container.Type().Elem()
	if container.Len() > 0 || elem.Kind() == reflect.Interface || !elem.Implements(refType) {
		return nil
	}
	r, _ := reflect.TypeAssert[Reference](reflect.Zero(elem))
	return checkFutureType(r.TaskType(), t)
}

// Mismatch describes a future whose result converts to the parameter type only for some
// values. For example, the float64 9.0 converts to an int, but 2.5 does not.
type Mismatch struct {
	Argument   int // zero-based index
	Have, Want reflect.Type
}

// Mismatches returns the first mismatch in each argument. The arguments must already have
// been accepted by NewCall.
func (f *Function) Mismatches(args []any) (found []Mismatch) {
	if f.byName {
		return nil
	}

	for i, a := range args {
		if have, want := mismatch(a, f.Accepts(i)); have != nil {
			found = append(found, Mismatch{Argument: i, Have: have, Want: want})
		}
	}
	return found
}

// mismatch searches an argument of type t for a future whose result may not convert.
func mismatch(v any, t reflect.Type) (have, want reflect.Type) {
	if t.Kind() == reflect.Interface {
		return nil, nil
	}

	switch v := v.(type) {
	case nil, bool, int, float64, string, []byte, []int, []float64:
		return nil, nil
	case Reference:
		if have := v.TaskType(); have != nil && conversionMayFail(have, t) {
			return have, t
		}
		return nil, nil
	}

	rv := reflect.ValueOf(v)
	if k := rv.Kind(); k != reflect.Slice && k != reflect.Array && k != reflect.Map {
		return nil, nil
	}
	if k := t.Kind(); k != reflect.Slice && k != reflect.Array && k != reflect.Map {
		return nil, nil
	}
	if !mayContainReference(rv.Type().Elem(), nil) {
		return nil, nil
	}
	return mismatchInside(rv, t.Elem())
}

// mismatchInside applies mismatch to the elements of a container. If all futures have the
// same type, it only checks the first.
func mismatchInside(rv reflect.Value, t reflect.Type) (have, want reflect.Type) {
	sameType := rv.Type().Elem().Kind() != reflect.Interface && rv.Type().Elem().Implements(refType)
	if rv.Kind() == reflect.Map {
		for it := rv.MapRange(); it.Next(); {
			have, want = mismatch(it.Value().Interface(), t)
			if have != nil || sameType {
				return have, want
			}
		}
		return nil, nil
	}

	for i := range rv.Len() {
		have, want = mismatch(rv.Index(i).Interface(), t)
		if have != nil || sameType {
			return have, want
		}
	}
	return nil, nil
}

// conversionMayFail reports whether some values of type have do not convert to want. This
// includes types with a custom encoding: a slog.Level passed for an int, for example,
// arrives from another process as a string.
func conversionMayFail(have, want reflect.Type) bool {
	if have == want || have.Kind() == reflect.Interface {
		return false
	}
	return conversion.Between(have, want) == conversion.Some || hasCustomEncoding(have) != hasCustomEncoding(want)
}

// decodeConverted decodes a value as type t using the in-process conversion rules, which
// accept any number that t can represent exactly. The general decoder would truncate or
// reject such numbers.
func decodeConverted(o wire.Opaque, t reflect.Type) (any, error) {
	if err := checkDepth(o.Raw, nil); err != nil {
		return nil, err
	}

	v, err := decodeDynamic(o.Raw, o.Frames)
	if err != nil {
		return nil, err
	}
	return asType(v, t)
}

// containsFutures reports whether t is a future type, or a list or map of futures.
func containsFutures(t reflect.Type) bool {
	for t.Kind() == reflect.Slice || t.Kind() == reflect.Array || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	return t.Kind() != reflect.Interface && t.Implements(refType)
}
