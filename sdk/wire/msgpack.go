package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"
)

// The generated code reads fields with readText, readNumber and similar functions. They
// are lenient about what Python sends: None for an unset field, ints for floats, and
// bytes for strings.

// readText reads a str, or formats any other value as a string, since worker names may be ints.
func readText(b []byte) (string, []byte, error) {
	switch msgp.NextType(b) {
	case msgp.StrType:
		v, rest, err := msgp.ReadStringZC(b)
		return textOf(v), rest, err
	case msgp.NilType:
		rest, err := msgp.ReadNilBytes(b)
		return "", rest, err
	case msgp.BinType:
		v, rest, err := msgp.ReadBytesZC(b)
		return string(v), rest, err
	default:
		v, rest, err := msgp.ReadIntfBytes(b)
		return fmt.Sprint(v), rest, err
	}
}

// commonWords occur in the messages of nearly every task.
var commonWords = [...]string{"OK", "go", "compute", "task-finished", "update-graph"}

// textOf returns b as a string, without allocating if it is a common word.
func textOf(b []byte) string {
	for _, word := range &commonWords {
		if string(b) == word {
			return word
		}
	}
	return string(b)
}

// readSharedText is like readText but interns the result. It is used for strings that
// recur in many messages.
func readSharedText(b []byte) (string, []byte, error) {
	if msgp.NextType(b) != msgp.StrType {
		return readText(b)
	}

	v, rest, err := msgp.ReadStringZC(b)
	if err != nil || len(v) > internBytes {
		return string(v), rest, err
	}
	return intern(v), rest, nil
}

// readNumber reads any msgpack number, bool or nil as a float.
func readNumber(b []byte) (float64, []byte, error) {
	switch msgp.NextType(b) {
	case msgp.NilType:
		rest, err := msgp.ReadNilBytes(b)
		return 0, rest, err
	case msgp.Float64Type, msgp.Float32Type:
		return msgp.ReadFloat64Bytes(b)
	case msgp.BoolType:
		v, rest, err := msgp.ReadBoolBytes(b)
		if v {
			return 1, rest, err
		}
		return 0, rest, err
	case msgp.UintType:
		u, rest, err := msgp.ReadUint64Bytes(b)
		return float64(u), rest, err
	case msgp.StrType:
		s, rest, err := msgp.ReadStringBytes(b)
		if err != nil {
			return 0, b, err
		}
		f, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
		return f, rest, err
	default:
		i, rest, err := msgp.ReadInt64Bytes(b)
		return float64(i), rest, err
	}
}

// readBool reads a bool, a number or nil.
func readBool(b []byte) (bool, []byte, error) {
	f, rest, err := readNumber(b)
	return f != 0, rest, err
}

// readInt64 reads any integral number. It reads nil as 0.
func readInt64(b []byte) (int64, []byte, error) {
	if i, rest, err := msgp.ReadInt64Bytes(b); err == nil {
		return i, rest, nil
	}

	f, rest, err := readNumber(b)
	if err == nil && (math.Trunc(f) != f || math.Abs(f) > 1<<63-1025) {
		err = fmt.Errorf("wire: got %v, expected a 64-bit integer", f)
	}
	return int64(f), rest, err
}

// readInt is like readInt64 but returns an int.
func readInt(b []byte) (int, []byte, error) {
	i, rest, err := readInt64(b)
	return int(i), rest, err
}

// readBytes is like msgp.ReadBytesBytes but also accepts nil.
func readBytes(b, into []byte) (v, rest []byte, err error) {
	if msgp.IsNil(b) {
		return nil, b[1:], nil
	}
	return msgp.ReadBytesBytes(b, into)
}

// readListHeader returns the length of an array or set (0 for nil) and the bytes starting
// at the first item. A set is encoded as a map whose last value lists the items.
func readListHeader(b []byte) (uint32, []byte, error) {
	switch msgp.NextType(b) {
	case msgp.ArrayType:
	case msgp.NilType:
		return 0, b[1:], nil
	case msgp.MapType:
		const set = "\x82\xa7__Set__\xc3\xa7as-list"
		if len(b) < len(set) || string(b[:len(set)]) != set {
			return 0, b, errors.New("wire: got a map, expected a list or {\"__Set__\": true, \"as-list\": [...]}")
		}
		b = b[len(set):]
	}

	n, rest, err := msgp.ReadArrayHeaderBytes(b)
	if err == nil && uint64(n) > uint64(len(rest)) {
		err = errTruncated
	}
	return n, rest, err
}

// readStrings reads a list or set of strings. It reads nil as empty.
func readStrings(b []byte) ([]string, []byte, error) {
	n, rest, err := readListHeader(b)
	if err != nil {
		return nil, b, err
	}

	out := make([]string, 0, min(int(n), len(rest)))
	for range n {
		var s string
		if s, rest, err = readText(rest); err != nil {
			return nil, b, err
		}
		out = append(out, s)
	}
	return out, rest, nil
}

// entries returns the number of entries in a map, capped at what could fit in b, or 0 if
// b is not a map.
func entries(b []byte) int {
	n, rest, err := msgp.ReadMapHeaderBytes(b)
	if err != nil {
		return 0
	}
	return min(int(n), len(rest)/2)
}

// eachEntry calls f for each entry of a map keyed by task keys, passing the key and the
// bytes starting at the value. f returns the bytes after the value. A nil is treated as
// an empty map.
func eachEntry(b []byte, f func(Key, []byte) ([]byte, error)) ([]byte, error) {
	if msgp.IsNil(b) {
		return msgp.ReadNilBytes(b)
	}

	n, rest, err := msgp.ReadMapHeaderBytes(b)
	if err != nil {
		return b, err
	}

	for range n {
		var k Key
		if k, rest, err = ParseKey(rest); err != nil {
			return b, err
		}
		if rest, err = f(k, rest); err != nil {
			return b, err
		}
	}

	return rest, nil
}

// fieldOf looks up a str key in the map b and returns the bytes starting at its value, or
// nil if it is absent.
func fieldOf(b []byte, name string) []byte {
	n, rest, err := msgp.ReadMapHeaderBytes(b)
	for i := uint32(0); i < n && err == nil; i++ {
		if msgp.NextType(rest) == msgp.StrType {
			var k []byte
			k, rest, err = msgp.ReadStringZC(rest)
			if err == nil && string(k) == name {
				return rest
			}
		} else {
			rest, err = skip(rest)
		}

		if err == nil {
			rest, err = skip(rest)
		}
	}

	return nil
}

func appendStrings(b []byte, ss []string) []byte {
	b = msgp.AppendArrayHeader(b, uint32(len(ss)))
	for _, s := range ss {
		b = msgp.AppendString(b, s)
	}
	return b
}

// appendNumber appends f, encoding whole numbers as ints, as Python would.
func appendNumber(b []byte, f float64) []byte {
	if i := int64(f); float64(i) == f && i < 1<<53 && i > -(1<<53) {
		return msgp.AppendInt64(b, i)
	}
	return msgp.AppendFloat64(b, f)
}

// errTruncated is returned for an incomplete value.
var errTruncated = errors.New("wire: truncated msgpack value")

// skip returns the bytes after the first msgpack value in b.
func skip(b []byte) ([]byte, error) { return skipDepth(b, defaultMaxDepth) }

// skipDepth is like skip but allows at most depth levels of nesting.
func skipDepth(b []byte, depth int) ([]byte, error) {
	size, items, err := valueHead(b)
	if err != nil {
		return b, err
	}

	b = b[size:]
	if items == 0 {
		return b, nil
	}

	if depth <= 0 {
		return b, &LimitError{What: "or more levels of nesting", Value: defaultMaxDepth + 1, Limit: defaultMaxDepth}
	}
	if items > uint64(len(b)) { // each item takes at least one byte
		return b, errTruncated
	}

	for range items {
		// Fast path: most items are short strings or small numbers.
		if len(b) > 0 {
			c := b[0]
			if c < 0x80 || c >= 0xe0 || c == 0xc0 { // fixint or nil
				b = b[1:]
				continue
			}
			if c&0xe0 == 0xa0 { // fixstr
				if n := 1 + int(c&0x1f); n <= len(b) {
					b = b[n:]
					continue
				}
			}
		}

		if b, err = skipDepth(b, depth-1); err != nil {
			return b, err
		}
	}

	return b, nil
}

// valueHead returns the size of a scalar, or the size of a container's header and the
// number of values it contains (two per map entry).
func valueHead(b []byte) (size int, items uint64, err error) {
	if len(b) == 0 {
		return 0, 0, errTruncated
	}

	c := b[0]
	switch {
	case c < 0x80 || c >= 0xe0: // fixint
		return 1, 0, nil
	case c < 0x90: // fixmap
		return 1, 2 * uint64(c&0x0f), nil
	case c < 0xa0: // fixarray
		return 1, uint64(c & 0x0f), nil
	case c < 0xc0: // fixstr
		size = 1 + int(c&0x1f)
	default:
		return longHead(b, c)
	}

	if size > len(b) {
		return 0, 0, errTruncated
	}
	return size, 0, nil
}

// longHead implements valueHead for the formats that start with a dedicated type byte.
func longHead(b []byte, c byte) (size int, items uint64, err error) {
	fixed, width := form(c)
	if fixed == 0 {
		return 0, 0, fmt.Errorf("wire: invalid msgpack type byte %#x", c)
	}
	if len(b) < fixed {
		return 0, 0, errTruncated
	}
	if width == 0 {
		return fixed, 0, nil
	}

	n := length(b[1 : 1+width])
	switch {
	case c >= 0xde: // map
		return fixed, 2 * n, nil
	case c >= 0xdc: // array
		return fixed, n, nil
	case n > uint64(len(b)-fixed):
		return 0, 0, errTruncated
	}

	return fixed + int(n), 0, nil
}

// form returns the size of a value's fixed part and the width of the length field within it.
func form(c byte) (fixed, width int) {
	switch c {
	case 0xc0, 0xc2, 0xc3: // nil, false, true
		return 1, 0
	case 0xc4, 0xd9: // bin 8, str 8
		return 2, 1
	case 0xc5, 0xda, 0xdc, 0xde: // bin 16, str 16, array 16, map 16
		return 3, 2
	case 0xc6, 0xdb, 0xdd, 0xdf: // bin 32, str 32, array 32, map 32
		return 5, 4
	case 0xc7: // ext 8; extensions have a type byte after the length
		return 3, 1
	case 0xc8: // ext 16
		return 4, 2
	case 0xc9: // ext 32
		return 6, 4
	case 0xcc, 0xd0: // uint 8, int 8
		return 2, 0
	case 0xcd, 0xd1: // uint 16, int 16
		return 3, 0
	case 0xca, 0xce, 0xd2: // float 32, uint 32, int 32
		return 5, 0
	case 0xcb, 0xcf, 0xd3: // float 64, uint 64, int 64
		return 9, 0
	case 0xd4, 0xd5, 0xd6, 0xd7, 0xd8: // fixext 1 to 16
		return 2 + 1<<(c-0xd4), 0
	}

	return 0, 0
}

func length(b []byte) uint64 {
	switch len(b) {
	case 1:
		return uint64(b[0])
	case 2:
		return uint64(binary.BigEndian.Uint16(b))
	default:
		return uint64(binary.BigEndian.Uint32(b))
	}
}

// checkValue verifies that b is exactly one value with bounded nesting, so that decoders
// can trust the counts in it.
func checkValue(b []byte, depth int) error {
	rest, err := skipDepth(b, depth)
	if _, ok := errors.AsType[*LimitError](err); ok {
		return &LimitError{What: "or more levels of nesting", Value: uint64(depth) + 1, Limit: uint64(depth)}
	}
	if err != nil {
		return fmt.Errorf("wire: frame 0 is not valid msgpack: %w", err)
	}
	if len(rest) > 0 {
		return fmt.Errorf("wire: %d trailing bytes after value in frame 0", len(rest))
	}
	return nil
}
