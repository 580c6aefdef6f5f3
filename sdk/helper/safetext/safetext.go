// Package safetext escapes text from users, tasks and plugins so that it cannot alter a
// terminal, reorder the text around it or forge a line of output.
//
// It escapes control characters (C0, DEL and C1), the line and paragraph separators,
// bidirectional controls and invalid UTF-8, as in \x1b, \u202e and \xff. All other text is
// unchanged, including backslashes, so escaping twice is the same as escaping once.
package safetext

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line escapes s for use within one line, such as a name or a table cell.
func Line(s string) string { return escape(s, "") }

// Text is like [Line] but keeps newlines and tabs. Applied to the output of encoding/json,
// it returns valid JSON with the same value.
func Text(s string) string { return escape(s, "\n\t") }

// Lines escapes multi-line text, such as a traceback. Every line after the first starts
// with indent, so that it cannot pass for the start of another message.
func Lines(s, indent string) string {
	s = strings.TrimRight(strings.ReplaceAll(s, "\r\n", "\n"), "\n")
	return strings.ReplaceAll(Text(s), "\n", "\n"+indent)
}

// Error escapes the message of err. Each error joined by [errors.Join] starts a line, and
// all other lines are indented.
func Error(err error) string {
	text := err.Error()
	if inner := errors.Unwrap(err); inner != nil && inner.Error() == text {
		return Error(inner)
	}

	if joined, ok := err.(interface{ Unwrap() []error }); ok { // only the outermost error decides the layout
		var raw, escaped []string
		for _, e := range joined.Unwrap() {
			if e != nil {
				raw, escaped = append(raw, e.Error()), append(escaped, Error(e))
			}
		}

		if strings.Join(raw, "\n") == text {
			return strings.Join(escaped, "\n")
		}
	}

	if strings.Count(text, "\n") == strings.Count(text, "\n  ") { // already indented
		return Lines(text, "")
	}
	return Lines(text, "  ")
}

// Fprintf is like [fmt.Fprintf], but only format can start a new line: arguments are
// escaped with [Line].
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	return io.WriteString(w, Sprintf(format, args...))
}

// Sprintf is like [Fprintf] but returns the text.
func Sprintf(format string, args ...any) string {
	escaped := make([]any, len(args))
	for i, arg := range args {
		escaped[i] = argument{arg}
	}
	return fmt.Sprintf(format, escaped...)
}

type argument struct{ value any }

func (a argument) Format(f fmt.State, verb rune) {
	_, _ = io.WriteString(f, Line(fmt.Sprintf(fmt.FormatString(f, verb), a.value)))
}

// Label returns s as a Prometheus label value: unchanged if it is safe, and quoted
// otherwise. Distinct strings give distinct values, because a duplicate series would fail
// the whole scrape.
func Label(s string) string {
	if needsQuotes(s) {
		return strconv.Quote(s)
	}
	return s
}

// needsQuotes reports whether s is unsafe or could be the label of another string.
func needsQuotes(s string) bool {
	if Line(s) != s {
		return true
	}
	if !strings.HasPrefix(s, `"`) {
		return false
	}

	inner, err := strconv.Unquote(s)
	return err == nil && strconv.Quote(inner) == s && needsQuotes(inner)
}

// escape escapes the unsafe characters of s that are not in keep. It does not allocate if
// there are none.
func escape(s, keep string) string {
	var b strings.Builder
	copied := 0
	for i := 0; i < len(s); {
		if ' ' <= s[i] && s[i] <= '~' {
			i++
			continue
		}

		r, size := utf8.DecodeRuneInString(s[i:])
		invalid := r == utf8.RuneError && size == 1
		if invalid || (isUnsafe(r) && !strings.ContainsRune(keep, r)) {
			b.WriteString(s[copied:i])
			if invalid || r < ' ' {
				b.WriteString(strings.Trim(strconv.Quote(s[i:i+1]), `"`))
			} else {
				_, _ = fmt.Fprintf(&b, `\u%04x`, r) // encoding/json leaves most of these raw, so the escape must be valid JSON
			}
			copied = i + size
		}

		i += size
	}

	if copied == 0 {
		return s
	}

	return b.String() + s[copied:]
}

func isUnsafe(r rune) bool {
	return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' || unicode.Is(unicode.Bidi_Control, r)
}
