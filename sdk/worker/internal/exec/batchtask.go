package exec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

const (
	maxDetail         = 300 // bytes of wire.Outcome.Detail
	timeLimitExitCode = 124 // as in timeout(1)
)

// batchRun is the additional state of a run whose task belongs to a batch.
type batchRun struct {
	msg            wire.ComputeTask // a copy, because an in-process scheduler shares the original
	fillErr        error
	skipped        bool         // the run was cancelled before it started
	calls          atomic.Int64 // to Run.Invoke
	stdout, stderr capture

	longOutputBase    int64 // random, since a serial number can run more than once
	longOutputStopped atomic.Bool
	longOutputRefusal atomic.Pointer[string] // the scheduler's reason
	report            atomic.Pointer[command.Report]
}

// newBatchRun returns a run whose spec is the batch's template, filled in with the task's item.
func (e *Executor) newBatchRun(msg *wire.ComputeTask) *Run {
	b := &batchRun{msg: *msg, longOutputBase: 1 + int64(rand.Int32())}
	b.msg.RunSpec.Raw, b.fillErr = placeholder.Fill(msg.RunSpec.Raw, msg.Item.Task.Index, msg.Item.Fields)
	if b.fillErr != nil {
		b.msg.Program = "" // fail in the slot, not in a program host
	}

	r := e.newRun(&b.msg)
	r.batch = b
	b.stdout.flush = func(offset int64, chunk []byte) { r.sendLongOutput(0, offset, chunk) }
	b.stderr.flush = func(offset int64, chunk []byte) { r.sendLongOutput(1, offset, chunk) }
	return r
}

// checkStart returns the reason why the run must not start, if any.
func (b *batchRun) checkStart(ctx context.Context) error {
	if err := ctx.Err(); errors.Is(err, context.Canceled) {
		b.skipped = true
		return err
	}
	if b.fillErr != nil {
		return fmt.Errorf("cannot fill in the placeholders: %w", b.fillErr)
	}
	return nil
}

// beginCall discards the output of earlier calls when a worker class retries the task.
func (b *batchRun) beginCall() {
	if b.calls.Add(1) > 1 {
		b.stdout.reset()
		b.stderr.reset()
	}
}

// Item returns the task's item if it belongs to a batch, and otherwise nil.
func (r *Run) Item() *wire.BatchItem { return r.msg.Item }

// Output returns the writers that capture the output of a batch's task. They are safe for
// concurrent use and never fail, but wait for the scheduler to take long output.
// Both are nil for other tasks.
func (r *Run) Output() (stdout, stderr io.Writer) {
	if r.batch == nil {
		return nil, nil
	}
	return &r.batch.stdout, &r.batch.stderr
}

// SetCommandReport adds a command's report to the outcome of a batch's task.
func (r *Run) SetCommandReport(report command.Report) { r.batch.report.Store(&report) }

// LiveOutput returns the output from the given offsets. It is zero unless the run belongs
// to a batch and has started.
func (r *Run) LiveOutput(stdout, stderr int64) wire.LiveOutput {
	b := r.batch
	if b == nil || r.phase.Load() != phaseStarted {
		return wire.LiveOutput{}
	}

	// A retry by the worker class restarts the streams, so followers must see another run.
	retries := max(b.calls.Load()-1, 0)
	return wire.LiveOutput{
		Run:    r.msg.RunID ^ (retries << 48),
		Spill:  b.longOutputID(),
		Stdout: b.stdout.since(stdout),
		Stderr: b.stderr.since(stderr),
	}
}

// printResult appends the result of a batch's task to its output, instead of storing it.
func (r *Run) printResult(value any) {
	defer r.dropResult(value, nil)

	if r.msg.Runtime == command.Runtime {
		return
	}

	var err error
	if v, ok := value.(*Result); ok {
		value, err = values.As(v.Data, nil)
	}

	var line []byte
	if err == nil {
		line, err = runtimespec.ResultJSON(value)
	}

	switch {
	case err != nil:
		r.result.Failure = failureOf(fmt.Errorf("cannot print the task's result as JSON: %w", err))
	case value != nil || r.batch.stdout.isEmpty(): // a runtime that only prints has no result
		r.batch.stdout.writeLine(line)
	}
}

// addOutcome sets d.Outcome if the run belongs to a batch. The run failed with err, if any.
func (r *Run) addOutcome(d *state.Done, err error) {
	b := r.batch
	if b == nil || b.skipped {
		return
	}

	settings := &r.executor.settings
	outcome := &wire.Outcome{Task: r.msg.Item.Task, Start: d.Start, Stop: d.Stop, Host: settings.Host, Job: settings.Job}
	if r.interruptedByShutdown(d, err) {
		d.Failure = nil
		d.Reschedule = true

		outcome.Interrupted = true
		outcome.Shutdown = true
		outcome.Status = "interrupted"
		outcome.ExitCode = 1
	}

	if f := d.Failure; f != nil {
		outcome.Interrupted = errors.Is(r.ctx.Err(), context.Canceled)

		cmdErr := r.commandError(err)
		switch {
		case cmdErr.Status != "": // a time limit or a failed command
		case outcome.Interrupted:
			cmdErr = command.Error{ExitCode: 1, Status: "cancelled"}
		default:
			cmdErr = command.Error{ExitCode: 1, Status: "error", Detail: f.Text}
			b.stderr.writeLine([]byte(f.Text + "\n" + f.TracebackText))
		}

		outcome.ExitCode = cmdErr.ExitCode
		outcome.Status = cmdErr.Status
		outcome.Detail = firstLine(cmdErr.Detail)
	}

	if report := b.report.Load(); report != nil {
		addCommandReport(outcome, report)
	}

	b.addOutput(outcome)
	d.Outcome = outcome
}

// interruptedByShutdown reports whether a signal to the worker's job, or the stopping worker itself, ended the run.
func (r *Run) interruptedByShutdown(d *state.Done, err error) bool {
	if d.Reschedule {
		return errors.Is(err, command.ErrInterrupted)
	}
	return d.Failure != nil && errors.Is(r.ctx.Err(), context.Canceled) && r.executor.isClosed()
}

func addCommandReport(outcome *wire.Outcome, report *command.Report) {
	outcome.PeakMemory = report.PeakMemory
	outcome.Warning = firstLine(report.Warning)
	if report.OutOfMemory && outcome.Status != "" {
		outcome.Detail = `reserve more for each task with "gdask retry --memory"`
	}
}

// commandError returns the description of a time limit or a failed command, and otherwise zero.
func (r *Run) commandError(err error) command.Error {
	// A user-defined method of err may panic. setResult has already reported that.
	defer func() { _ = recover() }()

	if _, timedOut := errors.AsType[*timeoutError](err); timedOut {
		limit := strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(seconds(r.msg.Timeout).String())
		return command.Error{ExitCode: timeLimitExitCode, Status: "time limit of " + limit + " exceeded"}
	}
	if failed, ok := errors.AsType[*command.Error](err); ok {
		return *failed
	}
	return command.Error{}
}

// firstLine returns the first line of text, as valid UTF-8 of at most maxDetail bytes.
func firstLine(text string) string {
	text = strings.TrimSpace(text)
	if end := strings.IndexAny(text, "\r\n"); end >= 0 {
		text = text[:end]
	}

	text = strings.ToValidUTF8(text, "?")
	if len(text) > maxDetail {
		return strings.ToValidUTF8(text[:maxDetail-len("...")], "") + "..."
	}
	return strings.Clone(text) // the outcome must not keep a huge message alive
}
