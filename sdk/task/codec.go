package task

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/wire"
)

// codec encodes and decodes the values of one type. Type analysis is done once and cached.
type codec struct {
	typ    reflect.Type
	once   sync.Once // builds the functions lazily, to allow recursive types
	encode func(e *encoder, v reflect.Value) error
	decode func(d *decoder, v reflect.Value) error // v is settable; the input is not nil

	methods *methods // custom decoding methods; nil for most types
}

var codecs typeCache[*codec]

func codecOf(t reflect.Type) *codec {
	return codecs.get(t, func(t reflect.Type) *codec { return &codec{typ: t} })
}

// write encodes v.
func (c *codec) write(e *encoder, v reflect.Value) error {
	c.once.Do(c.build)
	return c.encode(e, v)
}

// read decodes the next value of d into v.
func (c *codec) read(d *decoder, v reflect.Value) error {
	c.once.Do(c.build)
	if len(d.b) == 0 {
		return msgp.ErrShortBytes
	}

	switch d.b[0] {
	case 0xc0: // nil
		d.b = d.b[1:]
		v.SetZero()
		return nil
	case 0x81: // a map with one entry, which may be a placeholder or a note
		if i, ok := readPlaceholder(d.b); ok && len(d.frames) > 0 {
			return c.readFrame(d, i, v)
		}
		if d.skipTypeNote(c.typ) {
			return c.read(d, v)
		}
	}

	return c.decode(d, v)
}

func (c *codec) build() {
	t := c.typ
	c.encode, c.decode = specialCodec(t)
	if c.encode != nil {
		return
	}

	c.buildByKind()

	if m := methodsOf(t); m != nil {
		c.encode = m.encode
		if reflect.PointerTo(t).Implements(m.decoder) {
			c.decode = m.decode
			c.methods = m
		}
	}
}

func (c *codec) buildByKind() {
	t := c.typ
	switch t.Kind() {
	case reflect.Bool:
		c.encode = encodeBool
		c.decode = decodeBool
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		c.encode = encodeInt
		c.decode = decodeInt
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		c.encode = encodeUint
		c.decode = decodeUint
	case reflect.Float32, reflect.Float64:
		c.encode = encodeFloat
		c.decode = decodeFloat
	case reflect.String:
		c.encode = encodeString
		c.decode = decodeString
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			c.encode = encodeBytes
			c.decode = decodeBytes
			return
		}

		l := list{typ: t, elem: codecOf(t.Elem())}
		c.encode = l.encode
		c.decode = l.decode
	case reflect.Map:
		m := mappings.get(t, newMapping)
		c.encode = m.encode
		c.decode = m.decode
	case reflect.Pointer:
		p := pointer{elem: codecOf(t.Elem())}
		c.encode = p.encode
		c.decode = p.decode
	case reflect.Interface:
		c.encode = encodeInterface
		c.decode = decodeInterface
	case reflect.Struct:
		l := layoutOf(t)
		c.encode = l.encode
		c.decode = l.decode
	default:
		c.encode = func(*encoder, reflect.Value) error {
			return fmt.Errorf("%s cannot be serialized", withArticle(t))
		}
		c.decode = func(*decoder, reflect.Value) error {
			return fmt.Errorf("%s cannot be deserialized", withArticle(t))
		}
	}
}

func encodeBool(e *encoder, v reflect.Value) error {
	e.b = msgp.AppendBool(e.b, v.Bool())
	return nil
}

func decodeBool(d *decoder, v reflect.Value) error {
	b, rest, err := msgp.ReadBoolBytes(d.b)
	if err != nil {
		return err
	}

	d.b = rest
	v.SetBool(b)
	return nil
}

func encodeInt(e *encoder, v reflect.Value) error {
	e.b = msgp.AppendInt64(e.b, v.Int())
	return nil
}

func decodeInt(d *decoder, v reflect.Value) error {
	n, rest, err := msgp.ReadInt64Bytes(d.b)
	if err != nil {
		return err
	}
	if v.OverflowInt(n) {
		return fmt.Errorf("%d is not a valid %s", n, v.Type())
	}

	d.b = rest
	v.SetInt(n)
	return nil
}

func encodeUint(e *encoder, v reflect.Value) error {
	e.b = msgp.AppendUint64(e.b, v.Uint())
	return nil
}

func decodeUint(d *decoder, v reflect.Value) error {
	n, rest, err := msgp.ReadUint64Bytes(d.b)
	if err != nil {
		return err
	}
	if v.OverflowUint(n) {
		return fmt.Errorf("%d is not a valid %s", n, v.Type())
	}

	d.b = rest
	v.SetUint(n)
	return nil
}

func encodeFloat(e *encoder, v reflect.Value) error {
	if v.Kind() == reflect.Float32 {
		e.b = msgp.AppendFloat32(e.b, float32(v.Float()))
	} else {
		e.b = msgp.AppendFloat64(e.b, v.Float())
	}
	return nil
}

// decodeFloat also accepts integers, which Python programs may send.
func decodeFloat(d *decoder, v reflect.Value) error {
	f, rest, err := readFloat(d.b)
	if err != nil {
		return err
	}
	if v.Kind() == reflect.Float32 && float64(float32(f)) != f && !math.IsNaN(f) {
		return fmt.Errorf("%v is not a valid %s", f, v.Type())
	}

	d.b = rest
	v.SetFloat(f)
	return nil
}

func readFloat(b []byte) (float64, []byte, error) {
	switch msgp.NextType(b) {
	case msgp.Float32Type:
		f, rest, err := msgp.ReadFloat32Bytes(b)
		return float64(f), rest, err
	case msgp.IntType, msgp.UintType:
		n, rest, err := msgp.ReadInt64Bytes(b)
		if f := float64(n); err == nil && int64(f) != n {
			err = fmt.Errorf("%d is not a valid float64", n)
		}
		return float64(n), rest, err
	}
	return msgp.ReadFloat64Bytes(b)
}

func encodeString(e *encoder, v reflect.Value) error { return e.text(v.String()) }

func decodeString(d *decoder, v reflect.Value) error {
	s, err := d.text()
	if err != nil {
		return err
	}

	v.SetString(s)
	return nil
}

// pointer is the codec for a pointer type.
type pointer struct {
	elem   *codec
	warned atomic.Bool // set by the first warning about a shared pointer
}

// pointerNote distinguishes a pointer to nil from a nil pointer. There is one note per
// level of indirection.
const pointerNote = "pointer"

func isPointerNote(b []byte) (value []byte, ok bool) {
	note, value, _ := wire.ReadNote(b)
	return value, string(note) == pointerNote
}

func (p *pointer) encode(e *encoder, v reflect.Value) error {
	if v.IsNil() {
		e.b = msgp.AppendNil(e.b)
		return nil
	}

	p.warnIfShared(e, v)
	start := len(e.b)
	if err := p.elem.write(e, v.Elem()); err != nil {
		return err
	}

	_, hasNote := isPointerNote(e.b[start:])
	if e.notes && (hasNote || e.b[start] == 0xc0) { // 0xc0 is nil
		inner := bytes.Clone(e.b[start:])
		e.b = wire.AppendNote(e.b[:start], pointerNote)
		e.b = append(e.b, inner...)
	}
	return nil
}

// warnIfShared warns about the first pointer of this type that occurs twice in a value. The format has no references.
func (p *pointer) warnIfShared(e *encoder, v reflect.Value) {
	if p.warned.Load() || p.elem.typ.Size() == 0 { // empty values may all have one address
		return
	}

	if e.pointees == nil {
		e.pointees = map[encodedPointee]struct{}{}
	}
	before := len(e.pointees)
	e.pointees[encodedPointee{v.UnsafePointer(), p}] = struct{}{}

	if len(e.pointees) > before || !p.warned.CompareAndSwap(false, true) {
		return
	}

	warn := warnings.Print
	if e.isCall {
		warn = warnings.Show
	}
	warn(fmt.Sprintf("gdask: warning: a value has several pointers to the same %s, and each gets its own copy "+
		"when the value is sent or spilled; if their identity or size matters, refer to it by an index or ID", p.elem.typ))
}

type encodedPointee struct {
	address unsafe.Pointer
	codec   *pointer
}

func (p *pointer) decode(d *decoder, v reflect.Value) error {
	if value, ok := isPointerNote(d.b); ok {
		d.b = value
	}

	elem := reflect.New(p.elem.typ)
	if err := p.elem.read(d, elem.Elem()); err != nil {
		return err
	}

	v.Set(elem)
	return nil
}
