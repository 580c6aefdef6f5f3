package textutil

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// ShortenName returns name if it has at most limit bytes. Otherwise it returns the start of name
// and a hash of all of it, in at most limit bytes, so that different names stay different.
// The hash is the same in every process and release, because journals store the result.
func ShortenName(name string, limit int) string {
	if len(name) <= limit {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	mark := fmt.Sprintf("…%x", sum[:6])
	return name[:runeStart(name, max(limit-len(mark), 0))] + mark
}

// nameMark matches the end of a name that was shortened.
var nameMark = lazyregexp.New(`…[0-9a-f]{12}$`)

// IsShortenedName reports whether name looks like one that [ShortenName] has shortened.
func IsShortenedName(name string) bool {
	return nameMark().MatchString(name[max(len(name)-maxMark, 0):])
}

// omission matches the mark that Shorten inserts.
var omission = lazyregexp.New(`\s\.\.\. (\d{1,15}) bytes omitted \.\.\.\s`)

// maxMark is an upper bound on the length of either mark.
const maxMark = 64

// Shorten keeps at most limit bytes of text and replaces the middle with the number of bytes
// omitted. Both ends matter: an error starts with what happened, and ends with advice or
// the failing call. If text was already shortened to the same limit, with or without text
// appended since, the number includes the earlier cut.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}

	from := runeStart(text, limit/2)
	to := len(text) - limit/2
	for i := 1; i < utf8.UTFMax && to < len(text) && !utf8.RuneStart(text[to]); i++ {
		to++
	}

	// The mark of an earlier cut starts where this cut does. Remove it, and carry its count over.
	earlier := 0
	near := max(from-utf8.UTFMax, 0)
	window := text[near:min(near+maxMark, len(text))]
	if match := omission().FindStringSubmatchIndex(window); match != nil {
		earlier, _ = strconv.Atoi(text[near+match[2] : near+match[3]]) // at most 15 digits
		earlier -= match[1] - match[0]
		from = min(from, near+match[0])
		to = max(to, near+match[1])
	}

	omitted := strconv.Itoa(to - from + earlier)
	return strings.Join([]string{text[:from], "...", omitted, "bytes omitted ...", text[to:]}, " ")
}

// runeStart returns the start of the rune that includes text[i].
func runeStart(text string, i int) int {
	first := max(i-utf8.UTFMax+1, 0)
	for i > first && !utf8.RuneStart(text[i]) {
		i--
	}
	return i
}
