package task

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// ErrReschedule can be returned by a function, directly or wrapped, to return its task to
// the scheduler, which may run it on another worker.
var ErrReschedule = errors.New("task: reschedule")

// nestedError omits the package prefix from an error that is wrapped by another error of
// this package.
type nestedError struct{ err error }

func (e nestedError) Error() string { return strings.TrimPrefix(e.err.Error(), "task: ") }
func (e nestedError) Unwrap() error { return e.err }

// PanicError is the error for a task whose function panicked.
type PanicError struct {
	// Value is the value passed to panic, formatted as a string.
	Value string

	// Stack is the goroutine's stack trace at the time of the panic.
	Stack string

	// SharedMemory reports whether the function wrote to memory that is shared with other
	// processes.
	SharedMemory bool

	// ReadError is set if the panic was caused by a failure to read a disk-backed argument.
	ReadError error
}

// Error implements error.
func (e *PanicError) Error() string {
	if e.ReadError != nil {
		return "failed to read a function argument: " + e.ReadError.Error()
	}
	if e.SharedMemory {
		return "function modified an argument or another value that is shared with other processes; " +
			"copy the value first, for example with slices.Clone, and modify the copy"
	}
	return "panic: " + e.Value
}

// Unwrap returns ReadError.
func (e *PanicError) Unwrap() error { return e.ReadError }

// UnknownFunctionError is returned for a call that this program cannot run, because the
// function is not registered or has a different signature.
type UnknownFunctionError struct {
	Name string    // name of the requested function
	Want uint64    // the caller's signature hash
	Have *Function // the function registered under that name, or nil

	// Known lists all of this program's functions. It is only set if Have is nil.
	Known []string
}

// Error returns a message that identifies the program and suggests a fix.
func (e *UnknownFunctionError) Error() string {
	if e.Have != nil {
		return fmt.Sprintf("task: function %q is %s in program %s, but the caller uses a different signature; "+
			"build both from the same source", e.Name, e.Have.Signature(), executable())
	}
	if similar := textutil.DidYouMean(e.Name, e.Known); similar != "" {
		return fmt.Sprintf("task: program %s has no function %q%s", executable(), e.Name, similar)
	}

	return fmt.Sprintf("task: program %s has no function %q; register it in a package-level variable declaration, and "+
		"call cluster.Main or gdask.Main at the start of main so that any worker can run your program's functions",
		executable(), e.Name)
}

// executable returns this program's path and build version.
func executable() string {
	path, err := os.Executable()
	if err != nil {
		path = os.Args[0]
	}

	info, ok := debug.ReadBuildInfo()
	if !ok {
		return path
	}

	var text strings.Builder
	text.WriteString(path + " (" + info.Main.Path + " " + info.Main.Version)

	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			text.WriteString(" " + s.Value)
		}
	}
	return text.String() + ", " + info.GoVersion + ")"
}
