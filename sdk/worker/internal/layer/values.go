package layer

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// NewValue returns the encoding of o in a message, which is nil if o is.
func NewValue(o wire.Opaque) *Value {
	if o.IsNil() {
		return nil
	}
	return &Value{Data: o.Raw, Frames: o.Frames}
}

// Clone returns a copy of v that shares no memory with it.
func (v *Value) Clone() *Value {
	if v == nil {
		return nil
	}

	copied := &Value{Data: bytes.Clone(v.Data)}
	for _, frame := range v.Frames {
		copied.Frames = append(copied.Frames, bytes.Clone(frame))
	}
	return copied
}

// Opaque reverses [NewValue].
func (v *Value) Opaque() wire.Opaque {
	if v == nil || len(v.Data) == 0 {
		return wire.Opaque{Raw: msgp.AppendNil(nil)}
	}
	return wire.Opaque{Raw: v.Data, Frames: v.Frames}
}

// CheckSize returns an error if a value of the given size does not fit into a message.
func CheckSize(size int64) error {
	if size > MaxData {
		return fmt.Errorf("%s cannot be copied to or from a layer, because the limit is %s; "+
			"set engine: own for the worker class that reads it", units.FormatBytes(size), units.FormatBytes(MaxData))
	}
	return nil
}

// NewError describes err for the peer. It returns nil if err is nil.
func NewError(err error) (e *Error) {
	if err == nil {
		return nil
	}

	defer func() { // the error's methods may be user code
		if p := recover(); p != nil {
			e = &Error{Text: fmt.Sprintf("%s (in a method of error type %T)", task.NewPanicError(p), err)}
		}
	}()

	failure := exec.NewFailure(err.Error(), err)
	e = &Error{
		Text:       failure.Text,
		Traceback:  failure.TracebackText,
		Reschedule: errors.Is(err, task.ErrReschedule),
		Known:      failure.KnownErrors,
	}

	if failed, ok := errors.AsType[*command.Error](err); ok {
		e.ExitCode = failed.ExitCode
	}
	return e
}

// Decode returns the error that e describes, or nil if e is nil. It wraps cause, which may be nil.
func (e *Error) Decode(cause error) error {
	if e == nil {
		return nil
	}
	return &peerError{sent: e, cause: cause}
}

// peerError is an error from the other end of a connection.
type peerError struct {
	sent  *Error
	cause error
}

// Error implements error.
func (e *peerError) Error() string {
	if e.sent.Text == "" {
		return "worker class failed without an error message"
	}
	return e.sent.Text
}

// Unwrap returns the cause, and the errors that both processes know.
func (e *peerError) Unwrap() []error {
	var errs []error
	if e.cause != nil {
		errs = append(errs, e.cause)
	}
	if e.sent.Reschedule {
		errs = append(errs, task.ErrReschedule)
	}

	errs = append(errs, knownerrors.Decode(e.sent.Known)...)
	if e.sent.ExitCode != 0 { // last, since the others have more detail
		errs = append(errs, &command.Error{ExitCode: e.sent.ExitCode, Status: e.Error()})
	}
	return errs
}

// Describe adds the peer's details to f. A wrapped Python exception reaches the client, as it
// does from a class in the engine's process.
func (e *peerError) Describe(f *state.Failure) {
	f.TracebackText = e.sent.Traceback
	f.KnownErrors = knownerrors.Join(f.KnownErrors, e.sent.Known)

	if cause, ok := errors.AsType[exec.Describer](e.cause); ok {
		cause.Describe(f)
	}
}
