package failure

import (
	"fmt"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// InputUnreadable returns the cause for a task whose worker could not read an input held
// by another worker. e is the worker's error report for that input, and why explains why
// the task cannot run where the input is.
func InputUnreadable(k, input wire.Key, worker, reason string, e *wire.TaskErred) *Cause {
	note := fmt.Sprintf("worker %s could not read %v, an input of task %v; %s", worker, input, k, reason)
	return &Cause{
		Key:           k,
		Exception:     withNote(e.Exception, note),
		Traceback:     e.Traceback,
		ExceptionText: e.ExceptionText + ": " + note,
		TracebackText: e.TracebackText,
		KnownErrors:   e.KnownErrors,
	}
}

// withNote attaches a note that Python prints below the exception. An exception in an
// unrecognized format is returned unchanged.
func withNote(exception wire.Opaque, note string) wire.Opaque {
	pickled := []byte(exception.Text())
	if len(exception.Frames) == 2 { // Dask serializes bytes as a header frame and a data frame
		pickled = exception.Frames[1]
	}
	if pickle.Inspect(pickled).Class == "" {
		return exception
	}
	return wire.BytesOpaque(pickle.Load(pickled).WithNotes(note).Bytes())
}
