package config

import (
	"bytes"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// firstInvalidUTF8 returns the first line of text that is not valid UTF-8, or 0 if there is none.
func firstInvalidUTF8(text []byte) int {
	number := 1
	for line := range bytes.Lines(text) {
		if !utf8.Valid(line) {
			return number
		}
		number++
	}
	return 0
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
