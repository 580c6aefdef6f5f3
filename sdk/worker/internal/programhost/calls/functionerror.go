package calls

import (
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/worker/state"
)

// functionError is an error returned by a function in a program host.
type functionError struct {
	failure *programhost.Failure // nil if the program host gave no details
	ctxErr  error                // error of the function's context, if it was done
}

// Error implements error.
func (e *functionError) Error() string {
	if e.failure == nil || e.failure.Text == "" {
		return "function failed without an error message"
	}
	return e.failure.Text
}

// Unwrap returns the errors known to both this process and the program, plus the error of
// the function's context if it was done.
func (e *functionError) Unwrap() []error {
	var errs []error
	if e.failure != nil {
		errs = knownerrors.Decode(e.failure.Errors)
	}
	if e.ctxErr != nil {
		errs = append(errs, e.ctxErr)
	}
	return errs
}

// Describe adds the program host's details about the error to f.
func (e *functionError) Describe(f *state.Failure) {
	if e.failure == nil {
		return
	}

	f.TracebackText = e.failure.Traceback
	f.Input = e.failure.Input
	if e.failure.Errors != nil { // includes errors known only to the client's program
		f.KnownErrors = e.failure.Errors
	}

	if !e.failure.Exception.IsZero() {
		f.Exception = e.failure.Exception
	}
	f.Traceback = e.failure.PickledTraceback
}
