package task

import (
	"reflect"
	"sync"
)

// typeCache holds the results of one analysis of types.
type typeCache[T any] struct{ results sync.Map }

// get returns analyze(t), which it calls only if t is new.
func (c *typeCache[T]) get(t reflect.Type, analyze func(reflect.Type) T) T {
	result, ok := c.results.Load(t)
	if !ok {
		result, _ = c.results.LoadOrStore(t, analyze(t))
	}
	return result.(T)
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
