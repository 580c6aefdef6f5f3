package message

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// pythonError is an error that Python clients see as an exception of the given class.
type pythonError struct{ class, text string }

// Error implements error.
func (e *pythonError) Error() string { return e.text }

// PythonError returns an error that Python clients see as an exception of the given
// class. The class is either a builtin such as "ValueError" or a name qualified by its
// module.
func PythonError(class, format string, args ...any) error {
	return &pythonError{class: class, text: fmt.Sprintf(format, args...)}
}

// Failure converts an error to Dask's response for a failed request. Errors from another
// peer are forwarded unchanged.
func Failure(err error) *wire.Failure {
	class := "Exception"
	var remote *wire.RemoteError
	var py *pythonError
	switch {
	case errors.As(err, &remote) && !remote.Exception.IsNil():
		f := failure(remote.Exception, remote.ExceptionText, remote.Traceback)
		f.KnownErrors = remote.KnownErrors
		return f
	case errors.As(err, &py):
		class = py.class
	case errors.Is(err, context.DeadlineExceeded):
		class = "TimeoutError"
	}

	exception := pickle.Error(class, err.Error())
	var pickler wire.Pickler
	if errors.As(err, &pickler) {
		exception = pickler.Pickle()
	}

	f := failure(wire.BytesOpaque(exception), err.Error(), "")
	f.KnownErrors = knownerrors.Encode(err)
	return f
}

func failure(exception wire.Opaque, text, traceback string) *wire.Failure {
	return &wire.Failure{Status: "uncaught-error", Exception: exception, ExceptionText: text, TracebackText: traceback}
}
