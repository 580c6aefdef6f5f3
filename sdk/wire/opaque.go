package wire

import (
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"
)

// Opaque is a value that a receiver can forward without decoding it. It holds either raw
// msgpack with its out-of-band frames or, on in-process connections, a reference to a Go
// value.
//
// The zero Opaque is encoded as nil. Raw and Frames are shared and never modified, so
// copying an Opaque is cheap.
type Opaque struct {
	// Raw is a single msgpack value. Its placeholder indexes are relative to the start of
	// Frames.
	Raw []byte

	// Frames holds the out-of-band frames: for each placeholder, a header frame followed
	// by its sub-frames.
	Frames [][]byte

	// Ref is the Go value itself. Only connections whose ByReference is true can carry
	// it; other connections encode a []byte and reject any other type.
	Ref any

	// base is the index of Frames[0] in the message being written. If it is negative, the
	// msgpack encoding is also in a frame, whose header is at index -base.
	base int
}

const (
	serializedMark = "__Serialized__"
	pickledMark    = "__Pickled__"
)

// errByReference is returned when a Go reference is sent on a connection to another process.
var errByReference = errors.New("wire: cannot send a Go value by reference to another process; encode it first")

// MarshalMsg implements msgp.Marshaler. It appends Raw with its placeholders rebased to
// the message being written.
func (o Opaque) MarshalMsg(b []byte) ([]byte, error) {
	if o.base < 0 {
		b = append(b, serializedFirst[:len(serializedFirst)-1]...)
		return msgp.AppendInt(b, -o.base), nil
	}

	if len(o.Raw) == 0 {
		if p, ok := o.Ref.([]byte); ok {
			return msgp.AppendBytes(b, p), nil
		}
		if o.Ref != nil {
			return b, errByReference
		}
		return msgp.AppendNil(b), nil
	}

	if len(o.Frames) == 0 || o.base == 0 {
		return append(b, o.Raw...), nil
	}
	if i, mark, ok := onlyPlaceholder(o.Raw); ok {
		b = append(b, mark[:len(mark)-1]...)
		return msgp.AppendInt(b, o.base+i), nil
	}

	b, rest, err := rebase(b, o.Raw, func(i int) (int, error) { return o.base + i, nil }, 0)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("wire: %d trailing bytes after opaque value", len(rest))
	}
	return b, err
}

// UnmarshalMsg implements msgp.Unmarshaler. The result aliases b. Its frames are attached
// after the whole message has been decoded.
func (o *Opaque) UnmarshalMsg(b []byte) ([]byte, error) {
	*o = Opaque{}
	if msgp.IsNil(b) {
		return msgp.ReadNilBytes(b)
	}

	rest, err := skip(b)
	if err != nil {
		return b, err
	}

	n := len(b) - len(rest)
	o.Raw = b[:n:n]
	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (o Opaque) Msgsize() int { return max(1, len(o.Raw)+8) }

// IsNil reports whether the value is None.
func (o Opaque) IsNil() bool {
	return o.Ref == nil && (len(o.Raw) == 0 || (len(o.Raw) == 1 && o.Raw[0] == 0xc0))
}

// IsZero reports whether o holds no value at all, not even nil. The generated code omits
// optional fields that are zero.
func (o Opaque) IsZero() bool { return len(o.Raw) == 0 && o.Ref == nil }

// Nbytes returns the size of the encoded value in bytes, including its frames.
func (o Opaque) Nbytes() int64 {
	n := int64(len(o.Raw))
	for _, f := range o.Frames {
		n += int64(len(f))
	}
	return n
}

// rebase copies one msgpack value from src to dst, mapping each placeholder index through f.
func rebase(dst, src []byte, f func(int) (int, error), depth int) (out, rest []byte, err error) {
	if depth > defaultMaxDepth {
		return dst, src, fmt.Errorf("wire: value nested deeper than %d", defaultMaxDepth)
	}

	switch msgp.NextType(src) {
	case msgp.MapType:
		return rebaseMap(dst, src, f, depth)
	case msgp.ArrayType:
		n, rest, err := msgp.ReadArrayHeaderBytes(src)
		if err != nil {
			return dst, src, err
		}

		dst = append(dst, src[:len(src)-len(rest)]...)
		for range n {
			if dst, rest, err = rebase(dst, rest, f, depth+1); err != nil {
				return dst, src, err
			}
		}
		return dst, rest, nil
	default:
		rest, err := skip(src)
		if err != nil {
			return dst, src, err
		}
		return append(dst, src[:len(src)-len(rest)]...), rest, nil
	}
}

func rebaseMap(dst, src []byte, f func(int) (int, error), depth int) (out, rest []byte, err error) {
	n, rest, err := msgp.ReadMapHeaderBytes(src)
	if err != nil {
		return dst, src, err
	}

	dst = append(dst, src[:len(src)-len(rest)]...)

	// A placeholder is a map with one entry, from a marker to a frame index.
	if n == 1 && msgp.NextType(rest) == msgp.StrType {
		if k, after, err := msgp.ReadStringZC(rest); err == nil && isPlaceholderKey(k) {
			if i, tail, err := msgp.ReadIntBytes(after); err == nil {
				if i, err = f(i); err != nil {
					return dst, src, err
				}
				dst = append(dst, rest[:len(rest)-len(after)]...)
				return msgp.AppendInt(dst, i), tail, nil
			}
		}
	}

	for range 2 * uint64(n) {
		if dst, rest, err = rebase(dst, rest, f, depth+1); err != nil {
			return dst, src, err
		}
	}

	return dst, rest, nil
}

func isPlaceholderKey(k []byte) bool { return string(k) == serializedMark || string(k) == pickledMark }

// StringOpaque returns s encoded as a msgpack str.
func StringOpaque(s string) Opaque { return Opaque{Raw: msgp.AppendString(nil, s)} }

// BytesOpaque returns b encoded as a msgpack bin, the format of a pickle in an exception field.
func BytesOpaque(b []byte) Opaque { return Opaque{Raw: msgp.AppendBytes(nil, b)} }

// OpaqueOf encodes v. See [AppendValue] for the supported types.
func OpaqueOf(v any) (Opaque, error) {
	b, err := AppendValue(nil, v)
	return Opaque{Raw: b}, err
}

// BodyOpaque encodes a reply, or a message without its op, along with its frames. m must
// not be in use elsewhere.
func BodyOpaque(m msgp.Marshaler) (Opaque, error) {
	var o Opaque
	if c, ok := m.(Carrier); ok {
		c.EachOpaque(func(part *Opaque) {
			// The first part gets base 0, which leaves its indexes unchanged.
			part.base = len(o.Frames)
			o.Frames = append(o.Frames, part.Frames...)
		})
	}

	var err error
	o.Raw, err = m.MarshalMsg(nil)
	return o, err
}

// AsString returns the contents of a str or bin, and reports whether the value is one.
func (o Opaque) AsString() (string, bool) {
	if s, ok := o.Ref.(string); ok && len(o.Raw) == 0 {
		return s, true
	}

	switch msgp.NextType(o.Raw) {
	case msgp.StrType, msgp.BinType:
		s, _, err := readText(o.Raw)
		return s, err == nil
	default:
		return "", false
	}
}

// Text formats a value of any type as a string. It returns "" for nil.
func (o Opaque) Text() string {
	if len(o.Raw) == 0 {
		return ""
	}

	s, _, err := readText(o.Raw)
	if err != nil {
		return ""
	}
	return s
}

// Field looks up a str key in a map value and reports whether it was found.
func (o Opaque) Field(name string) (Opaque, bool) {
	v := fieldOf(o.Raw, name)
	if v == nil {
		return Opaque{}, false
	}

	rest, err := skip(v)
	if err != nil {
		return Opaque{}, false
	}
	return Opaque{Raw: v[:len(v)-len(rest)], Frames: o.Frames}.narrow(), true
}

// Each calls f for each entry of a string-keyed map, in order.
func (o Opaque) Each(f func(key string, v Opaque)) error {
	n, b, err := msgp.ReadMapHeaderBytes(o.Raw)
	for i := uint32(0); i < n && err == nil; i++ {
		var key string
		if key, b, err = readText(b); err != nil {
			break
		}

		rest, skipErr := skip(b)
		if skipErr != nil {
			return skipErr
		}

		f(key, Opaque{Raw: b[:len(b)-len(rest)], Frames: o.Frames}.narrow())
		b = rest
	}

	return err
}

// narrow drops the frames that the value does not refer to.
func (o Opaque) narrow() Opaque {
	if len(o.Frames) == 0 {
		return o
	}

	d := newDecoder()
	d.startValue(o)
	narrowed := Opaque{Raw: o.Raw}
	d.detach(&narrowed)
	return narrowed
}

// AppendValue appends v as msgpack. It supports nil, bools, numbers, strings, []byte,
// []Key, any msgp.Marshaler, and slices and string-keyed maps of these.
func AppendValue(b []byte, v any) ([]byte, error) {
	switch v := v.(type) {
	case msgp.Marshaler:
		return v.MarshalMsg(b)
	case []string:
		return appendStrings(b, v), nil
	case []Key:
		return KeySet(v).MarshalMsg(b)
	case []any:
		var err error
		b = msgp.AppendArrayHeader(b, uint32(len(v)))
		for i := range v {
			if b, err = AppendValue(b, v[i]); err != nil {
				return b, err
			}
		}
		return b, nil
	}

	b, err := msgp.AppendIntf(b, v)
	if err != nil {
		return b, fmt.Errorf("wire: cannot encode %T in a message: %w", v, err)
	}
	return b, nil
}
