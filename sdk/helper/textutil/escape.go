package textutil

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// EscapeLine escapes s for use within one line, such as a name or a table cell.
func EscapeLine(s string) string { return escape(s, "") }

// Escape is like [EscapeLine] but keeps newlines and tabs. Applied to the output of encoding/json,
// it returns valid JSON with the same value.
func Escape(s string) string { return escape(s, "\n\t") }

// EscapeLines escapes multi-line text, such as a traceback. Every line after the first starts
// with indent, so that it cannot pass for the start of another message.
func EscapeLines(s, indent string) string {
	s = strings.TrimRight(strings.ReplaceAll(s, "\r\n", "\n"), "\n")
	return strings.ReplaceAll(Escape(s), "\n", "\n"+indent)
}

// EscapeError escapes the message of err. Each error joined by [errors.Join] starts a line, and
// all other lines are indented.
func EscapeError(err error) string {
	text := err.Error()
	if inner := errors.Unwrap(err); inner != nil && inner.Error() == text {
		return EscapeError(inner)
	}

	if joined, ok := err.(interface{ Unwrap() []error }); ok { // only the outermost error decides the layout
		var raw, escaped []string
		for _, e := range joined.Unwrap() {
			if e != nil {
				raw = append(raw, e.Error())
				escaped = append(escaped, EscapeError(e))
			}
		}

		if strings.Join(raw, "\n") == text {
			return strings.Join(escaped, "\n")
		}
	}

	if strings.Count(text, "\n") == strings.Count(text, "\n  ") { // already indented
		return EscapeLines(text, "")
	}
	return EscapeLines(text, "  ")
}

// SafeFprintf is like [fmt.Fprintf], but only format can start a new line: arguments are
// escaped with [EscapeLine].
func SafeFprintf(w io.Writer, format string, args ...any) (int, error) {
	return io.WriteString(w, SafeSprintf(format, args...))
}

// SafeSprintf is like [SafeFprintf] but returns the text.
func SafeSprintf(format string, args ...any) string {
	escaped := make([]any, len(args))
	for i, arg := range args {
		escaped[i] = argument{arg}
	}
	return fmt.Sprintf(format, escaped...)
}

type argument struct{ value any }

func (a argument) Format(f fmt.State, verb rune) {
	_, _ = io.WriteString(f, EscapeLine(fmt.Sprintf(fmt.FormatString(f, verb), a.value)))
}

// MetricLabel returns s as a Prometheus label value: unchanged if it is safe, and quoted
// otherwise. Distinct strings give distinct values, because a duplicate series would fail
// the whole scrape.
func MetricLabel(s string) string {
	if needsQuotes(s) {
		return strconv.Quote(s)
	}
	return s
}

// needsQuotes reports whether s is unsafe or could be the label of another string.
func needsQuotes(s string) bool {
	if EscapeLine(s) != s {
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
				// encoding/json leaves most of these raw, so the escape must be valid JSON.
				_, _ = fmt.Fprintf(&b, `\u%04x`, r)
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
