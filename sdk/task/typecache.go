package task

import (
	"reflect"
	"sync"
	"sync/atomic"
	"unsafe"
)

// typeCache holds the results of one analysis of types.
type typeCache[T any] struct {
	entries sync.Map // of *typeEntry[T], by type

	// recent is indexed by a hash of the type's address. Looking in entries would cost more than copying a small value.
	recent [1 << recentTypeBits]atomic.Pointer[typeEntry[T]]
}

const recentTypeBits = 8

type typeEntry[T any] struct {
	descriptor unsafe.Pointer // of the type
	result     T
}

// get returns analyze(t), which it calls only if t is new.
func (c *typeCache[T]) get(t reflect.Type, analyze func(reflect.Type) T) T {
	const golden = 0x9e3779b97f4a7c15
	descriptor := (*[2]unsafe.Pointer)(unsafe.Pointer(&t))[1] // the second word of an interface is its value
	slot := &c.recent[uint64(uintptr(descriptor))*golden>>(64-recentTypeBits)]
	if e := slot.Load(); e != nil && e.descriptor == descriptor {
		return e.result
	}

	found, ok := c.entries.Load(t)
	if !ok {
		found, _ = c.entries.LoadOrStore(t, &typeEntry[T]{descriptor: descriptor, result: analyze(t)})
	}

	e := found.(*typeEntry[T])
	slot.Store(e)
	return e.result
}

// hasPart reports whether t, or a field or array element within it, matches. It follows no pointers.
func hasPart(t reflect.Type, match func(reflect.Type) bool) bool {
	switch {
	case match(t):
		return true
	case t.Kind() == reflect.Array:
		return t.Len() > 0 && hasPart(t.Elem(), match)
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if hasPart(f.Type, match) {
				return true
			}
		}
	}
	return false
}

// reaches reports whether t, or a type that is encoded as part of it, matches. It ignores the types that
// skip selects, and their parts.
func reaches(t reflect.Type, match, skip func(reflect.Type) bool, seen map[reflect.Type]bool) bool {
	if seen[t] || skip(t) {
		return false
	}
	seen[t] = true

	if match(t) {
		return true
	}

	switch t.Kind() {
	case reflect.Map:
		return reaches(t.Key(), match, skip, seen) || reaches(t.Elem(), match, skip, seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return reaches(t.Elem(), match, skip, seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if !isOmittedField(&f) && reaches(f.Type, match, skip, seen) {
				return true
			}
		}
	}
	return false
}
