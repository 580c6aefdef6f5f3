package worker

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// A Result holds the result of a task.
type Result struct {
	// Value is the value that the task produced. The worker stores it and shares it with
	// other tasks, so it must not be modified afterward; see package task. If the
	// function ran in a program host or in Python, Value is a *[HostedValue].
	//
	// Execute may return a Go value for a Python task. Slices then arrive as lists, and
	// maps and structs as dicts.
	//
	// For a task that calls a function, a nil Value is an error unless [Task.Run] called
	// the function and it returned nil or no value.
	Value any
}

// resultOf converts a value from the engine to a Result.
func resultOf(value any) Result {
	if result, ok := value.(*exec.Result); ok {
		return Result{&HostedValue{result}}
	}
	return Result{value}
}

// forEngine reverses resultOf.
func (r Result) forEngine() any {
	if hosted, ok := r.Value.(*HostedValue); ok && hosted != nil {
		return hosted.result
	}
	return r.Value
}

// describe returns the type and in-memory size of the value.
func (r Result) describe(isActor bool) (typ string, nbytes int64) {
	if hosted, ok := r.Value.(*HostedValue); ok && hosted != nil {
		return hosted.Type(), hosted.Nbytes()
	}
	if isActor {
		return values.TypeName(r.Value), values.ActorSize(r.Value)
	}
	return values.TypeName(r.Value), task.Sizeof(r.Value)
}

// MarshalBinary returns the result as opaque bytes, which [Result.UnmarshalBinary]
// restores in any worker, including those of later releases. It supports every Go or
// Python value that can be sent to another worker, including nil and None. The bytes
// belong to the caller. Call it before Execute returns.
//
// It returns an error for an actor or a value that cannot be serialized. Execute can
// still return such a result.
func (r Result) MarshalBinary() ([]byte, error) {
	data, err := saveResult(r.forEngine())
	if err != nil {
		typ, _ := r.describe(true) // it may be an actor
		return nil, fmt.Errorf("worker: cannot marshal result of type %s: %w", typ, err)
	}
	return data, nil
}

func saveResult(value any) ([]byte, error) {
	if inEngine := engineValueOf(value); inEngine != nil {
		return inEngine.marshal()
	}
	return exec.SaveResult(value)
}

// UnmarshalBinary restores the output of [Result.MarshalBinary] as a *[HostedValue].
// Execute can return it for any task without calling [Task.Run]. Clients and dependent
// tasks then see the original value, type and size.
//
// UnmarshalBinary copies data, and returns an error if it is truncated or corrupt. The
// checksum does not protect against tampering: Python values are pickles, which run code
// when they are loaded, so store the bytes where only trusted users can write.
func (r *Result) UnmarshalBinary(data []byte) error {
	restored, err := exec.RestoreResult(data)
	if err != nil {
		return fmt.Errorf("worker: cannot unmarshal result: %w", err)
	}
	r.Value = &HostedValue{restored}
	return nil
}

// A HostedValue refers to the result of a function that ran in a program host or in
// Python. The value stays in that process until it is needed elsewhere. A HostedValue is
// valid only until Execute returns. Execute can keep the value by returning the
// HostedValue in its Result, or return a different value instead.
//
// A HostedValue from [Result.UnmarshalBinary] holds its own copy and remains valid.
type HostedValue struct{ result *exec.Result }

// Type returns the name of the value's type in the user's program, such as "[]float64",
// "main.Report" or "numpy.ndarray".
func (v *HostedValue) Type() string { return v.result.Type }

// Nbytes returns the in-memory size of the value in bytes.
func (v *HostedValue) Nbytes() int64 { return v.result.Nbytes }

// Decode copies the value into the variable that into points to. The variable may have
// any type with a compatible encoding. For example, decoding a struct into an *any yields
// a map[string]any keyed by field name. Decode is meant for inspecting a value; use
// [Result.MarshalBinary] to keep one unchanged.
//
// In an interface, Python's tuples and NumPy arrays lose their type. If Execute returns such a
// copy unmodified, the task keeps its original result. If it returns another Go value that
// contains a slice, for this task or a later one with the same key, the task fails. To replace
// such a result, or to decode a restored one, use a concrete type such as []int or
// task.Array[float64].
func (v *HostedValue) Decode(into any) error {
	target := reflect.ValueOf(into)
	if target.Kind() != reflect.Pointer || target.IsNil() {
		return fmt.Errorf("worker: Decode requires a non-nil pointer, got %T", into)
	}

	if inEngine := engineValueOf(v.result); inEngine != nil {
		copied, err := inEngine.load()
		if err != nil {
			return fmt.Errorf("worker: cannot decode result of type %s: %w", v.Type(), err)
		}
		v = &HostedValue{copied}
	}

	encoded, err := values.Encode(v.result.Data)
	if err != nil {
		return err
	}

	t := target.Type().Elem()
	lossy := v.result.Python != nil && holdsInterface(t, nil) && !values.IsPlainPython(encoded)
	if lossy && v.result.Run == nil {
		return fmt.Errorf("worker: cannot decode Python result of type %s into %s without changing it; decode into a concrete "+
			"type such as []float64, or use Result.MarshalBinary to keep the value", v.Type(), t)
	}

	// Decoded slices alias the frames, so copy any frames that will be read again.
	if lossy || v.result.Run == nil {
		encoded.Frames = slices.Clone(encoded.Frames)
		for i, f := range encoded.Frames {
			encoded.Frames[i] = bytes.Clone(f)
		}
	}

	value, err := task.DecodeValue(encoded, t)
	if err != nil {
		return fmt.Errorf("worker: cannot decode result of type %s into %s: %w", v.Type(), t, err)
	}

	if lossy {
		v.result.Run.LossyCopyOf.Store(v.result)
	}

	if value == nil {
		target.Elem().SetZero()
		return nil
	}

	target.Elem().Set(reflect.ValueOf(value))
	return nil
}

// holdsInterface reports whether t is or contains an interface type. The enclosing types
// end the search in a recursive type.
func holdsInterface(t reflect.Type, enclosing []reflect.Type) bool {
	if slices.Contains(enclosing, t) {
		return false
	}
	enclosing = append(enclosing, t)

	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return holdsInterface(t.Elem(), enclosing)
	case reflect.Map:
		return holdsInterface(t.Key(), enclosing) || holdsInterface(t.Elem(), enclosing)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() && holdsInterface(f.Type, enclosing) {
				return true
			}
		}
	}

	return t.Kind() == reflect.Interface
}
