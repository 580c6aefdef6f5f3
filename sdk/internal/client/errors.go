package client

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

// ErrClosed is returned for futures whose client has been closed.
var ErrClosed = errors.New("client: closed; create a new client")

// ErrReleased is returned for futures that have been released.
var ErrReleased = errors.New("client: future already released; read its result before releasing it")

// A TaskError reports that a task's function returned an error or panicked.
type TaskError struct {
	// Key identifies the task that failed, which may be a dependency of the future's own task.
	Key wire.Key

	// Message is the error message.
	Message string

	// Stack is the panic stack trace or Python traceback, if any.
	Stack string

	// Exception is the encoded error. Python workers send a pickle.
	Exception wire.Opaque

	known []error
}

// NewTaskError returns the error that a worker's report would become. knownErrors is a result of knownerrors.Encode.
func NewTaskError(key wire.Key, message, stack string, knownErrors []byte) *TaskError {
	return &TaskError{
		Key:       key,
		Message:   message,
		Stack:     stack,
		Exception: wire.StringOpaque(message),
		known:     knownerrors.Decode(knownErrors),
	}
}

// Error returns the task's key and the message, plus the source location for a panic. If
// the function returned another task's error unchanged, only the task that originally
// failed is named.
func (e *TaskError) Error() string {
	for _, known := range e.known {
		if _, isTaskErr := errors.AsType[*TaskError](known); isTaskErr && known.Error() == e.Message {
			return e.Message
		}
	}

	message := strings.TrimPrefix(e.Message, "task: ") // the package prefix is redundant here
	if location := panicLocation(e.Stack); location != "" {
		return fmt.Sprintf("task %s: %s (%s)", e.Key, message, location)
	}
	return fmt.Sprintf("task %s: %s", e.Key, message)
}

// panicLocation returns the file and line of the panic in a stack trace, or "" if it is not
// the trace of a Go panic.
func panicLocation(stack string) string {
	_, frames, _ := strings.Cut("\n"+stack, "\npanic(") // workers strip the frames above this one
	_, frames, _ = strings.Cut(frames, "\n\t")          // skip the location of panic itself

	for {
		_, next, _ := strings.Cut(frames, "\n") // each frame is two lines: function, then location
		function, rest, ok := strings.Cut(next, "\n\t")
		if !ok {
			return ""
		}
		frames = rest

		// Skip runtime frames, such as bounds checks.
		if !strings.HasPrefix(function, "runtime.") {
			location, _, _ := strings.Cut(rest, "\n")
			location, _, _ = strings.Cut(location, " +0x")
			return location
		}
	}
}

// Unwrap returns the errors that the function's error matched, limited to those
// registered in both processes.
func (e *TaskError) Unwrap() []error { return e.known }

// A KilledWorkerError reports that workers died while running a task more times than the
// scheduler's allowed-failures option permits.
type KilledWorkerError struct {
	Task *TaskError

	// Attempts lists the workers that died while running the task, in order. Only gdask
	// schedulers report it.
	Attempts []WorkerDeath
}

// WorkerDeath describes a worker that died while running a task: its name and address,
// its exit code or signal, whether it ran out of memory, and its last log lines.
type WorkerDeath = wire.WorkerDeath

// Error returns the scheduler's message, which names the task and the last worker.
func (e *KilledWorkerError) Error() string {
	text := e.Task.Message
	if !strings.Contains(text, e.Task.Key.Short()) {
		text = e.Task.Error()
	}

	if slices.ContainsFunc(e.Attempts, wroteToReadOnlyMemory) {
		text += "\nA goroutine wrote to read-only memory, probably a large argument; copy the argument first, " +
			"or register the function with gdask.Define, which does that"
	}
	return text
}

// wroteToReadOnlyMemory recognizes the Go runtime's report of SEGV_ACCERR. A worker can only recover
// from that fault in the task's own goroutine.
func wroteToReadOnlyMemory(d WorkerDeath) bool {
	return slices.ContainsFunc(d.LastLog, func(line string) bool {
		return strings.Contains(line, "SIGSEGV: segmentation violation code=0x2")
	})
}

// Unwrap returns e.Task.
func (e *KilledWorkerError) Unwrap() error { return e.Task }

// A CancelledError reports that a future was cancelled, by this client or another, or
// that the scheduler no longer knows its key.
type CancelledError struct {
	Key    wire.Key
	Reason string // such as "user", "lost dependencies", or "lost-data" after a scheduler restart
	Msg    string // additional detail, if any
}

// Error returns a message with the key and the reason.
func (e *CancelledError) Error() string {
	text := fmt.Sprintf("%s cancelled for reason: %s", e.Key, e.Reason)
	if e.Msg != "" {
		text += ": " + e.Msg
	}
	return text
}

// A FuturesCancelledError reports that some of the futures being waited for were cancelled.
type FuturesCancelledError struct {
	ByReason map[string][]wire.Key
	errs     []error
}

// Error returns the number of futures cancelled for each reason and lists the first ten.
func (e *FuturesCancelledError) Error() string {
	var text strings.Builder
	text.WriteString("futures were cancelled")

	for _, reason := range slices.Sorted(maps.Keys(e.ByReason)) {
		keys := e.ByReason[reason]
		fmt.Fprintf(&text, "; reason %s (%d):", reason, len(keys))

		for i, k := range keys {
			if i == 10 {
				fmt.Fprintf(&text, " and %d more", len(keys)-i)
				break
			}
			text.WriteString(" " + k.Short())
		}
	}

	return text.String()
}

// Unwrap returns the [*CancelledError] of each future.
func (e *FuturesCancelledError) Unwrap() []error { return e.errs }

// A ConnectionError reports that a future's client lost its connection to the scheduler
// and could not reconnect in time.
type ConnectionError struct {
	Address string
	Err     error // why the connection broke and why the last reconnect attempt failed
}

// Error returns a message with the scheduler's address and the cause.
func (e *ConnectionError) Error() string {
	return fmt.Sprintf("lost connection to scheduler %s: %v", e.Address, e.Err)
}

// Unwrap returns e.Err.
func (e *ConnectionError) Unwrap() error { return e.Err }

// exceptionText returns a message for an exception that was sent without one.
func exceptionText(o wire.Opaque) string {
	if err, ok := o.Ref.(error); ok {
		return err.Error()
	}

	if msgp.NextType(o.Raw) == msgp.StrType {
		if s, _, err := msgp.ReadStringBytes(o.Raw); err == nil {
			return s
		}
	}
	return fmt.Sprintf("undecodable error (%d bytes, %d frames)", len(o.Raw), len(o.Frames))
}
