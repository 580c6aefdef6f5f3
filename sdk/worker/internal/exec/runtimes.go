package exec

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/internal/ownership"
	"github.com/gdask/gdask/sdk/wire"
)

// Names of the built-in runtimes.
const (
	RuntimeGo     = "go"     // calls registered Go functions
	RuntimePython = "python" // runs the tasks of Dask clients
)

// A Runtime interprets the run specs of one kind of task.
type Runtime struct {
	Name string

	// Schema is the JSON schema of the run specs, if the worker class provides one.
	Schema json.RawMessage

	// Host is the ID of the program host that runs all of the runtime's tasks, if any.
	Host string

	// Call runs a task in the current goroutine. It is nil if the runtime has a Host, or
	// if the worker class's Execute interprets the run specs itself.
	Call func(ctx context.Context, r *Run) (any, error)

	// Program identifies the executable that contains Call, if that is not this one.
	Program string

	// CallIsOptional is set if Execute may interpret the run specs itself, although there is a Call.
	CallIsOptional bool
}

// GoRuntime returns the runtime of Go functions. Each of its tasks names its own program.
func GoRuntime() Runtime { return Runtime{Name: RuntimeGo, Call: callFunction} }

// Runtimes is the table of runtimes that [Run.Invoke] dispatches on.
type Runtimes []Runtime

// Find returns the runtime with the given name, or nil.
func (t Runtimes) Find(name string) *Runtime {
	for i := range t {
		if t[i].Name == name {
			return &t[i]
		}
	}
	return nil
}

// Names returns the names of the runtimes, in order.
func (t Runtimes) Names() []string {
	names := make([]string, len(t))
	for i := range t {
		names[i] = t[i].Name
	}
	return names
}

// Schemas returns the schemas by runtime name, or nil if there are none.
func (t Runtimes) Schemas() map[string]json.RawMessage {
	var schemas map[string]json.RawMessage
	for _, runtime := range t {
		if runtime.Schema == nil {
			continue
		}
		if schemas == nil {
			schemas = map[string]json.RawMessage{}
		}
		schemas[runtime.Name] = runtime.Schema
	}
	return schemas
}

// Route completes a task's runtime and program. Dask's protocol has neither field, so a
// task without a runtime is a Python task.
func (t Runtimes) Route(m *wire.ComputeTask) {
	m.Runtime = cmp.Or(m.Runtime, RuntimePython)
	switch runtime := t.Find(m.Runtime); {
	case runtime == nil:
		m.Program = "" // no program may run it, so Invoke reports the error
	case runtime.Name != RuntimeGo:
		m.Program = runtime.Host // the task may have inherited its graph's program
	}
}

// call runs a task whose runtime is in this process.
func (t Runtimes) call(ctx context.Context, r *Run) (any, error) {
	switch runtime := t.Find(r.msg.Runtime); {
	case runtime == nil:
		return nil, fmt.Errorf("worker: task %s requires runtime %q, but this worker supports only %s",
			r.key, r.msg.Runtime, strings.Join(t.Names(), ", "))
	case runtime.Call == nil:
		return nil, fmt.Errorf("worker: Task.Run has no function for runtime %q of task %s; define one with worker.Runtime, "+
			"or handle Task.Spec in Execute", runtime.Name, r.key)
	default:
		return runtime.Call(ctx, r)
	}
}

// CallsFunction reports whether [Run.Invoke] can run the task. If not, the worker class
// interprets the run spec itself.
func (r *Run) CallsFunction() bool {
	runtime := r.executor.settings.Runtimes.Find(r.msg.Runtime)
	if runtime == nil {
		return false
	}
	return runtime.Host != "" || (runtime.Call != nil && !runtime.CallIsOptional)
}

// callFunction calls a Go function of this process.
func callFunction(ctx context.Context, r *Run) (any, error) {
	finder := &inputFinder{run: r, isPrivate: r.mayOwnArguments()}
	f, args, err := r.bind(finder)
	if err != nil {
		return nil, err
	}

	if finder.isPrivate {
		ctx = ownership.Grant(ctx)
	} else if len(r.inputs) > 0 && !r.msg.Actor {
		defer warnIfModified(f.Name(), args, sampleInputs(args))
	}

	value, err := f.Invoke(ctx, args)
	if err == nil && !r.msg.Actor { // actors never leave this process
		// Reject values that cannot leave this process even if their dependents end up
		// running here, since that is not known in advance.
		if err := f.CheckResult(value); err != nil {
			return nil, err
		}
	}
	return value, err
}
