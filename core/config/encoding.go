package config

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// toUTF8 converts a file to UTF-8 without a byte order mark. It also accepts UTF-16,
// which Windows uses. line is the first line with an invalid encoding, or 0 if there is
// none.
func toUTF8(text []byte) (utf8Text []byte, line int) {
	orders := []struct {
		mark  string
		bytes binary.ByteOrder
	}{
		{"\xff\xfe", binary.LittleEndian},
		{"\xfe\xff", binary.BigEndian},
	}
	for _, order := range orders {
		if rest, ok := bytes.CutPrefix(text, []byte(order.mark)); ok {
			units := make([]uint16, len(rest)/2)
			for i := range units {
				units[i] = order.bytes.Uint16(rest[2*i:])
			}
			return []byte(string(utf16.Decode(units))), 0
		}
	}

	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	line = 1
	for part := range bytes.Lines(text) {
		if !utf8.Valid(part) {
			return nil, line
		}
		line++
	}
	return text, 0
}

var (
	// fence matches the code fences around a file copied from a Markdown page.
	fence = lazyregexp.New("(?m)^```\\w*[ \t\r]*$")

	// nonBreakingSpaces matches the non-breaking spaces that web pages put where YAML requires
	// plain spaces: before and after a key.
	nonBreakingSpaces = lazyregexp.New(`(?m)^[ \x{a0}\x{2007}\x{202f}\x{3000}]*([-\w]+:[\x{a0}\x{2007}\x{202f}\x{3000}]+)?`)
)

// stripPasteArtifacts removes copy-and-paste artifacts from text, preserving line numbers.
func stripPasteArtifacts(text []byte) []byte {
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("```")) {
		text = fence().ReplaceAll(text, nil)
	}

	return nonBreakingSpaces().ReplaceAllFunc(text, func(found []byte) []byte {
		return bytes.Map(func(r rune) rune {
			if r > 0x7f {
				return ' '
			}
			return r
		}, found)
	})
}
