package task

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"unsafe"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// serializer is the serializer name in the headers of frames created by Go workers.
const serializer = "gdask"

// placeholder is the key of the single-entry map that refers to a header frame.
const placeholder = "__Serialized__"

// bytes writes data inline, or as a frame if it is large.
func (e *encoder) bytes(typ string, data []byte) error {
	switch {
	case len(data) >= FrameSize && e.usesFrames():
		e.frame(typ, data)
		return nil
	case data == nil:
		e.b = msgp.AppendNil(e.b)
		return nil
	}

	e.b = msgp.AppendBytes(e.b, data)
	return checkLength(len(data))
}

// frame writes a placeholder and appends a header and data to the frames.
func (e *encoder) frame(typ string, data []byte) {
	e.placeholder(len(e.frames))

	h := msgp.AppendMapHeader(nil, 7)
	h = msgp.AppendString(h, "serializer")
	h = msgp.AppendString(h, serializer)
	h = msgp.AppendString(h, "type")
	h = msgp.AppendString(h, typ)
	h = msgp.AppendString(h, "num-sub-frames")
	h = msgp.AppendInt(h, 1)

	h = msgp.AppendString(h, "writeable")
	h = msgp.AppendArrayHeader(h, 0)

	h = msgp.AppendString(h, "split-num-sub-frames")
	h = msgp.AppendArrayHeader(h, 1)
	h = msgp.AppendInt(h, 1)

	h = msgp.AppendString(h, "split-offsets")
	h = msgp.AppendArrayHeader(h, 1)
	h = msgp.AppendInt(h, 0)

	h = msgp.AppendString(h, "compression")
	h = msgp.AppendArrayHeader(h, 1)
	h = msgp.AppendNil(h)

	e.frames = append(e.frames, h, data)
}

func (e *encoder) placeholder(i int) { e.b = appendPlaceholder(e.b, i) }

func appendPlaceholder(b []byte, i int) []byte {
	b = msgp.AppendMapHeader(b, 1)
	b = msgp.AppendString(b, placeholder)
	return msgp.AppendInt(b, i)
}

// splice writes an already encoded literal.
func (e *encoder) splice(o wire.Opaque) error {
	if len(o.Frames) == 0 {
		e.b = append(e.b, o.Raw...)
		return nil
	}

	// Copy the value, renumbering its placeholders to refer to e.frames.
	rest := o.Raw
	err := checkDepth(o.Raw, func(b []byte, frame int) {
		if frame+1 >= len(o.Frames) {
			return // the decoder will report the error
		}
		e.b = append(e.b, rest[:len(rest)-len(b)]...)
		e.placeholder(len(e.frames))
		e.frames = append(e.frames, o.Frames[frame], o.Frames[frame+1])
		rest, _ = msgp.Skip(b) // already validated
	})

	e.b = append(e.b, rest...)
	return err
}

// readPlaceholder reads {"__Serialized__": i}.
func readPlaceholder(b []byte) (int, bool) {
	const start = "\x81\xae" + placeholder
	if len(b) <= len(start) || string(b[:len(start)]) != start {
		return 0, false
	}
	i, _, err := msgp.ReadIntBytes(b[len(start):])
	return i, err == nil && i >= 0
}

// header is a parsed header frame, which describes its sub-frames.
type header struct {
	serializer string
	typ        string
	frames     int
	shape      []int // NumPy array shape; empty for a scalar, nil for other types
}

func readHeader(b []byte) (h header, err error) {
	n, b, err := msgp.ReadMapHeaderBytes(b)
	for ; n > 0 && err == nil; n-- {
		var key []byte
		if key, b, err = msgp.ReadMapKeyZC(b); err != nil {
			break
		}

		switch string(key) {
		case "serializer":
			h.serializer, b, err = msgp.ReadStringBytes(b)
		case "type":
			if msgp.NextType(b) == msgp.StrType {
				h.typ, b, err = msgp.ReadStringBytes(b)
				continue
			}
			b, err = msgp.Skip(b)
		case "num-sub-frames":
			h.frames, b, err = msgp.ReadIntBytes(b)
		case "shape":
			h.shape, b, err = readShape(b)
		default:
			b, err = msgp.Skip(b)
		}
	}

	if err != nil {
		return h, fmt.Errorf("task: header frame: %w", err)
	}

	return h, nil
}

// sliceFrameType returns the frame type for a numeric slice type, or "" for any other type.
func sliceFrameType(t reflect.Type) string {
	if t.Kind() != reflect.Slice || !isNumber(t.Elem().Kind()) || !littleEndian() {
		return ""
	}
	return "[]" + t.Elem().Kind().String()
}

func littleEndian() bool {
	return binary.NativeEndian.Uint16([]byte{1, 0}) == 1
}

// sliceBytes returns the raw memory of a numeric slice.
func sliceBytes(v reflect.Value) []byte {
	n := v.Len() * int(v.Type().Elem().Size())
	return unsafe.Slice((*byte)(v.UnsafePointer()), n)
}

// sliceFrom returns a slice of type t backed by data, or by a copy if data is misaligned.
func sliceFrom(data []byte, t reflect.Type) (reflect.Value, error) {
	size := int(t.Elem().Size())
	if len(data)%size != 0 {
		return reflect.Value{}, fmt.Errorf("task: frame size %d is not a multiple of the size of %s", len(data), t.Elem())
	}

	n := len(data) / size
	if n == 0 {
		return reflect.MakeSlice(t, 0, 0), nil
	}

	p := unsafe.Pointer(unsafe.SliceData(data))
	if uintptr(p)%uintptr(t.Elem().Align()) == 0 {
		return reflect.SliceAt(t.Elem(), p, n).Convert(t), nil
	}

	out := reflect.MakeSlice(t, n, n)
	copy(sliceBytes(out), data)
	return out, nil
}
