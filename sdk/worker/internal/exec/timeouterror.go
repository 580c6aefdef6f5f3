package exec

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

var errStillRunning = errors.New("the function ignored cancellation and is still running")

// timeoutNoteAnnotation is set by sdk/python/gdask/taskoptions.py.
const timeoutNoteAnnotation = "gdask-timeout-note"

// timeoutError is the error for a run that exceeded its timeout.
type timeoutError struct {
	key     wire.Key
	timeout float64 // in seconds
	note    string  // the client's explanation of what the timeout covers; usually empty
	cause   error   // error returned by the function, or nil
	stack   Stack   // where a Python function was
}

// hostTimeoutText matches the start of a timeout error from a program host that sends no knownerrors.TaskTimeout,
// such as one that uses gdask_program.
var hostTimeoutText = lazyregexp.New(`^timeout of \S+ s (exceeded|passed)(: |$)`)

// TimeoutError returns the error for a run that exceeded its timeout. The cause is the
// function's own error, or nil. Its methods are user code that may panic, so they are not
// called until setResult can recover.
func (r *Run) TimeoutError(cause error) error {
	e := &timeoutError{key: r.key, timeout: r.msg.Timeout, cause: cause}
	if note, ok := r.msg.Annotations.Field(timeoutNoteAnnotation); ok {
		e.note = note.Text()
	}
	if r.limit != nil && r.limit.stack.Load() != nil {
		e.stack = *r.limit.stack.Load()
		e.cause = nil // only a consequence of the interrupt
	}
	return e
}

func (e *timeoutError) Error() string {
	message := fmt.Sprintf("timeout of %v s exceeded", e.timeout)
	if e.note != "" {
		message += " (" + e.note + ")"
	}
	if e.cause == nil {
		return message
	}

	detail := e.cause.Error()
	if errors.Is(e.cause, knownerrors.TaskTimeout{Key: string(e.key)}) {
		return detail // it already reports this timeout
	}

	detail = hostTimeoutText().ReplaceAllString(detail, "")
	if detail == "" || detail == context.DeadlineExceeded.Error() {
		return message
	}
	return message + ": " + detail
}

func (e *timeoutError) Unwrap() []error {
	errs := []error{context.DeadlineExceeded, knownerrors.TaskTimeout{Key: string(e.key)}}
	if e.cause != nil {
		errs = append(errs, e.cause)
	}
	return errs
}

// failureOf converts a run's error to a Failure. After a timeout, Python clients see the
// timeout too, rather than the exception that the function eventually raised.
func failureOf(err error) *state.Failure {
	f := NewFailure(err.Error(), err)
	if e, timedOut := errors.AsType[*timeoutError](err); timedOut {
		f.KnownErrors = knownerrors.Join(knownerrors.Encode(context.DeadlineExceeded), f.KnownErrors)
		f.Exception = wire.BytesOpaque(e.pickle(f.Text))
		f.Traceback = e.stack.Pickled
		f.TracebackText = cmp.Or(e.stack.Text, f.TracebackText)
	}
	return f
}

// timeoutException is a Python expression for the exception. Dask's own client may lack the gdask package.
const timeoutException = `getattr(__import__("sys").modules.get("gdask"), "TaskTimeoutError", TimeoutError)(text)`

func (e *timeoutError) pickle(text string) []byte {
	if e.stack.Text != "" && e.stack.Pickled.IsZero() {
		text += " in:\n" + e.stack.Text
	}

	names := pickle.Dict(map[string]pickle.Value{"text": pickle.Text(text)})
	attributes := map[string]pickle.Value{"stack": pickle.Text(e.stack.Text)}
	return pickle.Call("builtins", "eval", pickle.Text(timeoutException), names).WithAttributes(attributes).Bytes()
}
