// Package field provides option errors that refer to each option the way the user set it.
// By default they name Go fields, such as Scheduler.LogLength. For an option set in a
// file, an environment variable or a flag, package core/config substitutes that name
// using [Text].
package field

import (
	"errors"
	"fmt"
	"strings"
)

// Name is a field path relative to the options struct that the user passes, such as
// Workers or Scheduler.LogLength.
type Name string

// Errorf is like fmt.Errorf, except that [Text] can substitute arguments of type Name.
func Errorf(format string, args ...any) error { return &fieldError{format: format, args: args} }

type fieldError struct {
	format string
	args   []any
}

func (e *fieldError) Error() string { return e.text(func(n Name) string { return string(n) }) }

func (e *fieldError) text(nameOf func(Name) string) string {
	args := make([]any, len(e.args))
	for i, a := range e.args {
		switch x := a.(type) {
		case Name:
			a = nameOf(x)
		case error:
			a = errors.New(Text(x, nameOf))
		}
		args[i] = a
	}
	return fmt.Errorf(e.format, args...).Error()
}

// Unwrap returns the arguments that are errors.
func (e *fieldError) Unwrap() []error {
	var errs []error
	for _, a := range e.args {
		if err, ok := a.(error); ok {
			errs = append(errs, err)
		}
	}
	return errs
}

// Within prefixes the field names in err with parent, for options that are nested in
// another struct. It returns nil if err is nil.
func Within(parent Name, err error) error {
	if err == nil {
		return nil
	}
	return &within{parent: parent, err: err}
}

type within struct {
	parent Name
	err    error
}

func (e *within) Error() string { return e.text(func(n Name) string { return string(n) }) }
func (e *within) Unwrap() error { return e.err }

func (e *within) text(nameOf func(Name) string) string {
	return Text(e.err, func(n Name) string { return nameOf(e.parent + "." + n) })
}

// At associates err with the field n without changing its message. If the error is
// reported with a file and line, and no field in the message has a position, the position
// of n is used.
func At(n Name, err error) error { return &at{field: n, err: err} }

type at struct {
	field Name
	err   error
}

func (e *at) Error() string { return e.err.Error() }
func (e *at) Unwrap() error { return e.err }

func (e *at) text(nameOf func(Name) string) string {
	text := Text(e.err, nameOf)
	nameOf(e.field) // last, so that fields in the message take precedence
	return text
}

// Text returns the message of err with each field name replaced by the result of nameOf.
func Text(err error, nameOf func(Name) string) string {
	type fieldNamer interface {
		text(func(Name) string) string
	}
	if e, ok := err.(fieldNamer); ok {
		return e.text(nameOf)
	}

	var inner []error
	switch e := err.(type) { //nolint:errorlint // this code does the unwrapping
	case interface{ Unwrap() error }:
		inner = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		inner = e.Unwrap()
	}

	text := err.Error()
	for _, e := range inner {
		if e != nil {
			text = strings.Replace(text, e.Error(), Text(e, nameOf), 1)
		}
	}
	return text
}
