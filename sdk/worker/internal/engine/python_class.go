package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/calls"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A PythonClass is a worker class written in Python, which lives in the Python process;
// see sdk/python/gdask_tasks/classtasks.py.
//
// That process passes its own tasks through the class's execute method. For other tasks,
// the two sides alternate: the worker sends gdask-execute, and each reply says what
// execute did next. If it called task.run, the worker calls the function in the task's
// slot and reports the outcome with gdask-resume. Several classes share one such exchange.
type PythonClass struct {
	Name   string // dotted name or entry point
	Config []byte // JSON object
}

// requestForClasses sends the process a request that describes the worker's Python classes.
func (p *pythonProcess) requestForClasses(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	s := &p.w.settings

	var names, configs []string
	for _, class := range s.Python.Classes {
		names = append(names, class.Name)
		configs = append(configs, string(class.Config))
	}

	fields = append(fields, "names", names, "configs", configs, "pool", s.Pool, "index", s.Index)
	reply, err := p.request(ctx, op, fields...)
	if err != nil {
		return reply, fmt.Errorf("failed to start Python process: %w", err)
	}
	return reply, pluginError(reply)
}

// setStartupVariables asks the classes for the variables that Python must start with. Importing
// them to ask may load libraries too early. The process then says so, and another takes its place.
func (p *pythonProcess) setStartupVariables(ctx context.Context) error {
	s := &p.w.settings.Python
	if s.Classes == nil || p.startupModules.Load() != nil {
		return nil
	}

	reply, err := p.requestForClasses(ctx, "gdask-class-variables", "preload", s.preloads)
	if err != nil {
		return err
	}
	if err := adoptEnvironment(reply); err != nil {
		return fmt.Errorf("startup_variables returned a variable that cannot be set: %w", err)
	}
	modules, _ := reply.Field("modules")
	p.startupModules.Store(new(modules.Text()))

	if boolField(reply, "restart") {
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		p.w.programs.Forget(ctx, PythonHost)
	}
	return nil
}

// boolField returns the named field of body, or false if it is missing.
func boolField(body wire.Opaque, name string) bool {
	field, _ := body.Field(name)
	value, _, _ := msgp.ReadBoolBytes(field.Raw) // false if it is missing
	return value
}

// loadClasses sets up the worker's Python classes, applies their effects on the worker, and
// routes all tasks through them.
func (p *pythonProcess) loadClasses(ctx context.Context, started *pythonInfo) error {
	w := p.w
	earlier := cmp.Or(p.startupModules.Load(), new(""))
	reply, err := p.requestForClasses(ctx, "gdask-load-classes", "providers", w.settings.ResourceProviders, "modules", *earlier)
	if err != nil {
		return err
	}

	if started.extra == nil {
		started.extra = map[string]any{}
	}
	if len(w.settings.Layers) == 0 { // otherwise the nanny has listed all versions
		version, _ := reply.Field("version")
		started.extra[wire.WorkerClassVersion] = version.Text()
	}

	modules, _ := reply.Field("modules")
	started.extra[wire.WorkerClassModules] = modules.Text()

	if boolField(reply, "executes") {
		w.calls.ExecuteExcept(PythonHost, p.execute)
	}

	envErr := adoptEnvironment(reply)
	resourcesErr := w.setResources(reply)
	return errors.Join(envErr, resourcesErr)
}

// classTeardownTimeout limits the teardown of each Python class, as for a class in Go.
const classTeardownTimeout = 10 * time.Second

// tearDownClass waits for the teardown of the worker's Python classes, if it has any.
func (p *pythonProcess) tearDownClass() {
	classes := p.w.settings.Python.Classes
	if classes == nil || !p.isRunning() || p.exit.Load() != nil {
		return
	}

	timeout := time.Duration(len(classes)) * classTeardownTimeout
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	if _, err := p.request(ctx, "gdask-teardown"); err != nil {
		p.w.logs.Warn("teardown of the worker class did not finish", "timeout", timeout, "error", err)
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

	// The class may call task.run several times, and names the call whose outcome it returns.
	var outcomes []callOutcome
	step, err := p.request(p.w.ctx, "gdask-execute", "id", id, "key", wire.Opaque{Raw: []byte(r.Key())},
		"runtime", r.Runtime(), "annotations", r.Annotations(), "origin", calls.OriginOf(r))
	for err == nil {
		if kind, _ := step.Field("step"); kind.Text() != "run" {
			returned = true
			return outcomeOf(kind.Text(), step, outcomes)
		}

		call := p.invokeFunction(ctx, id, r, step)
		fields := append([]any{"id", id, "call", len(outcomes)}, failureFields(ctx, call.err)...)
		outcomes = append(outcomes, call)

		step, err = p.request(p.w.ctx, "gdask-resume", fields...)
	}

	return nil, err
}

// failureFields returns the fields of gdask-resume that tell which exception task.run raises.
func failureFields(ctx context.Context, err error) []any {
	if err == nil {
		return []any{"failure", ""}
	}

	valid := func(text string) string { return strings.ToValidUTF8(text, "?") }
	fields := []any{"text", valid(err.Error())}

	switch e, isCommand := errors.AsType[*command.Error](err); {
	case ctx.Err() != nil:
		return append(fields, "failure", "cancelled")
	case errors.Is(err, task.ErrReschedule):
		return append(fields, "failure", "reschedule")
	case isCommand:
		return append(fields, "failure", "command", "code", e.ExitCode, "status", valid(e.Status), "detail", valid(e.Detail))
	}
	return append(fields, "failure", "error")
}

// secedeHooks returns hooks that call those that the classes passed to on_secede for an execution.
func (p *pythonProcess) secedeHooks(id int64) *exec.SecedeHooks {
	return &exec.SecedeHooks{
		Seceded: func() {
			_, _ = p.request(p.w.ctx, "gdask-seceded", "id", id) // fails only if the worker is stopping
		},
		Rejoined: func() error {
			reply, err := p.request(p.w.ctx, "gdask-rejoined", "id", id)
			if kind, _ := reply.Field("step"); err == nil && kind.Text() == "fail" {
				return &classError{reply}
			}
			return err
		},
	}
}

// invokeFunction calls a task's function with the values that step assigns to it.
func (p *pythonProcess) invokeFunction(ctx context.Context, id int64, r *exec.Run, step wire.Opaque) (call callOutcome) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see task.NewPanicError
	defer func() {
		if value := recover(); value != nil {
			call = callOutcome{err: task.NewPanicError(value)}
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

	if boolField(step, "has_hooks") {
		remove := r.AddSecedeHooks(p.secedeHooks(id))
		defer remove()
	}

	call.value, call.err = r.Invoke(ctx)
	return call
}

// outcomeOf returns the task's result, given the last step of execute.
func outcomeOf(kind string, step wire.Opaque, outcomes []callOutcome) (any, error) {
	switch kind {
	case "return":
		field, _ := step.Field("call")
		if i, _, err := msgp.ReadIntBytes(field.Raw); err == nil && i >= 0 && i < len(outcomes) {
			return outcomes[i].value, outcomes[i].err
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
