package task

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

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
	start := len(e.b)
	for i := range v.Len() {
		e.reserve(start, i, v.Len())
		if err := l.elem.write(e, v.Index(i)); err != nil {
			return inPart(fmt.Sprintf("element %d", i), err)
		}
	}
	return nil
}

// capacity returns how many of n elements to preallocate. It keeps their memory proportional to the input,
// in which a large element may take one byte. Nested containers cannot claim the same bytes; see checkDepth.
func (d *decoder) capacity(n int, size uintptr) int {
	const maxExpansion = 16
	return min(n, 1+maxExpansion*len(d.b)/max(1, int(size)))
}

func (l *list) decode(d *decoder, v reflect.Value) error {
	n, err := d.length(msgp.ReadArrayHeaderBytes, 1)
	if err != nil {
		return err
	}

	if v.Kind() == reflect.Array {
		if n > v.Len() {
			return fmt.Errorf("%d elements do not fit in %s", n, l.typ)
		}
	} else if n == 0 {
		v.Set(reflect.MakeSlice(l.typ, 0, 0))
	} else {
		v.SetZero()
		v.Grow(d.capacity(n, l.elem.typ.Size())) // unlike MakeSlice, it does not allocate a header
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

	if v.Kind() == reflect.Slice {
		v.SetCap(n) // tasks that share an input may each append to it
	}
	return nil
}

// mapping is the codec for a map type.
type mapping struct {
	typ       reflect.Type
	key, elem *codec

	indirectKeys bool // keys contain pointers or interfaces
	usesMethods  bool // custom encoding methods get pointers into an entry, which they may keep

	warned atomic.Bool // set by the first warning about a key
}

var mappings typeCache[*mapping]

func newMapping(t reflect.Type) *mapping {
	isIndirect := func(t reflect.Type) bool { return t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface }
	usesMethods := func(t reflect.Type) bool { return t != timeType && hasCustomEncoding(t) }
	return &mapping{
		typ:          t,
		key:          codecOf(t.Key()),
		elem:         codecOf(t.Elem()),
		indirectKeys: hasPart(t.Key(), isIndirect),
		usesMethods:  hasPart(t.Key(), usesMethods) || hasPart(t.Elem(), usesMethods),
	}
}

// emptyEntry returns variables for a key and its value. It reuses the previous ones if that is safe.
func (m *mapping) emptyEntry(k, elem reflect.Value) (reflect.Value, reflect.Value) {
	if !k.IsValid() || m.usesMethods {
		return reflect.New(m.key.typ).Elem(), reflect.New(m.elem.typ).Elem()
	}

	k.SetZero()
	elem.SetZero()
	return k, elem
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

	start := len(e.b)
	var k, elem reflect.Value
	for i, it := 0, v.MapRange(); it.Next(); i++ {
		k, elem = m.emptyEntry(k, elem)
		k.SetIterKey(it)
		elem.SetIterValue(it)

		e.reserve(start, i, v.Len())
		if err := m.encodeEntry(e, k, elem); err != nil {
			return err
		}
	}
	return nil
}

// encodeSorted writes the entries sorted by key, so that equal maps have equal encodings.
func (m *mapping) encodeSorted(e *encoder, v reflect.Value) error {
	type entry struct {
		key   string
		index int // in elems
	}

	entries := make([]entry, 0, v.Len())
	elems := reflect.MakeSlice(reflect.SliceOf(m.elem.typ), v.Len(), v.Len())
	k := reflect.New(m.key.typ).Elem()
	for i, it := 0, v.MapRange(); it.Next(); i++ {
		k.SetIterKey(it)
		elems.Index(i).SetIterValue(it)
		entries = append(entries, entry{k.String(), i})
	}

	if len(entries) == 1 && wire.IsReserved(k.String()) {
		reason := fmt.Sprintf("its only key, %q, is reserved by the message format; add another key", k)
		return &LostDataError{Type: m.typ.String(), Why: reason}
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.key, b.key) })

	start := len(e.b)
	for i, entry := range entries {
		k.SetString(entry.key)
		e.reserve(start, i, len(entries))
		if err := m.encodeEntry(e, k, elems.Index(entry.index)); err != nil {
			return err
		}
	}
	return nil
}

func (m *mapping) encodeEntry(e *encoder, k, v reflect.Value) error {
	m.warnIfUnstable(k)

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

	out := reflect.MakeMapWithSize(m.typ, d.capacity(n, m.key.typ.Size()+m.elem.typ.Size()))
	var k, elem reflect.Value
	for range n {
		k, elem = m.emptyEntry(k, elem)
		if err := m.key.read(d, k); err != nil {
			return inPart("map key", err)
		}
		if m.indirectKeys && !k.Comparable() {
			return fmt.Errorf("%s is not a valid map key", withArticle(k.Elem().Type()))
		}

		if err := m.elem.read(d, elem); err != nil {
			return inPart(fmt.Sprintf("value of key %v", k), err)
		}
		if err := m.add(out, k, elem); err != nil {
			return err
		}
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

	compact bool // a time without a zone has the previous time's zone; set by Rows

	textBlock []byte // holds the latest short strings, which are never modified; see text

	// inZone keeps the latest time's zone and its description.
	zone     *time.Location
	zoneText []byte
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
	if len(d.b) > 0 && d.b[0]>>5 == 0b101 { // a short string, such as a field name
		if end := 1 + int(d.b[0]&0x1f); end <= len(d.b) {
			b := d.b[1:end]
			d.b = d.b[end:]
			return b, nil
		}
	}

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

// text returns a copy of the next str or bin. Short ones share a block, since allocating each would take longer
// than decoding it. The block is small, because any of its strings keeps it in memory.
func (d *decoder) text() (string, error) {
	const maxShared, blockSize = 32, 128

	b, err := d.content()
	if len(b) <= 1 || len(b) > maxShared {
		return string(b), err
	}

	if cap(d.textBlock)-len(d.textBlock) < len(b) {
		d.textBlock = make([]byte, 0, min(blockSize, len(b)+len(d.b)))
	}
	start := len(d.textBlock)
	d.textBlock = append(d.textBlock, b...)
	return unsafe.String(&d.textBlock[start], len(b)), err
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
