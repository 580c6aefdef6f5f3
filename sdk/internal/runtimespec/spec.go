// Package runtimespec implements the specs and results of runtimes that worker classes
// define. sdk/proto/CONTRACT.md specifies their encoding.
//
// Both consist of plain values, which every language can read: nil, bool, int, uint64,
// float64, string, []byte, time.Time, []any, map[string]any and, for integer keys,
// map[any]any. They do not pass through JSON, which cannot represent several of these.
package runtimespec

import (
	"fmt"
	"reflect"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// futureMark is the only key of a map that stands for the result of another task.
const futureMark = "__Future__"

// A Spec is a task's specification, ready to be sent.
type Spec struct {
	Encoded      wire.Opaque
	Dependencies []task.Reference // without duplicates
	value        any
}

// New converts v to a spec. If accept is not nil, it can reject each future in v.
func New(v any, accept func(task.Reference) error) (*Spec, error) {
	s := &Spec{}
	seen := map[wire.Key]bool{}
	c := converter{future: func(r task.Reference) (any, error) {
		if accept != nil {
			if err := accept(r); err != nil {
				return nil, err
			}
		}

		if !seen[r.TaskKey()] {
			seen[r.TaskKey()] = true
			s.Dependencies = append(s.Dependencies, r)
		}

		key, err := task.DecodeValue(wire.Opaque{Raw: []byte(r.TaskKey())}, nil)
		return map[string]any{futureMark: key}, err
	}}

	var err error
	if s.value, err = c.plain(reflect.ValueOf(v), 0); err != nil {
		return nil, describe("spec", err)
	}

	if b, ok := s.value.([]byte); ok { // EncodeValue would not copy it
		s.Encoded = wire.BytesOpaque(b)
		return s, nil
	}

	s.Encoded, err = task.EncodeValue(s.value)
	return s, err
}

// futureKey returns the key of the task that a plain value stands for, if it is a future.
func futureKey(v any) (key any, ok bool) {
	m, _ := v.(map[string]any)
	key, ok = m[futureMark]
	return key, ok && len(m) == 1
}

// Decode decodes a spec into the struct v, after applying the struct's defaults and
// replacing futures with the values that load returns.
func Decode(spec wire.Opaque, v reflect.Value, load func(wire.Key) (any, error)) error {
	value, err := task.DecodeValue(spec, nil)
	if err != nil {
		return fmt.Errorf("invalid spec: %w", err)
	}
	if value, err = resolve(value, load); err != nil {
		return describe("spec", err)
	}
	return describe("spec", decoder{isSpec: true}.decodeNew(value, v))
}

// resolve replaces the futures in v. It does not look for futures in their values.
func resolve(v any, load func(wire.Key) (any, error)) (_ any, err error) {
	if key, ok := futureKey(v); ok {
		return loadPlain(key, load)
	}

	switch v := v.(type) {
	case []any:
		for i := range v {
			if v[i], err = resolve(v[i], load); err != nil {
				return nil, inElement(i, err)
			}
		}
	case map[string]any:
		err = resolveEntries(v, load)
	case map[any]any:
		err = resolveEntries(v, load)
	}

	return v, err
}

func resolveEntries[K comparable](m map[K]any, load func(wire.Key) (any, error)) (err error) {
	for k, v := range m {
		if m[k], err = resolve(v, load); err != nil {
			return inField(k, err)
		}
	}
	return nil
}

func loadPlain(decodedKey any, load func(wire.Key) (any, error)) (any, error) {
	encoded, err := task.EncodeValue(decodedKey)
	if err != nil {
		return nil, err
	}

	key, _, err := wire.ParseKey(encoded.Raw)
	if err != nil {
		return nil, fmt.Errorf("is a future with an invalid key: %w", err)
	}

	v, err := load(key)
	if err != nil {
		return nil, fmt.Errorf("is the result of %s, which cannot be used: %w", key, err)
	}
	return converter{}.plain(reflect.ValueOf(v), 0)
}

// EncodeResult encodes the result of a runtime's function.
func EncodeResult(v any) (wire.Opaque, error) {
	value, err := converter{keepArrays: true}.plain(reflect.ValueOf(v), 0)
	if err != nil {
		return wire.Opaque{}, describe("result", err)
	}
	return task.EncodeLarge(value)
}

// DecodeResult decodes the result of a runtime's task.
func DecodeResult[R any](o wire.Opaque) (result R, err error) {
	var decodeAs reflect.Type
	if t := reflect.TypeFor[R](); isArrayOrTable(t) {
		decodeAs = t
	}

	value, err := task.DecodeValue(o, decodeAs)
	if err != nil {
		return result, err
	}
	if same, ok := value.(R); ok && reflect.TypeFor[R]().Kind() != reflect.Interface {
		return same, nil
	}

	value, err = converter{}.plain(reflect.ValueOf(value), 0)
	if err != nil {
		return result, describe("value", err)
	}

	err = decoder{}.decode(value, reflect.ValueOf(&result).Elem())
	if err != nil {
		var zero R
		return zero, describe("value", err)
	}
	return result, nil
}
