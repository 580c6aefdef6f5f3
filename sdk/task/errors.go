package task

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"

	"github.com/gdask/gdask/sdk/helper/suggest"
)

// ErrReschedule can be returned by a function, directly or wrapped, to return its task to
// the scheduler, which may run it on another worker.
var ErrReschedule = errors.New("task: reschedule")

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
		return "an argument of the function cannot be read any more: " + e.ReadError.Error()
	}
	if e.SharedMemory {
		return "the function has written into an argument, or into another value that this process shares with others; " +
			"copy the value first, for instance with slices.Clone, and change the copy"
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
		return fmt.Sprintf("task: function %q is %s in the program %s, and has other parameters or another result at the caller; "+
			"build both from the same source", e.Name, e.Have.Signature(), executable())
	}
	if similar := suggest.DidYouMean(e.Name, e.Known); similar != "" {
		return fmt.Sprintf("task: the program %s has no function %q%s", executable(), e.Name, similar)
	}
	return fmt.Sprintf("task: the program %s, which should run function %q, has no function of that name; "+
		"register it in the declaration of a package variable, and begin main with cluster.Main or gdask.Main: "+
		"then workers of every kind run the functions of your program", executable(), e.Name)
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
