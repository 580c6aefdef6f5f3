package exec

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

var errStillRuns = errors.New("the function ignored cancellation and is still running")

// timeoutError is the error for a run that exceeded its timeout.
type timeoutError struct {
	timeout float64 // in seconds
	cause   error   // error returned by the function, or nil
}

// reportedTimeout matches the start of a program host's error that already reports the
// timeout. Such errors arrive as strings, and programs built with older releases write
// "passed".
var reportedTimeout = lazyregexp.New(`^(timeout of \S+ s (exceeded|passed)(: |$)|context deadline exceeded$)`)

// TimeoutError returns the error for a run that exceeded its timeout. The cause is the
// function's own error, or nil. Its methods are user code that may panic, so they are not
// called until setResult can recover.
func (r *Run) TimeoutError(cause error) error { return &timeoutError{r.msg.Timeout, cause} }

func (e *timeoutError) Error() string {
	if _, nested := errors.AsType[*timeoutError](e.cause); nested {
		return e.cause.Error()
	}

	message := fmt.Sprintf("timeout of %v s exceeded", e.timeout)
	if e.cause == nil {
		return message
	}

	if detail := reportedTimeout().ReplaceAllString(e.cause.Error(), ""); detail != "" {
		return message + ": " + detail
	}
	return message
}

func (e *timeoutError) Unwrap() []error {
	if e.cause == nil {
		return []error{context.DeadlineExceeded}
	}
	return []error{context.DeadlineExceeded, e.cause}
}

// failureOf converts a run's error to a Failure. After a timeout, Python clients see the
// timeout too, rather than the exception that the function eventually raised.
func failureOf(err error) *state.Failure {
	f := NewFailure(err.Error(), err)
	if _, timedOut := errors.AsType[*timeoutError](err); timedOut {
		f.KnownErrors = knownerrors.Join(knownerrors.Encode(context.DeadlineExceeded), f.KnownErrors)
		f.Exception = wire.StringOpaque(f.Text)
		f.Traceback = wire.Opaque{}
	}
	return f
}
