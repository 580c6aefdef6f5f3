package supervise

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/helper/process"
)

// ExitError describes how and why a process exited.
type ExitError struct {
	Name     string         // description of the process, such as `plugin "mycustom"`
	Address  string         // address it was serving on, if any
	Pid      int            // 0 if it never started
	Reason   process.Reason // why it exited
	Code     int            // exit code; -1 if terminated by a signal
	Signal   string         // name of the terminating signal, if any
	OOM      bool           // whether it probably ran out of memory
	Stderr   []string       // last lines of output, oldest first
	Restart  bool           // whether it will be restarted
	Expected bool           // whether it was asked to stop or had finished its work
	Err      error          // error reported by the process itself, if any
}

// Error returns a one-line summary followed by the process's last lines of output.
func (e *ExitError) Error() string {
	var b strings.Builder
	b.WriteString(e.Name)
	if e.Pid != 0 {
		fmt.Fprintf(&b, " (pid %d)", e.Pid)
	}
	b.WriteString(" exited unexpectedly: " + e.cause())

	if e.OOM && e.Reason != process.ReasonOOM {
		b.WriteString(", probably out of memory")
	}
	if e.Err != nil {
		b.WriteString(": " + e.Err.Error())
	}
	return b.String() + process.QuoteLines(e.Stderr)
}

// Unwrap returns the error reported by the process itself.
func (e *ExitError) Unwrap() error { return e.Err }

func (e *ExitError) cause() string {
	switch {
	case e.Reason == process.ReasonOOM:
		return "memory limit exceeded"
	case e.Reason == process.ReasonFrozen:
		return "process was frozen"
	case e.Reason == process.ReasonGaveUp:
		return "process gave up"
	case e.Signal != "":
		return "signal: " + e.Signal
	case e.Reason == process.ReasonPanic:
		return "panic"
	case e.Pid == 0:
		return "failed to start"
	}

	return fmt.Sprintf("exit code %d", e.Code)
}

// PermanentError is returned by Launch when retrying would not help. The supervisor stops
// with this error regardless of its policy.
type PermanentError struct{ Err error }

// Error returns the message of the underlying error.
func (e *PermanentError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *PermanentError) Unwrap() error { return e.Err }

// describeExit builds the ExitError for an unexpected exit. p must have exited.
func (s *Supervisor) describeExit(p Instance, reason exitReason) *ExitError {
	exit := p.Exit()
	e := &ExitError{
		Name:     s.settings.Name,
		Address:  p.Address(),
		Pid:      p.Pid(),
		Reason:   reason.cause,
		Code:     exit.Code,
		Signal:   exit.Signal,
		Stderr:   exit.Stderr,
		Err:      reason.err,
		Expected: reason.clean,
	}
	if reason.err != nil && reason.killed && e.Reason == "" { // we killed it, so its exit status is meaningless
		e.Reason = process.ReasonGaveUp
		e.Code = -1
		e.Signal = ""
	}

	if e.Reason == "" {
		e.Reason = exit.Reason()
	}

	e.OOM = e.Reason == process.ReasonOOM || exit.OutOfMemory(0)
	return e
}

// failedStart builds the ExitError for a failed start.
func failedStart(name string, err error) *ExitError {
	e := &ExitError{Name: name, Reason: process.ReasonStart, Code: -1, Err: err}
	failure, ok := errors.AsType[*process.StartError](err)
	if !ok {
		return e
	}

	e.Reason = failure.Reason
	e.Pid = failure.Pid
	e.Stderr = failure.Stderr

	if failure.Exit != nil {
		e.Code = failure.Exit.Code
		e.Signal = failure.Exit.Signal
		e.OOM = failure.Exit.OutOfMemory(0)
	}
	return e
}

// diedWhileStarting reports whether a start failed because the process exited on its own
// after the handshake. A worker receives tasks as soon as it registers, so a task may be
// to blame, and this counts as an ordinary exit.
func diedWhileStarting(err error) bool {
	failure, ok := errors.AsType[*process.StartError](err)
	return ok && failure.Exit != nil
}
