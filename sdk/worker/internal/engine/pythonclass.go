package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A PythonClass is a worker class written in Python, which lives in the Python process;
// see sdk/python/gdask_tasks/userclass.py.
//
// That process passes its own tasks through the class's execute method. For other tasks,
// the two sides take turns: the worker sends gdask-execute, and each reply says what
// execute did next. If it called task.run, the worker calls the function in the task's
// slot and reports the outcome with gdask-resume.
type PythonClass struct {
	Name   string // dotted name or entry point
	Config []byte // JSON object
}

// loadClass sets up the worker's Python class, applies its effects on the worker, and
// routes all tasks through it.
func (p *pythonProcess) loadClass(ctx context.Context, class *PythonClass, started *pythonStart) error {
	w := p.w
	reply, err := p.request(ctx, "gdask-load-class", "name", class.Name, "config", string(class.Config),
		"pool", w.settings.Pool, "index", w.settings.Index)
	if err != nil {
		return err
	}
	if err := pluginError(reply); err != nil {
		return err
	}

	if started.extra == nil {
		started.extra = map[string]any{}
	}
	if len(w.settings.Layers) == 0 { // otherwise the nanny has listed all versions
		version, _ := reply.Field("version")
		started.extra[wire.WorkerClassVersion] = version.Text()
	}

	w.calls.ExecuteExcept(PythonHost, p.execute)

	envErr := adoptEnvironment(reply)
	resourcesErr := w.setResources(reply)
	return errors.Join(envErr, resourcesErr)
}

// classTeardownTimeout limits the teardown of a Python class, as for a class in Go.
const classTeardownTimeout = 10 * time.Second

// tearDownClass waits for the teardown of the worker's Python class, if it has one.
func (p *pythonProcess) tearDownClass() {
	if p.w.settings.Python.Class == nil || !p.isRunning() || p.exit.Load() != nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), classTeardownTimeout)
	defer cancel()

	if _, err := p.request(ctx, "gdask-teardown"); err != nil {
		p.w.logs.Warn("teardown of the worker class did not finish", "timeout", classTeardownTimeout, "error", err)
	}
}

// adoptEnvironment repeats the changes that the class made to its environment, so that Go
// functions and their program hosts see them too.
func adoptEnvironment(reply wire.Opaque) error {
	changed, err := mapField(reply, "environment")
	for name, value := range changed {
		if text, isSet := value.(string); isSet {
			err = errors.Join(err, os.Setenv(name, text))
		} else {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	return err
}

// request sends the process a request with the given fields.
func (p *pythonProcess) request(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return wire.Opaque{}, err
	}
	return p.send(ctx, m)
}

// A callOutcome is the result of one call to a task's function.
type callOutcome struct {
	value any
	err   error
}

// execute runs a task of another runtime through the Python class. Like a Go class, the
// class keeps the task's slot until it returns, so requests outlive a cancelled task.
//
//nolint:contextcheck // see above
func (p *pythonProcess) execute(ctx context.Context, r *exec.Run) (any, error) {
	id := p.lastExecution.Add(1)
	returned := false
	defer func() {
		if returned {
			return
		}

		// The worker is stopping, or the function called runtime.Goexit.
		if m, err := wire.NewRequest("gdask-abandon", "id", id); err == nil {
			p.notify(m)
		}
	}()

	var calls []callOutcome
	step, err := p.request(p.w.ctx, "gdask-execute", "id", id, "key", wire.Opaque{Raw: []byte(r.Key())},
		"runtime", r.Runtime(), "annotations", r.Annotations())
	for err == nil {
		if kind, _ := step.Field("step"); kind.Text() != "run" {
			returned = true
			return outcomeOf(kind.Text(), step, calls)
		}

		call := callFor(ctx, r, step)
		calls = append(calls, call)

		var failure, text string
		switch {
		case call.err == nil:
		case ctx.Err() != nil:
			failure = "cancelled"
			text = call.err.Error()
		case errors.Is(call.err, task.ErrReschedule):
			failure = "reschedule"
			text = call.err.Error()
		default:
			failure = "error"
			text = call.err.Error()
		}

		step, err = p.request(p.w.ctx, "gdask-resume", "id", id, "call", len(calls)-1, "failure", failure,
			"text", strings.ToValidUTF8(text, "?"))
	}

	return nil, err
}

// callFor calls a task's function with the values that step assigns to it.
func callFor(ctx context.Context, r *exec.Run, step wire.Opaque) (call callOutcome) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see task.NewPanicError
	defer func() {
		if p := recover(); p != nil {
			call = callOutcome{err: task.NewPanicError(p)}
		}
	}()

	values, err := mapField(step, "assigned")
	if ctxErr := ctx.Err(); ctxErr != nil {
		return callOutcome{err: ctxErr}
	}
	if err != nil {
		return callOutcome{err: err}
	}

	if len(values) > 0 {
		assigned := make(map[string]string, len(values))
		maps.Copy(assigned, exec.AssignedFrom(ctx)) // from outer classes
		for name, value := range values {
			assigned[name], _ = value.(string) // Python has checked the type
		}
		ctx = exec.WithAssigned(ctx, assigned)
	}

	call.value, call.err = r.Invoke(ctx)
	return call
}

// outcomeOf returns the task's result, given the last step of execute.
func outcomeOf(kind string, step wire.Opaque, calls []callOutcome) (any, error) {
	switch kind {
	case "return":
		field, _ := step.Field("call")
		if i, _, err := msgp.ReadIntBytes(field.Raw); err == nil && i >= 0 && i < len(calls) {
			return calls[i].value, calls[i].err
		}
	case "reschedule":
		return nil, task.ErrReschedule
	case "fail":
		return nil, &classError{step}
	}
	return nil, fmt.Errorf("worker: invalid step %q from the Python worker class", kind)
}

// classError is an exception that a Python class raised for a task of another runtime.
type classError struct{ step wire.Opaque }

// Error implements error.
func (e *classError) Error() string {
	text, _ := e.step.Field("text")
	return text.Text()
}

// Describe adds the exception's traceback and classes to f.
func (e *classError) Describe(f *state.Failure) {
	traceback, _ := e.step.Field("traceback")
	known, _ := e.step.Field("errors")
	f.TracebackText = traceback.Text()
	f.KnownErrors, _, _ = msgp.ReadBytesBytes(known.Raw, nil) // optional
}
