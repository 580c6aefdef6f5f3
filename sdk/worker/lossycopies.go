package worker

import (
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// maxLossyKeys limits the memory that lossyCopies uses.
const maxLossyKeys = 1 << 16

// lossyCopies keeps a Python value that lost its types in [HostedValue.Decode] from becoming a
// task's result, either directly or through a class's cache.
type lossyCopies struct {
	warning sync.Once

	mu   sync.Mutex
	keys map[wire.Key]bool // recent tasks whose results were decoded in that way
}

// check returns the result of a Python task, given the one that Execute returned.
func (l *lossyCopies) check(run *exec.Run, r Result) (Result, error) {
	original := run.LossyCopyOf.Load()
	if original != nil {
		l.add(run.Key())

		// A cache that outlives this process cannot be checked, so a warning has to do.
		l.warning.Do(func() {
			run.Worker().Logger().Warn("HostedValue.Decode lost the types of a Python result; "+
				"if the worker class stores results, it must use Result.MarshalBinary",
				"key", run.Key(), "type", original.Type)
		})
	}

	_, hosted := r.Value.(*HostedValue)
	if hosted || !l.has(run.Key()) {
		return r, nil
	}

	if original != nil {
		kept := &HostedValue{original}
		var unmodified any
		err := kept.Decode(&unmodified)
		if err == nil && reflect.DeepEqual(r.Value, unmodified) {
			return Result{kept}, nil
		}
	}

	if holdsSlice(reflect.ValueOf(r.Value), maxValueDepth) {
		return Result{}, fmt.Errorf("worker: Execute returned a %T for Python task %s, "+
			"whose result cannot be decoded into an interface without changing it; "+
			"decode into a concrete type such as []float64, or use Result.MarshalBinary to keep the value",
			r.Value, run.Key())
	}
	return r, nil
}

func (l *lossyCopies) add(key wire.Key) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.keys == nil || len(l.keys) == maxLossyKeys {
		l.keys = map[wire.Key]bool{}
	}
	l.keys[wire.Key(strings.Clone(string(key)))] = true
}

func (l *lossyCopies) has(key wire.Key) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.keys[key]
}

// maxValueDepth ends the search in a cyclic value.
const maxValueDepth = 64

// holdsSlice reports whether v may contain a slice, which is what tuples and arrays become.
func holdsSlice(v reflect.Value, depth int) bool {
	if depth == 0 {
		return true
	}

	switch v.Kind() {
	case reflect.Slice, reflect.Array:
		return true
	case reflect.Interface, reflect.Pointer:
		return holdsSlice(v.Elem(), depth-1)
	case reflect.Map:
		for key, value := range v.Seq2() {
			if holdsSlice(key, depth-1) || holdsSlice(value, depth-1) {
				return true
			}
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && holdsSlice(value, depth-1) {
				return true
			}
		}
	}
	return false
}
