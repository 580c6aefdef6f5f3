package task

import (
	"reflect"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// Clone returns a deep copy of v, which the caller may modify. Futures, actors and errors are
// not copied, and the fields that encoding omits are zero. v must pass [CheckValue].
func Clone[T any](v T) (T, error) {
	if !isMutable(reflect.TypeFor[T]()) {
		return v, nil
	}

	clone := new(v) // only allocated here, so that the return above is cheap
	err := unshare(reflect.ValueOf(clone).Elem())
	return *clone, err
}

var mutableTypes typeCache[bool]

// isMutable reports whether a value of type t can be changed through a shallow copy of it.
func isMutable(t reflect.Type) bool { return mutableTypes.get(t, findMutable) }

func findMutable(t reflect.Type) bool {
	if t == timeType || t == errType || t.Implements(refType) {
		return false
	}

	switch t.Kind() {
	case reflect.Slice, reflect.Map, reflect.Pointer, reflect.Interface:
		return true
	case reflect.Array:
		return isMutable(t.Elem())
	case reflect.Struct:
		return len(findMutableFields(t)) > 0
	}
	return false
}

// mutableField is a struct field that a clone must replace.
type mutableField struct {
	index   int
	omitted bool
}

var mutableFields typeCache[[]mutableField]

func findMutableFields(t reflect.Type) (fields []mutableField) {
	for f := range t.Fields() {
		if omitted := isOmittedField(&f); f.Type.Size() > 0 && (omitted || isMutable(f.Type)) {
			fields = append(fields, mutableField{index: f.Index[0], omitted: omitted})
		}
	}
	return fields
}

// unshare replaces everything that the settable value v points to with a copy.
func unshare(v reflect.Value) error {
	t := v.Type()
	if !isMutable(t) {
		return nil
	}

	// Only a type's own methods may read its private fields, which can hold caches.
	if hasCustomEncoding(t) || (t.Kind() == reflect.Pointer && hasCustomEncoding(t.Elem())) {
		return reencode(v)
	}
	if t.Kind() != reflect.Struct && t.Kind() != reflect.Array && v.IsNil() {
		return nil
	}

	switch t.Kind() {
	case reflect.Slice:
		return unshareSlice(v)
	case reflect.Array:
		return unshareElements(v)
	case reflect.Map:
		return unshareMap(v)
	case reflect.Pointer:
		v.Set(addressable(v.Elem()).Addr())
		return unshare(v.Elem())
	case reflect.Interface:
		elem := addressable(v.Elem())
		err := unshare(elem)
		v.Set(elem)
		return err
	}

	for _, f := range mutableFields.get(t, findMutableFields) {
		field := v.Field(f.index)
		if f.omitted { // it would otherwise depend on whether the value came from another process
			reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().SetZero()
		} else if err := unshare(field); err != nil {
			return err
		}
	}
	return nil
}

func reencode(v reflect.Value) error {
	c := codecOf(v.Type())
	e := encoder{notes: true, types: true}
	if err := c.write(&e, v); err != nil {
		return err
	}

	v.SetZero()
	return c.read(&decoder{b: e.b}, v)
}

func unshareSlice(v reflect.Value) error {
	isNumeric := isNumber(v.Type().Elem().Kind())
	if isNumeric && len(sliceBytes(v)) >= FrameSize {
		clone, err := sliceFrom(sharedmemory.Clone(sliceBytes(v)), v.Type())
		v.Set(clone)
		return err
	}

	clone := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	reflect.Copy(clone, v)
	v.Set(clone)
	return unshareElements(v)
}

func unshareElements(v reflect.Value) error {
	if !isMutable(v.Type().Elem()) {
		return nil
	}

	for i := range v.Len() {
		if err := unshare(v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func unshareMap(v reflect.Value) error {
	clone := reflect.MakeMapWithSize(v.Type(), v.Len())
	key := reflect.New(v.Type().Key()).Elem()
	elem := reflect.New(v.Type().Elem()).Elem()
	for it := v.MapRange(); it.Next(); {
		key.SetIterKey(it)
		elem.SetIterValue(it)
		if err := unshare(elem); err != nil {
			return err
		}
		clone.SetMapIndex(key, elem)
	}

	v.Set(clone)
	return nil
}
