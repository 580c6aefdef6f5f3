package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Error is a configuration error.
type Error struct {
	File string // as given by the user; empty for a variable or flag
	Line int    // 0 if unknown
	text string
	err  error // underlying error, if any

	isLimit bool // the input exceeds one of the limits
}

func isLimit(err error) bool {
	m, ok := errors.AsType[*Error](err)
	return ok && m.isLimit
}

func (m *Error) Unwrap() error { return m.err }

func (m *Error) Error() string {
	switch {
	case m.File == "":
		return m.text
	case m.Line == 0:
		return m.File + ": " + m.text
	}
	return fmt.Sprintf("%s:%d: %s", m.File, m.Line, m.text)
}

// Advice is a parse error that describes the valid values. It is shown after the key and
// value, as in "cluster.n-workers is -3; must be at least 0".
type Advice string

func (a Advice) Error() string { return string(a) }

// Advicef returns a formatted Advice.
func Advicef(format string, args ...any) error { return Advice(fmt.Sprintf(format, args...)) }

// Explain rewrites an option error in the user's terms and prefixes each error with the
// option's file and line. keyOf returns the key for a field, or "" if there is none.
// Errors may also name keys directly.
func (l *Loaded) Explain(err error, keyOf func(field.Name) string) error {
	errs := make([]error, 0, 1)
	for _, e := range Split(err) {
		errs = append(errs, l.explain(e, keyOf))
	}
	return l.join(errs)
}

func (l *Loaded) explain(err error, keyOf func(field.Name) string) error {
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}

	var where origin // origin of the first key that is set
	field.Text(err, func(n field.Name) string {
		o := l.originOf(keyOf(n))
		if where.source == fromDefault {
			where = o
		}
		return ""
	})

	named := false
	text := field.Text(err, func(n field.Name) string {
		key := keyOf(n)
		if key == "" {
			return string(n)
		}

		named = true
		o := l.originOf(key)
		if o.source == fromVariable || o.source == fromFlag {
			return o.name
		}
		if o.source == fromFile {
			return key
		}

		if where.source == fromDefault && !l.own {
			return origin{source: fromFlag}.nameOf(key, l.flags)
		}
		return where.nameOf(key, l.flags)
	})

	if !named {
		return err
	}

	// What follows the option's name may be the user's value, or a plugin's own message.
	before, _, _ := strings.Cut(field.Text(err, func(field.Name) string { return "\x00" }), "\x00")
	m := where.newError(packagePrefix().ReplaceAllString(before, "$1") + strings.TrimPrefix(text, before))
	m.err = err
	return m
}

// packagePrefix matches the package names that prefix error messages.
var packagePrefix = lazyregexp.New(`(^|: )((cluster|scheduler|worker): )+`)

// Split returns the errors joined by errors.Join.
func Split(err error) []error {
	if err == nil {
		return nil
	}

	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}

	var texts []string
	var errs []error
	for _, e := range joined.Unwrap() {
		texts = append(texts, e.Error())
		errs = append(errs, Split(e)...)
	}

	if strings.Join(texts, "\n") != err.Error() {
		return []error{err}
	}
	return errs
}

// join joins the first errors by file and line, without duplicates, and counts the rest.
func (l *Loaded) join(errs []error) error {
	more := 0
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool {
		n := field.CountedErrors(err)
		more += n
		return err == nil || n > 0
	})

	position := func(err error) (file, line int) {
		m, ok := errors.AsType[*Error](err)
		if !ok || m.File == "" {
			return len(l.files), 0
		}
		return slices.Index(l.files, m.File), m.Line
	}
	slices.SortStableFunc(errs, func(a, b error) int {
		fileA, lineA := position(a)
		fileB, lineB := position(b)
		return cmp.Or(cmp.Compare(fileA, fileB), cmp.Compare(lineA, lineB))
	})

	errs = slices.CompactFunc(errs, func(a, b error) bool { return a.Error() == b.Error() })
	if len(errs) > field.MaxErrors {
		more += len(errs) - field.MaxErrors
		errs = errs[:field.MaxErrors]
	}

	for i, err := range errs {
		// Wrapped errors stay whole: those from plugins may quote secrets that the caller has yet to redact.
		if errors.Unwrap(err) == nil {
			errs[i] = Shorten(err)
		}
	}

	if more > 0 {
		errs = append(errs, field.MoreErrors(more))
	}

	return errors.Join(errs...)
}

// maxErrorText is the number of bytes that are kept of one error.
const maxErrorText = 4000

// Shorten truncates the message of a long [Error], and returns other errors unchanged.
// Redact first: part of a secret cannot be recognized afterward.
func Shorten(err error) error {
	m, ok := err.(*Error) //nolint:errorlint // a wrapper has its own message
	if !ok || len(m.text) <= maxErrorText {
		return err
	}
	short := *m
	short.text = textutil.Shorten(secrets.RedactText(m.text), maxErrorText)
	return &short
}
