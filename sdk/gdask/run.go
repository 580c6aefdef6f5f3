package gdask

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// RunOptions controls where [Run] calls a function. The zero value selects all workers.
type RunOptions struct {
	// Workers lists worker addresses or names. If nil, the function runs on all workers.
	Workers []string

	// Nanny runs the function in the workers' nannies instead.
	Nanny bool

	// NoWait makes Run return as soon as the function has started, without its results.
	NoWait bool
}

// A RunError reports the failure of a plugin, or of a function called by [Run] or
// [RunOnScheduler].
type RunError struct {
	Where string // worker or scheduler address
	Text  string
	Stack string // panic stack trace, if any

	known []error
}

// Unwrap returns the registered errors that the original error matched; see [RegisterError].
func (e *RunError) Unwrap() []error { return e.known }

// Error returns the error message, prefixed with the address.
func (e *RunError) Error() string { return e.Where + ": " + e.Text }

// RunErrors holds the errors from a call to [Run], keyed by worker address. Errors from
// the function itself have type [*RunError].
type RunErrors struct{ Errors map[string]error }

// Error lists the errors, sorted by address.
func (e *RunErrors) Error() string {
	var messages []string
	for _, address := range slices.Sorted(maps.Keys(e.Errors)) {
		messages = append(messages, e.Errors[address].Error())
	}
	return fmt.Sprintf("gdask: run failed on %s: %s", units.Count(len(messages), "worker"), strings.Join(messages, "; "))
}

// Unwrap returns the individual errors.
func (e *RunErrors) Unwrap() []error { return slices.Collect(maps.Values(e.Errors)) }

// Run calls f directly on every worker, bypassing task scheduling, and returns the
// results keyed by worker address. The function can use [CurrentWorker], or
// [CurrentNanny] if it runs in a nanny.
//
// If f fails on some workers, Run returns the results from the others along with a
// [*RunErrors].
func Run[R any](ctx context.Context, c *Client, f *Function[R], o RunOptions, args ...any) (map[string]R, error) {
	fields, err := f.runRequest(o, args)
	if err != nil {
		return nil, err
	}

	c.printing.showOutput(f.programID())

	if o.Workers != nil {
		addresses, err := c.addressesOf(ctx, o.Workers)
		if err != nil {
			return nil, err
		}
		fields = append(fields, "workers", addresses)
	}

	replies, err := c.client.Call(ctx, "broadcast", fields...)
	if err != nil {
		return nil, fmt.Errorf("gdask: run %q: %w", f.name, err)
	}

	results := map[string]R{}
	failed := &RunErrors{Errors: map[string]error{}}
	err = replies.Each(func(address string, reply wire.Opaque) {
		err := runError(address, reply)
		if err == nil && !o.NoWait {
			results[address], err = runResult[R](address, reply)
		}
		if err != nil {
			failed.Errors[address] = err
			delete(results, address)
		}
	})
	if err != nil {
		return results, err
	}

	if len(failed.Errors) > 0 {
		return results, failed
	}
	return results, nil
}

// runRequest returns the fields of the broadcast request that calls f on the workers.
func (f *Function[R]) runRequest(o RunOptions, args []any) ([]any, error) {
	fields, err := f.encodeCall(hook.CallField, args)
	if err != nil {
		return nil, err
	}
	m, err := wire.NewRequest("run", append(fields, "wait", !o.NoWait)...)
	return []any{"msg", m.Map, "nanny", o.Nanny, "on_error", "return_text"}, err
}

// RunOnScheduler calls f in the scheduler's process. The scheduler must be running the
// same executable as the caller, which is the case for clusters that the program started
// itself. The function can use [CurrentScheduler].
func RunOnScheduler[R any](ctx context.Context, c *Client, f *Function[R], args ...any) (R, error) {
	var zero R
	fields, err := f.encodeCall(hook.CallField, args)
	if err != nil {
		return zero, err
	}

	reply, err := c.client.Call(ctx, "run_function", append(fields, "wait", true)...)
	if err != nil {
		return zero, fmt.Errorf("gdask: run %q on the scheduler: %w", f.name, err)
	}
	if err := runError(c.SchedulerAddress(), reply); err != nil {
		return zero, err
	}
	return runResult[R](c.SchedulerAddress(), reply)
}

// runResult extracts the function's result from a worker, nanny or scheduler response.
func runResult[R any](address string, reply wire.Opaque) (R, error) {
	result, _ := reply.Field("result")
	return decodeAs[R](result.CloneFrames(), func() string { return "result from " + address })
}

// runError extracts the function's error, if any, from a worker, nanny or scheduler response.
func runError(address string, reply wire.Opaque) error {
	if status, _ := reply.Field("status"); status.Text() == "OK" {
		return nil
	}

	text, _ := reply.Field("exception_text")
	stack, _ := reply.Field("traceback_text")
	return &RunError{
		Where: address,
		Text:  cmp.Or(text.Text(), "response contains neither a result nor an error"),
		Stack: stack.Text(),
		known: wire.KnownErrors(reply),
	}
}

// encodeCall returns the fields of a request to call f. The call itself is stored under
// the given field name.
func (f *Function[R]) encodeCall(field string, args []any) ([]any, error) {
	if f.err != nil {
		return nil, f.err
	}

	call, err := f.fn.NewCall(args...)
	if err != nil {
		return nil, err
	}
	if deps := call.Dependencies(); len(deps) > 0 {
		return nil, fmt.Errorf("gdask: function %q cannot take futures here because it does not run as a task; "+
			"gather them and pass their values", f.name)
	}

	packed, err := call.Pack()
	if err != nil {
		return nil, err
	}

	fields := []any{field, packed}
	program, err := f.program.ID()
	if program != "" {
		fields = append(fields, hook.ProgramField, program)
	}
	return fields, err
}

// programID returns the ID of the function's program, or "" if it has none.
func (f *Function[R]) programID() string {
	id, _ := f.program.ID() // encodeCall reports the same error
	return id
}
