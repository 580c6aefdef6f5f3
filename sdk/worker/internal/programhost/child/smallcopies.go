package child

import (
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// maxCopy is the maximum size in bytes of a value that is also sent inline with its
// result, so that the worker can serve it to clients and peers without a fetch.
const maxCopy = 512

// copySmall encodes v if it is small. It returns the zero Opaque for large values and for
// types with custom encoding, which may be slow or panic and is wasted on the many values
// that are never fetched.
func copySmall(v any, nbytes int64) wire.Opaque {
	if nbytes > maxCopy || !isPlain(reflect.TypeOf(v)) {
		return wire.Opaque{}
	}

	o, err := task.EncodeLarge(v)
	if err != nil || len(o.Frames) > 0 || len(o.Raw) > 2*maxCopy {
		return wire.Opaque{}
	}
	return o
}

// plainTypes caches the results of isPlain.
var plainTypes sync.Map

// isPlain reports whether t, and every type it contains, is free of methods and pointers.
func isPlain(t reflect.Type) bool {
	if known, ok := plainTypes.Load(t); ok {
		return known.(bool)
	}
	plain := hasNoMethods(t, 0)
	plainTypes.Store(t, plain)
	return plain
}

// maxTypeDepth bounds the traversal of recursive types.
const maxTypeDepth = 8

func hasNoMethods(t reflect.Type, depth int) bool {
	if depth > maxTypeDepth || t.NumMethod() > 0 || (t.Name() != "" && reflect.PointerTo(t).NumMethod() > 0) {
		return false
	}

	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		return hasNoMethods(t.Elem(), depth+1)
	case reflect.Map:
		return hasNoMethods(t.Key(), depth+1) && hasNoMethods(t.Elem(), depth+1)
	case reflect.Struct:
		for f := range t.Fields() {
			if !hasNoMethods(f.Type, depth+1) {
				return false
			}
		}
		return true
	case reflect.Interface, reflect.Pointer, reflect.Chan, reflect.Func,
		reflect.UnsafePointer, reflect.Uintptr, reflect.Invalid:
		return false
	}

	return true
}
