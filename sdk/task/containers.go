package task

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// encodeBytes encodes byte slices and byte arrays.
func encodeBytes(e *encoder, v reflect.Value) error {
	if v.Kind() == reflect.Slice {
		return e.bytes("bytes", v.Bytes())
	}

	if !v.CanAddr() {
		v = addressable(v)
	}

	e.b = msgp.AppendBytes(e.b, v.Bytes())
	return checkLength(v.Len())
}

func decodeBytes(d *decoder, v reflect.Value) error {
	if msgp.NextType(d.b) == msgp.ArrayType { // Python programs may send a list of numbers
		l := list{typ: v.Type(), elem: codecOf(v.Type().Elem())}
		return l.decode(d, v)
	}

	b, err := d.content()
	if err != nil {
		return err
	}

	if v.Kind() == reflect.Slice {
		v.SetBytes(append(make([]byte, 0, len(b)), b...))
		return nil
	}
	if len(b) > v.Len() {
		return fmt.Errorf("%d bytes do not fit in %s", len(b), v.Type())
	}

	copy(v.Bytes(), b)
	return nil
}

// list is the codec for a slice or array type.
type list struct {
	typ  reflect.Type
	elem *codec
}

func (l *list) encode(e *encoder, v reflect.Value) error {
	if v.Kind() == reflect.Slice {
		if v.IsNil() {
			e.b = msgp.AppendNil(e.b)
			return nil
		}

		name := sliceFrameType(l.typ)
		if name != "" && v.Len()*int(l.elem.typ.Size()) >= FrameSize && e.usesFrames() {
			e.frame(name, sliceBytes(v))
			return nil
		}
	}

	if err := checkLength(v.Len()); err != nil {
		return err
	}

	e.b = msgp.AppendArrayHeader(e.b, uint32(v.Len()))
	for i := range v.Len() {
		if err := l.elem.write(e, v.Index(i)); err != nil {
			return inPart(fmt.Sprintf("element %d", i), err)
		}
	}
	return nil
}

// maxAllocated limits how many elements are preallocated, since a few bytes of input can
// declare a huge length.
const maxAllocated = 1 << 10

func (l *list) decode(d *decoder, v reflect.Value) error {
	n, err := d.length(msgp.ReadArrayHeaderBytes, 1)
	if err != nil {
		return err
	}

	if v.Kind() == reflect.Array {
		if n > v.Len() {
			return fmt.Errorf("%d elements do not fit in %s", n, l.typ)
		}
	} else {
		v.Set(reflect.MakeSlice(l.typ, 0, min(n, maxAllocated)))
	}

	for i := range n {
		if v.Kind() == reflect.Slice {
			if i == v.Cap() {
				v.Grow(min(n-i, i))
			}
			v.SetLen(i + 1)
		}

		if err := l.elem.read(d, v.Index(i)); err != nil {
			return inPart(fmt.Sprintf("element %d", i), err)
		}
	}

	return nil
}

// mapping is the codec for a map type.
type mapping struct {
	typ       reflect.Type
	key, elem *codec
}

func (m *mapping) encode(e *encoder, v reflect.Value) error {
	if v.IsNil() {
		e.b = msgp.AppendNil(e.b)
		return nil
	}
	if err := checkLength(v.Len()); err != nil {
		return err
	}

	e.b = msgp.AppendMapHeader(e.b, uint32(v.Len()))
	if m.key.typ.Kind() == reflect.String {
		return m.encodeSorted(e, v)
	}

	for it := v.MapRange(); it.Next(); {
		if err := m.encodeEntry(e, it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return nil
}

// encodeSorted writes the entries sorted by key, so that equal maps have equal encodings.
func (m *mapping) encodeSorted(e *encoder, v reflect.Value) error {
	keys := v.MapKeys()
	if len(keys) == 1 && wire.IsReserved(keys[0].String()) {
		reason := fmt.Sprintf("its only key, %q, is reserved by the message format; add another key", keys[0])
		return &LostDataError{Type: m.typ.String(), Why: reason}
	}
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })

	for _, k := range keys {
		if err := m.encodeEntry(e, k, v.MapIndex(k)); err != nil {
			return err
		}
	}
	return nil
}

func (m *mapping) encodeEntry(e *encoder, k, v reflect.Value) error {
	if err := m.key.write(e, k); err != nil {
		return inPart(fmt.Sprintf("key %v", k), err)
	}
	if err := m.elem.write(e, v); err != nil {
		return inPart(fmt.Sprintf("value of key %v", k), err)
	}
	return nil
}

func (m *mapping) decode(d *decoder, v reflect.Value) error {
	n, err := d.length(msgp.ReadMapHeaderBytes, 2)
	if err != nil {
		return err
	}

	out := reflect.MakeMapWithSize(m.typ, min(n, maxAllocated))
	for range n {
		k := reflect.New(m.key.typ).Elem()
		elem := reflect.New(m.elem.typ).Elem()
		if err := m.key.read(d, k); err != nil {
			return inPart("map key", err)
		}
		if !k.Comparable() {
			return fmt.Errorf("%s is not a valid map key", withArticle(k.Elem().Type()))
		}

		if err := m.elem.read(d, elem); err != nil {
			return inPart(fmt.Sprintf("value of key %v", k), err)
		}
		out.SetMapIndex(k, elem)
	}

	v.Set(out)
	return nil
}

// partError is an error annotated with its location within a value.
type partError struct {
	path string // such as "field Lines of main.Order, element 3"
	err  error
}

func (e *partError) Error() string { return e.path + ": " + e.err.Error() }
func (e *partError) Unwrap() error { return e.err }

// inPart prepends part to the location of err.
func inPart(part string, err error) error {
	if inner, ok := err.(*partError); ok { //nolint:errorlint // must not match wrapped errors
		return &partError{path: part + ", " + inner.path, err: inner.err}
	}
	return &partError{path: part, err: err}
}

// decoder reads msgpack and its out-of-band frames.
type decoder struct {
	b      []byte // remaining input
	frames [][]byte
	plain  bool // ignore type notes
}

// length reads a container's length. It rejects a length that the remaining input cannot
// hold, given that each element takes at least minSize bytes.
func (d *decoder) length(read func([]byte) (uint32, []byte, error), minSize int) (int, error) {
	n, rest, err := read(d.b)
	if err != nil {
		return int(n), err
	}
	if int(n)*minSize > len(rest) {
		return int(n), msgp.ErrShortBytes
	}

	d.b = rest
	return int(n), nil
}

// content returns the contents of a str or bin. The result aliases the message.
func (d *decoder) content() ([]byte, error) {
	read := msgp.ReadStringZC
	if msgp.NextType(d.b) == msgp.BinType {
		read = msgp.ReadBytesZC
	}

	b, rest, err := read(d.b)
	if err != nil {
		return b, err
	}

	d.b = rest
	return b, nil
}

// next returns the next value as msgpack, with any frames inlined.
func (d *decoder) next() ([]byte, error) {
	rest, err := msgp.Skip(d.b)
	if err != nil {
		return nil, err
	}

	raw := d.b[:len(d.b)-len(rest)]
	d.b = rest
	if len(d.frames) > 0 && bytes.Contains(raw, []byte(placeholder)) {
		return wire.Opaque{Raw: raw, Frames: d.frames}.Msgpack()
	}
	return raw, nil
}
