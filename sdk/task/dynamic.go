package task

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

// A value stored in an interface carries a note with its type, unless msgpack implies the
// type, as it does for nil, bool, int, float64, string, []byte, []any and map[string]any.

const (
	typeNote  = "type:"  // followed by the type name; see nameOf
	errorNote = "error:" // followed by the output of knownerrors.Encode
)

func encodeInterface(e *encoder, v reflect.Value) error {
	switch {
	case v.IsNil():
		e.b = msgp.AppendNil(e.b)
		return nil
	case v.Type() == errType:
		err, _ := reflect.TypeAssert[error](v)
		return e.error(err)
	}
	return e.withType(v.Elem())
}

// withType encodes a value whose type the receiver cannot infer.
func (e *encoder) withType(v reflect.Value) error {
	if e.notes && e.types && needsTypeNote(v) {
		if name, ok := nameForReceiver(v.Type()); ok {
			e.b = wire.AppendNote(e.b, typeNote+name)
		}
	}
	return codecOf(v.Type()).write(e, v)
}

// needsTypeNote reports whether v would decode to a different type without a note.
func needsTypeNote(v reflect.Value) bool {
	switch v.Type() {
	case reflect.TypeFor[bool](), reflect.TypeFor[int](), reflect.TypeFor[float64](), reflect.TypeFor[string](), timeType:
		return false
	case reflect.TypeFor[[]byte](), reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any]():
		return v.IsNil()
	}
	return true
}

// error encodes an error's message, with a note listing the wrapped errors that other
// processes may know.
func (e *encoder) error(v error) (err error) {
	defer func() { // user code may panic
		if r := recover(); r != nil {
			err = fmt.Errorf("error value (%s): panic: %v", withArticle(reflect.TypeOf(v)), r)
		}
	}()

	text := v.Error()
	if known := knownerrors.Encode(v); known != nil && e.notes {
		e.b = wire.AppendNote(e.b, errorNote+string(known))
	}
	return e.text(text)
}

// receivedError is an error from another process that wraps known errors, for errors.Is
// and errors.As.
type receivedError struct {
	text  string
	known []error
}

func (e *receivedError) Error() string   { return e.text }
func (e *receivedError) Unwrap() []error { return e.known }

func decodeInterface(d *decoder, v reflect.Value) error {
	if v.Type() == errType {
		return d.error(v)
	}

	x, err := d.any()
	if err != nil || x == nil {
		return err
	}
	if !reflect.TypeOf(x).AssignableTo(v.Type()) {
		return fmt.Errorf("value has type %T, expected %s", x, v.Type())
	}

	v.Set(reflect.ValueOf(x))
	return nil
}

func (d *decoder) error(v reflect.Value) error {
	note, value, _ := wire.ReadNote(d.b)
	if msgp.NextType(value) != msgp.StrType {
		x, err := d.any()
		if err != nil {
			return err
		}
		return fmt.Errorf("value has type %T, expected error", x)
	}
	d.b = value

	text, err := d.content()
	if err != nil {
		return err
	}

	result := errors.New(string(text))
	if found, ok := strings.CutPrefix(string(note), errorNote); ok {
		known := knownerrors.Decode([]byte(found))
		if len(known) == 1 && known[0].Error() == string(text) {
			result = known[0]
		} else if len(known) > 0 {
			result = &receivedError{text: string(text), known: known}
		}
	}

	v.Set(reflect.ValueOf(result))
	return nil
}

// skipTypeNote skips the type note of a value whose target type is already known. If the
// target is a pointer to an interface, the note may instead belong to the value in the
// interface.
func (d *decoder) skipTypeNote(t reflect.Type) bool {
	note, value, _ := wire.ReadNote(d.b)
	name, ok := bytes.CutPrefix(note, []byte(typeNote))
	if !ok {
		return false
	}

	inner := t
	for inner.Kind() == reflect.Pointer {
		inner = inner.Elem()
	}
	if inner.Kind() == reflect.Interface && (t == inner || string(name) != nameOf(t)) {
		return false
	}

	d.b = value
	return true
}

// decodeDynamic decodes a msgpack value whose type is not known in advance. The caller
// must have checked its depth. Large strings and byte slices alias the frames.
func decodeDynamic(b []byte, frames [][]byte) (any, error) {
	d := decoder{b: b, frames: frames}
	v, err := d.any()
	if err != nil {
		return nil, fmt.Errorf("task: decoding %d bytes: %w", len(b), err)
	}
	if len(d.b) > 0 {
		return nil, fmt.Errorf("task: decoding %d bytes: %d trailing bytes", len(b), len(d.b))
	}
	return v, nil
}

// any decodes a value to the type in its note, or else to the default type for its
// msgpack format.
func (d *decoder) any() (v any, err error) {
	switch msgp.NextType(d.b) {
	case msgp.NilType:
		d.b, err = msgp.ReadNilBytes(d.b)
	case msgp.BoolType:
		v, d.b, err = asAny(msgp.ReadBoolBytes(d.b))
	case msgp.IntType:
		v, d.b, err = asAny(msgp.ReadIntBytes(d.b))
	case msgp.UintType:
		var u uint64
		u, d.b, err = msgp.ReadUint64Bytes(d.b)
		v = int(u)
		if u > math.MaxInt {
			v = u
		}
	case msgp.Float32Type, msgp.Float64Type:
		v, d.b, err = asAny(readFloat(d.b))
	case msgp.StrType:
		v, d.b, err = asAny(msgp.ReadStringBytes(d.b))
	case msgp.BinType:
		v, d.b, err = asAny(msgp.ReadBytesBytes(d.b, []byte{})) // keep an empty slice non-nil
	case msgp.ArrayType:
		return d.anyList()
	case msgp.MapType:
		if note, value, ok := wire.ReadNote(d.b); ok {
			return d.decodeWithNote(string(note), value)
		}

		if i, ok := readPlaceholder(d.b); ok && len(d.frames) > 0 {
			if d.b, err = msgp.Skip(d.b); err != nil {
				return nil, err
			}
			return d.anyInFrame(i)
		}
		return d.anyMap()
	default:
		return d.time()
	}

	return v, err
}

func asAny[T any](v T, rest []byte, err error) (any, []byte, error) { return v, rest, err }

// decodeWithNote decodes a value that has a note.
func (d *decoder) decodeWithNote(note string, value []byte) (any, error) {
	name, hasType := strings.CutPrefix(note, typeNote)
	switch {
	case strings.HasPrefix(note, timeNote):
		return d.time()
	case hasType && !d.plain:
		if t, ok := typeByName(name); ok {
			d.b = value
			v := reflect.New(t).Elem()
			err := codecOf(t).read(d, v)
			return v.Interface(), err
		}
	}

	d.b = value
	return d.any()
}

// anyInFrame decodes the part of a value whose header is frame i. Without a type note, a
// numeric slice is decoded as a list, as it would be from msgpack.
func (d *decoder) anyInFrame(i int) (any, error) {
	v, err := decodeFrames(d.frames, i, anyType)
	switch v.(type) {
	case nil, string, []byte, Table, []any, map[string]any, map[any]any:
		return v, err
	}

	e := encoder{}
	if err = codecOf(reflect.TypeOf(v)).write(&e, reflect.ValueOf(v)); err != nil {
		return nil, err
	}
	return decodeDynamic(e.b, nil)
}

func (d *decoder) anyList() (any, error) {
	n, err := d.length(msgp.ReadArrayHeaderBytes, 1)
	if err != nil {
		return nil, err
	}

	list := make([]any, 0, n)
	for range n {
		v, err := d.any()
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

// anyMap returns a map[string]any, or a map[any]any if not all keys are strings.
func (d *decoder) anyMap() (any, error) {
	n, err := d.length(msgp.ReadMapHeaderBytes, 2)
	if err != nil {
		return nil, err
	}

	byString := make(map[string]any, n)
	var mixed map[any]any
	for i := range n {
		k, err := d.any()
		if err != nil {
			return nil, err
		}

		v, err := d.any()
		if err != nil {
			return nil, err
		}

		s, isString := k.(string)
		if isString && mixed == nil {
			byString[s] = v
			if len(byString) == i {
				return nil, keyCollision(s)
			}
			continue
		}

		if k != nil && !reflect.ValueOf(k).Comparable() {
			return nil, fmt.Errorf("%s is not a valid map key", withArticle(reflect.TypeOf(k)))
		}

		if mixed == nil {
			mixed = make(map[any]any, len(byString)+1)
			for s, v := range byString {
				mixed[s] = v
			}
		}
		mixed[k] = v
		if len(mixed) == i {
			return nil, keyCollision(k)
		}
	}

	if mixed != nil {
		return mixed, nil
	}

	return byString, nil
}
