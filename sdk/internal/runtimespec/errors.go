package runtimespec

import (
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Errors in this package lack a subject, as in "is a string, expected an integer", until
// describe adds the path of the value.

// pathError is an error in a part of a value.
type pathError struct {
	path string // such as .filters[2].name
	err  error
}

func (e *pathError) Error() string { return e.path + " " + e.err.Error() }

func within(step string, err error) error {
	if inner, ok := err.(*pathError); ok { //nolint:errorlint // it is never wrapped
		return &pathError{path: step + inner.path, err: inner.err}
	}
	return &pathError{path: step, err: err}
}

func inField(name any, err error) error { return within(fmt.Sprint(".", name), err) }
func inElement(i int, err error) error  { return within(fmt.Sprintf("[%d]", i), err) }

// describe completes an error about the given subject, or about a part of it.
func describe(subject string, err error) error {
	if err == nil {
		return nil
	}
	if inner, ok := err.(*pathError); ok { //nolint:errorlint // it is never wrapped
		return fmt.Errorf("%s field %q %w", subject, strings.TrimPrefix(inner.path, "."), inner.err)
	}
	return fmt.Errorf("%s %w", subject, err)
}

func unknownField(name string, known []string) error {
	hint := textutil.DidYouMean(name, known)
	switch {
	case len(known) == 0:
		hint = "; it takes no fields"
	case hint == "":
		hint = "; valid fields: " + strings.Join(known, ", ")
	}
	return fmt.Errorf("has an unknown field %q%s", name, hint)
}

func missingField(name string) error { return fmt.Errorf("is missing the required field %q", name) }

// typeMismatch does not show the value, which may be large or secret.
func typeMismatch(v any, want string) error { return fmt.Errorf("is %s, expected %s", kindOf(v), want) }

// kindOf describes the type of a plain value.
func kindOf(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "a boolean"
	case int, uint64:
		return "an integer"
	case float64:
		return "a number"
	case string:
		return "a string"
	case []byte:
		return "bytes"
	case time.Time:
		return "a time"
	case []any:
		return "a list"
	case map[string]any, map[any]any:
		return "a mapping"
	}

	return fmt.Sprintf("a %T", v)
}
