package parent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/wire"
)

// ExitError says how and why a program host has ended.
type ExitError struct {
	Program string         // its ID
	Name    string         // of the program, for people
	Pid     int            // of the process
	Reason  process.Reason // why it ended
	Code    int            // exit code; -1 when a signal ended it
	Signal  string         // name of that signal; "" none
	OOM     bool           // it probably ended for lack of memory
	Output  []string       // the last lines that it printed, oldest first
	Err     error          // why this worker has ended it; nil when it did not
}

// Error says what happened in one sentence, followed by the last lines that the process has
// printed.
func (e *ExitError) Error() string {
	text := fmt.Sprintf("program %q (process %d) ended on this worker: %s", e.Name, e.Pid, e.cause())
	if e.OOM && e.Reason != process.ReasonOOM {
		text += ", probably for lack of memory"
	}
	return text + process.QuoteLines(e.Output)
}

// Unwrap returns why this worker has ended the program host.
func (e *ExitError) Unwrap() error { return e.Err }

// Death describes the end for the scheduler.
func (e *ExitError) Death() *wire.WorkerDeath {
	d := &wire.WorkerDeath{ProgramName: e.Name, Reported: true, ExitCode: e.Code, Signal: e.Signal, OutOfMemory: e.OOM, LastLog: e.Output}
	if e.Err != nil {
		d.Cause = e.Err.Error()
	}
	return d
}

func (e *ExitError) cause() string {
	switch {
	case e.Err != nil:
		return e.Err.Error()
	case e.Reason == process.ReasonPanic:
		return "panic"
	case e.Signal != "":
		return "signal: " + e.Signal
	}
	return fmt.Sprintf("exit code %d", e.Code)
}

// StartError says why a program does not start on this worker.
type StartError struct {
	Program string // its ID
	Name    string // for people
	Err     error
	Output  []string // the last lines that it printed, oldest first
	// notProgram says that the program is not the cause, but this worker or a signal from
	// elsewhere.
	notProgram bool
}

// Error has the cause and the last lines that the process has printed.
func (e *StartError) Error() string {
	return fmt.Sprintf("program %q does not start on this worker: %v%s", e.Name, e.Err, process.QuoteLines(e.Output))
}

// Unwrap returns the cause.
func (e *StartError) Unwrap() error { return e.Err }

// Death describes the failure for the scheduler if the program may start at another time or on
// another worker, and is nil otherwise.
func (e *StartError) Death() *wire.WorkerDeath {
	passing := slices.ContainsFunc([]error{context.DeadlineExceeded, syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}, func(target error) bool {
		return errors.Is(e.Err, target)
	})
	if !passing && !e.notProgram {
		return nil
	}
	return &wire.WorkerDeath{ProgramName: e.Name, Reported: true, ExitCode: -1, LastLog: e.Output, Cause: "it did not start: " + e.Err.Error()}
}

// mayPass reports whether a start has failed for lack of something that may soon be there, such as
// processes. Then tasks wait for the next start: each one that fails counts as a death of the
// program.
func mayPass(startErr error) bool {
	e, ok := errors.AsType[*StartError](startErr)
	return ok && e.Death() != nil
}

// describeExit describes the end of the process, which has been reaped.
func (h *programHost) describeExit() *ExitError {
	exit := h.process.Exit()
	e := &ExitError{
		Program: h.program.id, Name: h.name, Pid: h.process.Pid(), Reason: exit.Reason(), Code: exit.Code, Signal: exit.Signal, Output: exit.Stderr,
	}
	if by := h.killedBy.Load(); by != nil {
		e.Reason, e.Err = by.reason, by.err
	}
	limit := h.heapLimit.Load()
	if e.Err != nil {
		limit = 0 // this worker has killed it
	}
	e.OOM = e.Reason == process.ReasonOOM || exit.OutOfMemory(limit)
	return e
}

// reportExit says that the process has ended, unless the worker has asked for that.
func (h *programHost) reportExit(e *ExitError) {
	switch {
	case e.Reason == process.ReasonShutdown:
	case h.isWorkers && h.programs.settings.Died != nil:
		h.programs.settings.Died(e)
	default:
		h.logger.Warn("a program has ended unexpectedly; the next task starts it again", "program", h.name, "pid", e.Pid,
			"cause", e.cause(), "oom", e.OOM, "after", time.Since(h.started).Round(time.Millisecond).String())
	}
}
