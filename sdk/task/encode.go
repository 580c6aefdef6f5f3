package task

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"
	"unsafe"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// FrameSize is the size in bytes at which a []byte, a numeric slice or the output of an
// encoding.BinaryMarshaler is sent in a separate frame, without being copied.
const FrameSize = 64 << 10

// EncodeValue encodes a value whose readers do not need Go type information, such as
// metadata or an event. Numbers, strings, bytes, and slices and maps of these become
// plain msgpack, which Python can read. Structs become maps keyed by field name, which
// the tag msgpack:"..." overrides. Large byte and numeric slices are not copied and must
// not be modified while the Opaque is in use. A value that would lose data is rejected;
// see [CheckValue].
func EncodeValue(v any) (wire.Opaque, error) {
	return encodeValue(v, encoder{notes: true, wholeFrame: true})
}

// EncodeLarge is like EncodeValue, for arguments and results. It records types so that
// values keep them when decoded into an interface. It also uses frames for large strings,
// and for large strings, byte slices and numeric slices nested in structs, lists, maps
// and interfaces. These are not copied and must not be modified while the Opaque is in
// use.
func EncodeLarge(v any) (wire.Opaque, error) {
	return encodeValue(v, encoder{largeFields: true, notes: true, types: true})
}

func encodeValue(v any, e encoder) (wire.Opaque, error) {
	if o, ok := v.(wire.Opaque); ok {
		return o, nil
	}
	if err := checkValue(v, nil, e.types); err != nil {
		return wire.Opaque{}, fmt.Errorf("task: %w", err)
	}
	if err := e.value(v); err != nil {
		return wire.Opaque{}, err
	}
	return wire.Opaque{Raw: e.b, Frames: e.frames}, nil
}

// Encode encodes the call for another process as the msgpack array [name, signature,
// arguments...]. Large literals are stored in frames.
func (c *Call) Encode() (wire.Opaque, error) {
	e := encoder{
		largeFields: true,
		notes:       true,
		types:       c.Sig != AnySignature,
		isCall:      true,
		b:           make([]byte, 0, 32+len(c.Name)+16*len(c.Args)),
	}
	e.b = msgp.AppendArrayHeader(e.b, uint32(2+len(c.Args)))
	e.b = msgp.AppendString(e.b, c.Name)
	e.b = msgp.AppendUint64(e.b, c.Sig)

	for i := range c.Args {
		var t reflect.Type
		if c.fn != nil && !c.fn.byName {
			t = c.fn.param(i).typ
		}
		if err := e.arg(&c.Args[i], t); err != nil {
			return wire.Opaque{}, fmt.Errorf("task: argument %d of %q: %w", i+1, c.Name, nestedError{err})
		}
	}

	return wire.Opaque{Raw: e.b, Frames: e.frames}, nil
}

// encoder writes msgpack and collects its out-of-band frames.
type encoder struct {
	b           []byte
	frames      [][]byte
	largeFields bool // see EncodeLarge
	notes       bool // write notes for what msgpack cannot express; see package wire
	types       bool // also write notes for the types of interface values
	wholeFrame  bool // allow a top-level value in a frame even without largeFields
	compact     bool // omit the zone of a time if it equals the previous time's; set by Rows
	isCall      bool // the values are arguments, so this process is the one to show warnings about them

	// encodeTime keeps the latest time's zone and its encoded note, since the next time usually has the same.
	zone     *time.Location
	zoneNote []byte

	pointees map[encodedPointee]struct{} // what has been written through pointers, for warnIfShared
}

// reserve grows a nearly full buffer for the rest of a container that begins at start, after done of its n
// elements. Growth by append alone would copy a large value five times.
func (e *encoder) reserve(start, done, n int) {
	const interval, maxGrowth = 64, 8
	if done == 0 || done%interval != 0 {
		return
	}

	written := len(e.b) - start
	each := written/done + 1
	if cap(e.b)-len(e.b) >= each*min(2*interval, n-done) {
		return
	}

	// The first elements may be unusually large, so approach the estimate in steps.
	size := each * (n + n/16)
	for size > 2*maxGrowth*written {
		size /= maxGrowth
	}
	e.b = slices.Grow(e.b, size-written)
}

// arg encodes an argument for a parameter of type t, which is nil if unknown.
func (e *encoder) arg(a *Arg, t reflect.Type) error {
	switch {
	case a.Key != "":
		e.b = msgp.AppendArrayHeader(e.b, 2)
		e.b = msgp.AppendInt(e.b, tagKey)
		e.b = append(e.b, a.Key...) // keys are already msgpack
		return nil
	case a.Nest != nil:
		return e.nest(a.Nest, t)
	}
	return e.literal(a.Value, t)
}

// literal encodes a literal argument. Scalars are written as is, but arrays and maps are
// wrapped so that they are not mistaken for a tagged argument.
func (e *encoder) literal(v any, t reflect.Type) error {
	start := len(e.b)
	if err := e.valueAs(v, t); err != nil {
		return err
	}
	if isScalar(e.b[start]) {
		return nil
	}

	// Insert the start of the array [tagLiteral, value] before the value.
	e.b = append(e.b, 0, 0)
	copy(e.b[start+2:], e.b[start:])
	e.b[start] = 0x92
	e.b[start+1] = tagLiteral
	return nil
}

func (e *encoder) nest(n *Nest, t reflect.Type) error {
	size := 1 + len(n.Items) + len(n.Names)
	if n.Kind == NestStruct {
		size++
	}

	e.b = msgp.AppendArrayHeader(e.b, uint32(size))
	e.b = msgp.AppendInt(e.b, int(n.Kind))
	if len(n.Items) > 0 {
		e.b = slices.Grow(e.b, len(n.Items)*(2+len(n.Items[0].Key))) // enough for a list of futures
	}

	if n.Kind == NestStruct {
		if err := e.literal(n.Base, t); err != nil {
			return err
		}
	}

	for i := range n.Items {
		if n.Kind == NestStruct {
			e.b = msgp.AppendString(e.b, n.Names[i])
		}
		if err := e.arg(&n.Items[i], n.partType(t, i)); err != nil {
			return err
		}
	}

	return nil
}

// value encodes a value of any type.
func (e *encoder) value(v any) error { return e.valueAs(v, nil) }

// valueAs encodes a value that the receiver will decode as type t. A nil t means that the
// target type is unknown.
func (e *encoder) valueAs(v any, t reflect.Type) error {
	switch v := v.(type) {
	case nil:
		e.b = msgp.AppendNil(e.b)
	case bool:
		e.b = msgp.AppendBool(e.b, v)
	case int:
		e.b = msgp.AppendInt(e.b, v)
	case float64:
		e.b = msgp.AppendFloat64(e.b, v)
	case string:
		return e.text(v)
	case literal:
		return e.splice(v.o)
	case *wire.Opaque, wire.Opaque:
		return fmt.Errorf("task: cannot nest an encoded value in another value; decode it first")
	default:
		rv := reflect.ValueOf(v)
		failure, _ := v.(error)

		var err error
		switch {
		case t == errType && failure != nil:
			err = e.error(failure)
		case t == nil || t.Kind() == reflect.Interface:
			err = e.withType(rv)
		default:
			err = codecOf(rv.Type()).write(e, rv)
		}
		if err != nil {
			return fmt.Errorf("task: encoding %s: %w", withArticle(rv.Type()), err)
		}
	}

	return nil
}

// usesFrames reports whether the next value may be stored in a frame if it is large.
func (e *encoder) usesFrames() bool { return e.largeFields || (e.wholeFrame && len(e.b) == 0) }

func (e *encoder) text(s string) error {
	if e.largeFields && len(s) >= FrameSize {
		e.frame("string", unsafe.Slice(unsafe.StringData(s), len(s)))
		return nil
	}
	e.b = msgp.AppendString(e.b, s)
	return checkLength(len(s))
}

// checkLength rejects lengths that msgpack cannot represent.
func checkLength(n int) error {
	if n > math.MaxUint32 {
		return fmt.Errorf("nested string or slice of %s exceeds the limit of 4 GiB; split it into smaller pieces",
			units.FormatBytes(int64(n)))
	}
	return nil
}

// isScalar reports whether the msgpack value that starts with b is neither an array nor
// a map.
func isScalar(b byte) bool {
	return b < 0x80 || (b > 0x9f && b < 0xdc) || b >= 0xe0
}
