package wire

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

// Failure is the response to a failed request.
type Failure struct {
	Status        string `msg:"status"` // "uncaught-error"
	Exception     Opaque `msg:"exception"`
	Traceback     Opaque `msg:"traceback"`
	ExceptionText string `msg:"exception_text"`
	TracebackText string `msg:"traceback_text"`

	// KnownErrors holds the wrapped errors that errors.Is and errors.As can match,
	// encoded by package knownerrors. gdask only.
	KnownErrors []byte `msg:"gdask_errors,omitempty"`
}

// EachOpaque implements Carrier.
func (z *Failure) EachOpaque(f func(*Opaque)) {
	f(&z.Exception)
	f(&z.Traceback)
}

func (z *Failure) remote(op, address string) *RemoteError {
	return &RemoteError{
		Op:            op,
		Address:       address,
		ExceptionText: z.ExceptionText,
		Traceback:     z.TracebackText,
		Exception:     z.Exception,
		KnownErrors:   z.KnownErrors,
	}
}

// FailureOf returns the response that reports err. If err is a [Pickler], Python receives
// its pickled exception; otherwise it receives an Exception with the error message.
func FailureOf(err error) *Failure {
	f := &Failure{
		Status:        "uncaught-error",
		ExceptionText: err.Error(),
		Exception:     StringOpaque(err.Error()),
		KnownErrors:   knownerrors.Encode(err),
	}
	if p, ok := err.(Pickler); ok {
		f.Exception = BytesOpaque(p.Pickle())
	}
	return f
}

// KnownErrorsField is the name of Failure.KnownErrors on the wire.
const KnownErrorsField = "gdask_errors"

// KnownErrors returns the wrapped errors in a failure response, for use with errors.Is
// and errors.As.
func KnownErrors(response Opaque) []error {
	field, _ := response.Field(KnownErrorsField)
	b, _, err := msgp.ReadBytesZC(field.Raw)
	if err != nil {
		return nil // no known errors
	}
	return knownerrors.Decode(b)
}

// Pickler is an error that maps to a specific Python exception.
type Pickler interface{ Pickle() []byte }
