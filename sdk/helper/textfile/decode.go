// Package textfile reads text files as people save them, with any byte order mark and any kind of line ending.
package textfile

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ByteOrderMark is the byte order mark in decoded text, where concatenated files leave it.
const ByteOrderMark = "\ufeff"

// NewReader returns the text of a file, given a reader at its start. It drops a byte order mark, and converts UTF-16
// that has one to UTF-8, with U+FFFD for invalid code units. Other bytes are unchanged, even if they are not UTF-8.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Decode is like [NewReader] for a file in memory.
func Decode(data []byte) []byte {
	text, _ := io.ReadAll(NewReader(bytes.NewReader(data))) // neither reader can fail
	return text
}
