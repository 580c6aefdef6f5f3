package values

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/bounded"
	"github.com/gdask/gdask/sdk/wire"
)

// IsPlainPython reports whether a value from the Python process consists only of None,
// bools, numbers, strings, bytes, lists, dicts and Arrow tables. These are the types that
// are unchanged after being decoded into an any and sent back to Python.
func IsPlainPython(o wire.Opaque) bool {
	if len(o.Frames) == 0 {
		return true
	}
	header, err := readHeader(o.Frames[0])
	return err == nil && isPlainPart(header, o.Frames[1:])
}

// readHeader decodes a value's header frame. Unlike frame 0 of a message, it arrives unchecked.
func readHeader(frame []byte) (any, error) {
	if err := bounded.CheckMsgpack(frame); err != nil {
		return nil, err
	}

	header, _, err := msgp.ReadIntfBytes(frame)
	return header, err
}

// isPlainPart implements IsPlainPython for a value or an element of a collection.
func isPlainPart(header any, frames [][]byte) bool {
	h, _ := header.(map[string]any)
	if _, compositeKey := h["key"].([]any); compositeKey {
		return false
	}

	switch {
	case h["is-collection"] == true:
		return (h["type-serialized"] == "list" || h["type-serialized"] == "dict") && arePlainElements(h, frames)
	case h["serializer"] == "pickle":
		return len(frames) == 1 && isPlainPickle(frames[0])
	}

	return h["serializer"] == "gdask" ||
		(h["serializer"] == "dask" && (h["type"] == "bytes" || h["type"] == "pyarrow.lib.Table"))
}

func arePlainElements(h map[string]any, frames [][]byte) bool {
	elements, _ := h["sub-headers"].([]any)
	lengths, _ := h["frame-lengths"].([]any)
	if len(lengths) != len(elements) {
		return false
	}

	for i, element := range elements {
		n, ok := lengths[i].(int64)
		if !ok || n < 0 || n > int64(len(frames)) || !isPlainPart(element, frames[:n]) {
			return false
		}
		frames = frames[n:]
	}
	return true
}

// isPlainPickle reports whether a pickle has only the opcodes of plain values.
func isPlainPickle(b []byte) bool {
	for len(b) > 0 {
		op := b[0]
		skip := uint64(0)
		lengthSize := 0
		b = b[1:]

		switch op {
		case '.': // STOP
			return true
		case 'N', 0x88, 0x89: // NONE, NEWTRUE, NEWFALSE
		case ']', 'a', 'e': // EMPTY_LIST, APPEND, APPENDS
		case '}', 's', 'u': // EMPTY_DICT, SETITEM, SETITEMS
		case '(', 0x94: // MARK, MEMOIZE
		case 'K', 'h', 0x80: // BININT1, BINGET, PROTO
			skip = 1
		case 'M': // BININT2
			skip = 2
		case 'J', 'j': // BININT, LONG_BINGET
			skip = 4
		case 'G', 0x95: // BINFLOAT, FRAME
			skip = 8
		case 'C', 0x8a, 0x8c: // SHORT_BINBYTES, LONG1, SHORT_BINUNICODE
			lengthSize = 1
		case 'B', 'X': // BINBYTES, BINUNICODE
			lengthSize = 4
		case 0x8d, 0x8e: // BINUNICODE8, BINBYTES8
			lengthSize = 8
		default:
			return false
		}

		if lengthSize > 0 {
			var length [8]byte
			n := copy(length[:lengthSize], b)
			b = b[n:]
			skip = binary.LittleEndian.Uint64(length[:])
		}
		b = b[min(skip, uint64(len(b))):]
	}

	return false
}

// isSmallScalarPickle reports whether b is the pickle of None, a bool, a number or a short string.
func isSmallScalarPickle(b []byte) bool {
	const maxSize = 1 << 10
	const frameHeader = 9 // FRAME and its length

	if len(b) < 3 || len(b) > maxSize || b[0] != 0x80 || !isPlainPickle(b) {
		return false
	}

	first := b[2]
	if first == 0x95 && len(b) > 2+frameHeader {
		first = b[2+frameHeader]
	}
	return first != ']' && first != '}' // EMPTY_LIST, EMPTY_DICT
}

// Pickle converts an encoded Go value to a pickle, and returns the name of its Python
// type. Dask's client would otherwise read every msgpack array as a tuple. Pickle fails
// for values with a serializer of their own, such as arrays and tables, and for times.
func Pickle(o wire.Opaque) (pickled []byte, class string, err error) {
	raw, err := o.WithoutNotes().Msgpack()
	if err != nil {
		return nil, "", err
	}
	class = pythonClasses[msgp.NextType(raw)]
	pickled, _, err = appendPickle([]byte{0x80, 4}, raw, maxPickleDepth)
	return append(pickled, '.'), class, err
}

var pythonClasses = map[msgp.Type]string{
	msgp.BoolType:    "bool",
	msgp.IntType:     "int",
	msgp.UintType:    "int",
	msgp.Float32Type: "float",
	msgp.Float64Type: "float",
	msgp.StrType:     "str",
	msgp.BinType:     "bytes",
	msgp.ArrayType:   "list",
	msgp.MapType:     "dict",
}

const maxPickleDepth = 512

// appendPickle appends the opcodes for the first msgpack value in raw.
func appendPickle(b, raw []byte, depth int) (out, rest []byte, err error) {
	switch t := msgp.NextType(raw); t {
	case msgp.NilType:
		return append(b, 'N'), raw[1:], nil
	case msgp.BoolType:
		v, rest, err := msgp.ReadBoolBytes(raw)
		if v {
			return append(b, 0x88), rest, err // NEWTRUE
		}
		return append(b, 0x89), rest, err // NEWFALSE
	case msgp.IntType:
		v, rest, err := msgp.ReadInt64Bytes(raw)
		b = append(b, 0x8a, 8) // LONG1
		return binary.LittleEndian.AppendUint64(b, uint64(v)), rest, err
	case msgp.UintType:
		v, rest, err := msgp.ReadUint64Bytes(raw)
		if v <= math.MaxInt64 {
			b = append(b, 0x8a, 8) // LONG1
			return binary.LittleEndian.AppendUint64(b, v), rest, err
		}

		// LONG1 is signed, so a ninth byte keeps the value positive.
		b = append(b, 0x8a, 9)
		b = binary.LittleEndian.AppendUint64(b, v)
		return append(b, 0), rest, err
	case msgp.Float32Type, msgp.Float64Type:
		v, rest, err := msgp.ReadFloat64Bytes(raw)
		b = append(b, 'G') // BINFLOAT
		return binary.BigEndian.AppendUint64(b, math.Float64bits(v)), rest, err
	case msgp.StrType:
		v, rest, err := msgp.ReadStringZC(raw)
		b = append(b, 'X') // BINUNICODE
		b = binary.LittleEndian.AppendUint32(b, uint32(len(v)))
		return append(b, v...), rest, err
	case msgp.BinType:
		v, rest, err := msgp.ReadBytesZC(raw)
		b = append(b, 'B') // BINBYTES
		b = binary.LittleEndian.AppendUint32(b, uint32(len(v)))
		return append(b, v...), rest, err
	case msgp.ArrayType, msgp.MapType:
		return appendCollection(b, raw, depth)
	default:
		return b, raw, fmt.Errorf("cannot pickle msgpack type %s", t)
	}
}

func appendCollection(b, raw []byte, depth int) (out, rest []byte, err error) {
	if depth == 0 {
		return b, raw, errors.New("value is nested too deeply")
	}

	read := msgp.ReadArrayHeaderBytes
	empty := byte(']') // EMPTY_LIST
	fill := byte('e')  // APPENDS
	perItem := 1
	if msgp.NextType(raw) == msgp.MapType {
		read = msgp.ReadMapHeaderBytes
		empty = '}' // EMPTY_DICT
		fill = 'u'  // SETITEMS
		perItem = 2
	}

	n, raw, err := read(raw)
	b = append(b, empty, '(')

	for i := 0; i < perItem*int(n) && err == nil; i++ {
		isKey := perItem == 2 && i%2 == 0
		if t := msgp.NextType(raw); isKey && (t == msgp.ArrayType || t == msgp.MapType) {
			return b, raw, errors.New("a list or dict cannot be a dict key")
		}
		b, raw, err = appendPickle(b, raw, depth-1)
	}

	return append(b, fill), raw, err
}

// NewPickled returns the stored form of a pickle, as Dask's serializer would write it.
func NewPickled(pickled []byte) *Encoded {
	header := msgp.AppendMapHeader(nil, 4)
	header = msgp.AppendString(header, "serializer")
	header = msgp.AppendString(header, "pickle")
	header = msgp.AppendString(header, "num-sub-frames")
	header = msgp.AppendInt(header, 1)
	header = msgp.AppendString(header, "writeable")
	header = msgp.AppendArrayHeader(header, 0)
	header = msgp.AppendString(header, "compression")
	header = msgp.AppendArrayHeader(header, 1)
	header = msgp.AppendNil(header)

	placeholder := msgp.AppendMapHeader(nil, 1)
	placeholder = msgp.AppendString(placeholder, "__Serialized__")
	placeholder = msgp.AppendInt(placeholder, 0)

	return NewEncoded(wire.Opaque{Raw: placeholder, Frames: [][]byte{header, pickled}})
}
