package task

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"unsafe"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// DecodeValue decodes the output of [EncodeValue] or [EncodeLarge], or a plain msgpack
// value from a Python worker, as type t.
//
// If t is nil or an interface type, a value from EncodeLarge regains its original type,
// provided that this process knows the type. Otherwise the type follows the data: nil,
// bool, int, float64, string, []byte, []any, map[string]any or a numeric slice. Large
// byte and numeric slices alias o's frames.
//
// A two-dimensional NumPy array is decoded as a slice of rows, or flattened in row-major
// order if t is a numeric slice. Decode to an [Array] to keep the shape. Arrow data is
// decoded as a [Table].
func DecodeValue(o wire.Opaque, t reflect.Type) (any, error) { return decodeValue(o, t, false) }

// decodeValue implements DecodeValue. If plain is set, type notes are ignored.
func decodeValue(o wire.Opaque, t reflect.Type, plain bool) (any, error) {
	if t == nil {
		t = anyType
	}

	if o.Ref != nil {
		return asType(o.Ref, t)
	}
	if len(o.Raw) == 0 {
		return zero(t), nil
	}
	if v, ok := decodeScalar(o.Raw, t); ok {
		return v, nil
	}
	if i, ok := readPlaceholder(o.Raw); ok && t == anyType {
		return decodeFrames(o.Frames, i, t)
	}
	if isNumber(t.Kind()) && !hasCustomEncoding(t) {
		return decodeNumber(o, t)
	}

	v, err := decodeMsgpack(o, t, plain)
	if err != nil && t.Kind() == reflect.Slice && t != tableType {
		if converted, err := decodeConverted(o, t); err == nil {
			return converted, nil
		}
	}
	return v, err
}

// decodeNumber decodes a number of any type, including a zero-dimensional NumPy array.
func decodeNumber(o wire.Opaque, t reflect.Type) (any, error) {
	v, err := decodeConverted(o, t)
	if err != nil && len(o.Frames) > 0 {
		if single, err := decodeMsgpack(o, t, false); err == nil {
			return single, nil
		}
	}
	return v, err
}

func zero(t reflect.Type) any {
	if t.Kind() == reflect.Interface {
		return nil
	}
	return reflect.Zero(t).Interface()
}

// asType converts an unencoded value to type t.
func asType(v any, t reflect.Type) (any, error) {
	if v == nil {
		return zero(t), nil
	}
	if reflect.TypeOf(v) == t {
		return v, nil
	}

	out, err := convert(reflect.ValueOf(v), t)
	if err != nil {
		return nil, withSubject(err)
	}
	return out, nil
}

// decodeScalar is the fast path for the most common argument types.
func decodeScalar(b []byte, t reflect.Type) (any, bool) {
	if t.PkgPath() != "" {
		return nil, false
	}

	switch t.Kind() {
	case reflect.Int:
		v, rest, err := msgp.ReadIntBytes(b)
		return v, err == nil && len(rest) == 0
	case reflect.Float64:
		v, rest, err := msgp.ReadFloat64Bytes(b)
		return v, err == nil && len(rest) == 0
	case reflect.String:
		v, rest, err := msgp.ReadStringZC(b)
		if len(v) >= FrameSize { // safe to alias, since encoded values are immutable
			return unsafe.String(unsafe.SliceData(v), len(v)), err == nil && len(rest) == 0
		}
		return string(v), err == nil && len(rest) == 0
	case reflect.Bool:
		v, rest, err := msgp.ReadBoolBytes(b)
		return v, err == nil && len(rest) == 0
	}

	return nil, false
}

// decodeMsgpack decodes o with the codec for t.
func decodeMsgpack(o wire.Opaque, t reflect.Type, plain bool) (v any, err error) {
	defer func() { // custom decoders may panic
		if r := recover(); r != nil {
			v = nil
			err = fmt.Errorf("task: decoding %s: panic: %v", withArticle(t), r)
		}
	}()

	if err := checkDepth(o.Raw, nil); err != nil {
		return nil, err
	}

	d := decoder{b: o.Raw, frames: o.Frames, plain: plain}
	into := reflect.New(t).Elem()
	if err := codecOf(t).read(&d, into); err != nil {
		return nil, fmt.Errorf("task: decoding %d bytes as %s: %w", o.Nbytes(), t, err)
	}
	if len(d.b) > 0 {
		return nil, fmt.Errorf("task: decoding %d bytes as %s: %d trailing bytes", o.Nbytes(), t, len(d.b))
	}
	return into.Interface(), nil
}

// maxDepth limits the nesting of values, because decoding is recursive.
const maxDepth = 512

// scalarSizes has the size of each msgpack scalar whose first byte determines it, and 0 for other values.
var scalarSizes = func() (sizes [256]uint8) {
	for first := range sizes {
		// Any length that follows the first byte exceeds this input, so that Skip fails.
		b := bytes.Repeat([]byte{0xff}, 64)
		b[0] = byte(first)
		if rest, err := msgp.Skip(b); err == nil && isScalar(b[0]) {
			sizes[first] = uint8(len(b) - len(rest))
		}
	}
	return sizes
}()

// checkDepth rejects values that are truncated or nested deeper than maxDepth. If inFrame
// is not nil, it is called for each part of the value that is stored in a frame, with the
// bytes starting at the placeholder.
func checkDepth(b []byte, inFrame func(b []byte, frame int)) error {
	open := make([]uint64, 1, 16) // values remaining in each open container
	open[0] = 1

	for len(open) > 0 {
		left := open[len(open)-1]
		for ; left > 0 && len(b) > 0; left-- {
			size := int(scalarSizes[b[0]])
			if size == 0 || size > len(b) {
				break
			}
			b = b[size:]
		}

		if left == 0 {
			open = open[:len(open)-1]
			continue
		}
		open[len(open)-1] = left - 1

		var n uint32
		var err error
		switch msgp.NextType(b) {
		case msgp.ArrayType:
			n, b, err = msgp.ReadArrayHeaderBytes(b)
			open = append(open, uint64(n))
		case msgp.MapType:
			if frame, ok := readPlaceholder(b); ok && inFrame != nil {
				inFrame(b, frame)
				b, err = msgp.Skip(b)
				break
			}
			n, b, err = msgp.ReadMapHeaderBytes(b)
			open = append(open, 2*uint64(n))
		default:
			b, err = msgp.Skip(b)
		}
		if err != nil {
			return fmt.Errorf("invalid value: %w", err)
		}
		if len(open) > maxDepth {
			return fmt.Errorf("value is nested deeper than %d levels", maxDepth)
		}
	}

	return nil
}

// readFrame reads a value whose header is frame i.
func (c *codec) readFrame(d *decoder, i int, v reflect.Value) error {
	rest, err := msgp.Skip(d.b)
	if err != nil {
		return err
	}
	d.b = rest

	if c.typ.Kind() == reflect.Interface && c.typ != errType {
		x, err := d.anyInFrame(i)
		if err != nil || x == nil {
			return err
		}

		x, err = asType(x, c.typ)
		if err != nil {
			return err
		}
		v.Set(reflect.ValueOf(x))
		return nil
	}

	if o, isPython, err := fromPython(d.frames, i); isPython {
		if err != nil {
			return err
		}
		return c.read(&decoder{b: o.Raw, frames: o.Frames, plain: d.plain}, v)
	}

	h, data, err := fieldInFrame(d.frames, i)
	if err != nil {
		return err
	}
	return c.setFrame(h, data, v)
}

// setFrame sets v to the contents of a frame, aliasing its memory if possible.
func (c *codec) setFrame(h header, data []byte, v reflect.Value) error {
	isContent := h.typ == "binary" || h.typ == "bytes" || h.typ == "string"
	isBytes := c.typ.Kind() == reflect.Slice && c.typ.Elem().Kind() == reflect.Uint8
	switch {
	case c.typ.Kind() == reflect.Pointer:
		v.Set(reflect.New(c.typ.Elem()))
		elem := codecOf(c.typ.Elem())
		elem.once.Do(elem.build)
		return elem.setFrame(h, data, v.Elem())
	case c.typ == tableType || h.typ == tableFrame:
		return setTable(h, data, v)
	case isArray(c.typ):
		return setArray(h, data, v)
	case isContent && c.methods != nil && c.methods.takesContent():
		return c.methods.decodeFrom(data, v)
	case isContent && c.typ.Kind() == reflect.String:
		v.SetString(asText(h, data))
		return nil
	case isContent && isBytes && h.typ == "string":
		v.SetBytes(bytes.Clone(data)) // a string from this process may be in read-only memory
		return nil
	case isContent && isBytes:
		v.SetBytes(slices.Clip(data))
		return nil
	case isContent || c.typ.Kind() != reflect.Slice:
		return c.setCopy(h, data, v)
	}

	list, err := decodeArray(h, data, c.typ)
	if err != nil {
		return err
	}

	v.Set(reflect.ValueOf(list))
	return nil
}

// setCopy implements setFrame for types that can only be decoded from msgpack.
func (c *codec) setCopy(h header, data []byte, v reflect.Value) error {
	var content any = data
	switch h.typ {
	case "string":
		content = string(data)
	case "bytes", "binary":
	default:
		var err error
		if content, err = decodeArray(h, data, anyType); err != nil {
			return err
		}

		numbers := reflect.ValueOf(content)
		zeroDimensional := h.shape != nil && len(h.shape) == 0
		if zeroDimensional && numbers.Len() == 1 {
			content = numbers.Index(0).Interface()
		}
	}

	e := encoder{}
	if err := e.valueAs(content, reflect.TypeOf(content)); err != nil {
		return err
	}
	if err := c.decode(&decoder{b: e.b}, v); err != nil {
		return fmt.Errorf("value has type %T, expected %s", content, c.typ)
	}

	return nil
}

// decodeFrames decodes the value whose header is frames[i] when its type is not known in
// advance.
func decodeFrames(frames [][]byte, i int, t reflect.Type) (any, error) {
	if o, isPython, err := fromPython(frames, i); isPython {
		if err != nil {
			return nil, err
		}
		return decodeValue(o, t, false)
	}

	h, data, err := fieldInFrame(frames, i)
	if err != nil {
		return nil, err
	}

	switch h.typ {
	case "binary":
		return data, nil
	case "string":
		return asText(h, data), nil
	}
	return decodeArray(h, data, t)
}

// fieldInFrame returns the header and data of the field whose header is frames[i].
func fieldInFrame(frames [][]byte, i int) (h header, data []byte, err error) {
	if i >= len(frames) {
		return h, nil, fmt.Errorf("value refers to frame %d of %d", i, len(frames))
	}
	if h, err = readHeader(frames[i]); err != nil {
		return h, nil, err
	}
	if h.serializer != serializer {
		return h, nil, fmt.Errorf("value is a Python object (serializer %q) that Go cannot read; return plain numbers, "+
			"strings, bytes, lists or dicts from the Python task", h.serializer)
	}
	if h.frames != 1 || i+1 >= len(frames) {
		return h, nil, fmt.Errorf("value in frame %d declares %d sub-frames and %d are present, expected 1",
			i, h.frames, len(frames)-i-1)
	}
	return h, frames[i+1], nil
}

// asText returns a frame's data as a string. String frames are immutable, so they are not
// copied.
func asText(h header, data []byte) string {
	if h.typ != "string" { // may alias a byte slice that the program could still modify
		return string(data)
	}
	return unsafe.String(unsafe.SliceData(data), len(data))
}

func frameType(typ string) reflect.Type {
	if typ == "bytes" {
		return reflect.TypeFor[[]byte]()
	}

	sliceTypes := []reflect.Type{
		reflect.TypeFor[[]int](), reflect.TypeFor[[]uint](),
		reflect.TypeFor[[]int8](), reflect.TypeFor[[]uint8](),
		reflect.TypeFor[[]int16](), reflect.TypeFor[[]uint16](),
		reflect.TypeFor[[]int32](), reflect.TypeFor[[]uint32](),
		reflect.TypeFor[[]int64](), reflect.TypeFor[[]uint64](),
		reflect.TypeFor[[]float32](), reflect.TypeFor[[]float64](),
	}
	for _, t := range sliceTypes {
		if typ == "[]"+t.Elem().Kind().String() {
			return t
		}
	}
	return nil
}
