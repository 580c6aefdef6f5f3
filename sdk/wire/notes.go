package wire

import (
	"bytes"
	"math"
	"strings"

	"github.com/tinylib/msgp/msgp"
)

// notePrefix marks a note, which carries information about a Go value that msgpack cannot
// express, such as a time's zone. A note is a single-entry map whose key is notePrefix
// followed by the note's text, and whose value is the annotated value. Peers that do not
// read notes receive the bare value.
const notePrefix = "__Go__"

// AppendNote appends a note to b. The caller must append the annotated value next.
func AppendNote(b []byte, note string) []byte {
	b = msgp.AppendMapHeader(b, 1)

	// This is msgp.AppendString, without the allocation for concatenating prefix and note.
	n := len(notePrefix) + len(note)
	switch {
	case n < 32:
		b = append(b, 0xa0|byte(n))
	case n < 1<<8:
		b = append(b, 0xd9, byte(n))
	case n < 1<<16:
		b = append(b, 0xda, byte(n>>8), byte(n))
	default:
		b = append(b, 0xdb, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	}

	b = append(b, notePrefix...)
	return append(b, note...)
}

// ReadNote returns the note on the first value in b, and the bytes starting at the
// annotated value. It returns false if the value has no note.
func ReadNote(b []byte) (note, value []byte, ok bool) {
	// A note is a map with one entry, whose key is a string.
	if len(b) < 2+len(notePrefix) || b[0] != 0x81 {
		return nil, b, false
	}
	isStr := (b[1] >= 0xa0 && b[1] <= 0xbf) || (b[1] >= 0xd9 && b[1] <= 0xdb)
	if !isStr {
		return nil, b, false
	}

	key, value, err := msgp.ReadStringZC(b[1:])
	if err != nil || !bytes.HasPrefix(key, []byte(notePrefix)) {
		return nil, b, false
	}
	return key[len(notePrefix):], value, true
}

// IsReserved reports whether a map with key as its only key has a special meaning, as a
// frame placeholder or a note.
func IsReserved(key string) bool {
	return strings.HasPrefix(key, "__") &&
		(key == serializedMark || key == pickledMark || strings.HasPrefix(key, notePrefix))
}

// hasNotes reports whether raw may contain notes.
func hasNotes(raw []byte) bool { return bytes.Contains(raw, []byte(notePrefix)) }

// WithoutNotes returns the value with its notes removed, for readers that do not support them.
func (o Opaque) WithoutNotes() Opaque {
	if !hasNotes(o.Raw) {
		return o
	}

	plain, err := o.plain(readsAll, false, math.MaxInt64)
	if err != nil { // a malformed value is reported when it is decoded
		return o
	}
	return plain
}

// ReadNotes declares that the peer can read notes, or forwards values to peers that can.
// [NewConn] and [AcceptConn] negotiate this automatically. It must not be called
// concurrently with writes.
func (c *Conn) ReadNotes() {
	c.writer.notes = true
}
