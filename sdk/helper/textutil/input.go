package textutil

import (
	"strings"
	"unicode"
)

// CleanInput normalizes a value that was typed, or pasted from a spreadsheet or document.
// It replaces typographic and full-width characters with their plain equivalents,
// removes invisible characters, and trims surrounding quotes and whitespace.
func CleanInput(text string) string {
	text = strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r): // includes narrow and non-breaking spaces
			return ' '
		case r >= '！' && r <= '～': // full-width forms from East Asian keyboards
			return r - '！' + '!'
		case strings.ContainsRune("−–‐‑", r):
			return '-'
		case r == '’':
			return '\''
		case r == 'μ': // Greek mu to micro sign
			return 'µ'
		case unicode.Is(unicode.Cf, r): // such as a byte order mark
			return -1
		}

		return r
	}, text)
	return strings.Trim(text, " \"'`“”„«»")
}
