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

// An ExitError describes how and why a program host exited.
type ExitError struct {
	Program string         // program ID
	Name    string         // display name of the program
	Pid     int            // process ID
	Reason  process.Reason // why it exited
	Code    int            // exit code, or -1 if killed by a signal
	Signal  string         // name of the signal, if any
	OOM     bool           // the process probably ran out of memory
	Output  []string       // last lines of output, oldest first
	Err     error          // why the worker killed it, or nil if it did not
}

// Error returns a one-line summary followed by the last lines of the process's output.
func (e *ExitError) Error() string {
	text := fmt.Sprintf("program %q (process %d) exited on this worker: %s", e.Name, e.Pid, e.cause())
	if e.OOM && e.Reason != process.ReasonOOM {
		text += " (probably out of memory)"
	}
	return text + process.QuoteLines(e.Output)
}

// Unwrap returns the reason that the worker killed the program host, if any.
func (e *ExitError) Unwrap() error { return e.Err }

// Death returns the exit report for the scheduler.
func (e *ExitError) Death() *wire.WorkerDeath {
	d := &wire.WorkerDeath{
		ProgramName: e.Name,
		Reported:    true,
		ExitCode:    e.Code,
		Signal:      e.Signal,
		OutOfMemory: e.OOM,
		LastLog:     e.Output,
	}
	if e.Err != nil {
		d.Cause = e.Err.Error()
	}
	if exceeded, ok := errors.AsType[*memoryLimitError](e.Err); ok {
		d.UsedBytes = exceeded.total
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

// A StartError describes why a program failed to start on this worker.
type StartError struct {
	Program string // program ID
	Name    string // display name of the program
	Err     error
	Output  []string // last lines of output, oldest first

	// notProgram is set if the failure was caused by the worker or an external signal
	// rather than by the program.
	notProgram bool
}

// Error returns the cause followed by the last lines of the process's output.
func (e *StartError) Error() string {
	return fmt.Sprintf("program %q failed to start on this worker: %v%s", e.Name, e.Err, process.QuoteLines(e.Output))
}

// Unwrap returns the cause.
func (e *StartError) Unwrap() error { return e.Err }

// Death returns a report for the scheduler if the program might start later or on another
// worker. Otherwise it returns nil.
func (e *StartError) Death() *wire.WorkerDeath {
	transientErrs := []error{context.DeadlineExceeded, syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}
	transient := slices.ContainsFunc(transientErrs, func(target error) bool { return errors.Is(e.Err, target) })
	if !transient && !e.notProgram {
		return nil
	}

	return &wire.WorkerDeath{
		ProgramName: e.Name,
		Reported:    true,
		ExitCode:    -1,
		LastLog:     e.Output,
		Cause:       "failed to start: " + e.Err.Error(),
	}
}

// isTransient reports whether startErr may be transient, such as a process limit. Tasks then
// wait for the next attempt, and each failed attempt counts as a death of the program.
func isTransient(startErr error) bool {
	e, ok := errors.AsType[*StartError](startErr)
	return ok && e.Death() != nil
}

// describeExit returns an ExitError for the process, which must have been reaped.
func (h *programHost) describeExit() *ExitError {
	exit := h.process.Exit()

	// Shells and sandboxes report their child's signal as 128 plus its number, and nothing else can see the child's status.
	if signal := exit.Code - 128; h.taskPid != h.process.Pid() && signal > 0 && signal < 32 {
		exit.Code = -1
		exit.Signal = syscall.Signal(signal).String()
	}

	e := &ExitError{
		Program: h.program.id,
		Name:    h.name,
		Pid:     h.taskPid,
		Reason:  exit.Reason(),
		Code:    exit.Code,
		Signal:  exit.Signal,
		Output:  exit.Stderr,
	}

	if kill := h.killedBy.Load(); kill != nil {
		e.Reason = kill.reason
		e.Err = kill.err
	}

	e.OOM = e.Reason == process.ReasonOOM || exit.OutOfMemory(0)
	return e
}

// reportExit reports the process's exit unless the worker requested it.
func (h *programHost) reportExit(e *ExitError) {
	switch {
	case e.Reason == process.ReasonShutdown:
	case h.permanent && h.programs.settings.Died != nil:
		h.programs.settings.Died(e)
	default:
		h.logger.Warn("program exited unexpectedly; the next task will restart it", "program", h.name, "pid", e.Pid,
			"cause", e.cause(), "oom", e.OOM, "after", time.Since(h.started).Round(time.Millisecond).String())
	}
}
