package field

import (
	"errors"
	"strings"
)

// Error describes a problem with one field of a plugin's configuration. Plugin authors
// create it with sdk.FieldErrorf.
type Error struct {
	Field string // dotted path in the configuration, such as limits.files
	Err   error
}

func (e *Error) Error() string { return e.Field + ": " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Errors flattens a configuration error into a list of field errors. An error that is not
// about a specific field has an empty Field. Prefixes added by wrapping a field error are
// dropped, since the field name already gives the location.
func Errors(err error) []*Error {
	if err == nil {
		return nil
	}

	switch e := err.(type) { //nolint:errorlint // this code does the unwrapping
	case *Error:
		errs := Errors(e.Err)
		for i := range errs {
			path := strings.Trim(e.Field+"."+errs[i].Field, ".")
			errs[i] = &Error{Field: path, Err: errs[i].Err}
		}
		return errs
	case interface{ Unwrap() []error }:
		// Split only a plain join, since any other error has text of its own that would be lost.
		if parts := e.Unwrap(); errors.Join(parts...).Error() == err.Error() {
			var errs []*Error
			for _, part := range parts {
				errs = append(errs, Errors(part)...)
			}
			return errs
		}
	case interface{ Unwrap() error }:
		if errs := Errors(e.Unwrap()); len(errs) > 1 || (len(errs) == 1 && errs[0].Field != "") {
			return errs
		}
	}

	return []*Error{{Err: err}}
}
