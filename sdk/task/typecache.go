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
		return hasPart(t.Elem(), match)
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if hasPart(f.Type, match) {
				return true
			}
		}
	}
	return false
}
