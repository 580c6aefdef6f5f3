package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// Runtime defines a kind of task that any client can submit by name, with gdask.Runtime in
// Go or Client.submit_runtime in Python. It adds to the runtimes that the class supports;
// see [Runtimes]. The function fn runs one task. It is a function, or a method expression
// such as (*db).run whose receiver is the worker's executor:
//
//	func run(ctx context.Context, t worker.Task, spec S) (R, error)
//	func (d *db) run(ctx context.Context, t worker.Task, spec S) (R, error)
//
// S is a struct with the same json, default and doc tags as a class's configuration; see
// [New]. A field with the tag required:"true" must be present. Clients check each spec
// against S before they send it. Futures in a spec are replaced by their values, which fn
// must not modify. R can be any type that consists of booleans, numbers, strings, bytes,
// times, slices, maps and structs, whose fields are named by their json tags.
//
// [Task.Run] calls fn, concurrently on all of the worker's threads, and yields its result
// as a *[HostedValue]. An executor that does not wrap tasks can embed [Passthrough]. A task
// may run more than once, for example if its result is lost with its worker.
//
// If the name or fn is invalid, the class does not start; see [Class.Err].
//
// To test fn without a cluster, run a workertest.Task with Runtime and Spec.
//
// # Specs and results
//
// Values are converted as follows:
//
//	Go                    Python                            In a field of type any
//	bool, string, []byte  bool, str, bytes                  the same
//	integers              int of up to 64 bits              int, or uint64 if larger
//	floats                float                             float64
//	slice                 list; in a spec also tuple        []any
//	struct, map           dict; in a spec also a dataclass  map[string]any, or map[any]any
//	time.Time             datetime with a time zone         time.Time
//	time.Duration         "1m30s"; in a spec also timedelta string
//	nil pointer           None                              nil
//
// A value that does not fit is an error, such as 1.5 for an integer or None for a string. Use a
// pointer for a value that may be null. A Go function that takes the result as an argument follows
// its usual rules instead, under which null becomes the zero value.
//
// Python receives times in UTC, to the microsecond. A Python task that feeds a spec must return a
// time as an RFC 3339 string, because Go cannot read a pickled datetime. Only the client that
// submitted a task converts its result. Other Python clients and Dask's workers see tuples instead
// of lists.
//
// # Batches
//
// In a batch, the result is appended to [Task.Stdout] as one line of JSON, unless it is nil and fn
// wrote output. Bytes are base64 strings, and times are RFC 3339 strings in UTC. The floats that
// JSON lacks are "NaN", "Infinity" and "-Infinity".
//
// An error is appended to [Task.Stderr], and failures are grouped by its first line. To report an
// exit code other than 1, return a *gdask.CommandError. Read-only users can see its Status, but
// not its Detail.
func Runtime(name string, fn any) ClassOption {
	return func(o *classOptions) {
		f, err := newRuntimeFunction(name, fn)
		if slices.ContainsFunc(o.functions, func(other *runtimeFunction) bool { return other.name == name }) {
			err = errors.New("defined twice; give each runtime its own name")
		}
		if err != nil {
			o.err = errors.Join(o.err, fmt.Errorf("runtime %q: %w", name, err))
			return
		}
		o.functions = append(o.functions, f)
	}
}

// Passthrough is an [Executor] that runs each task unchanged. Embed it in an executor that
// exists only for its other methods, such as [Setup] or the function of a [Runtime], and
// consider [NoExecute].
type Passthrough struct{}

// Execute calls [Task.Run].
func (Passthrough) Execute(ctx context.Context, t Task) (Result, error) { return t.Run(ctx) }

// runtimeFunction is the function of a runtime that a class defines.
type runtimeFunction struct {
	name     string
	fn       reflect.Value
	receiver reflect.Type // nil for a plain function
	spec     reflect.Type
	schema   json.RawMessage
}

func newRuntimeFunction(name string, fn any) (*runtimeFunction, error) {
	f := &runtimeFunction{name: name, fn: reflect.ValueOf(fn)}
	switch {
	case name == exec.RuntimeGo || name == exec.RuntimePython:
		return nil, errors.New("the name is reserved for a built-in runtime; choose another")
	case !pluginhandshake.ValidName(name):
		return nil, errors.New("invalid name: must be a lowercase letter followed by up to 62 letters, digits and dashes")
	case f.fn.Kind() != reflect.Func || f.fn.IsNil() || !isRuntimeSignature(f.fn.Type()):
		return nil, fmt.Errorf("got %T, want a non-nil func(context.Context, worker.Task, SPEC) (RESULT, error), "+
			"or such a method of the executor", fn)
	}

	t := f.fn.Type()
	if t.NumIn() == 4 {
		f.receiver = t.In(0)
	}

	f.spec = t.In(t.NumIn() - 1)
	if f.spec.Kind() != reflect.Struct {
		return nil, fmt.Errorf("spec type %s is not a struct; use a struct whose fields clients can set", f.spec)
	}

	var err error
	f.schema, err = runtimespec.SchemaOf(f.spec)
	return f, err
}

func isRuntimeSignature(t reflect.Type) bool {
	n := t.NumIn()
	if (n != 3 && n != 4) || t.NumOut() != 2 {
		return false
	}
	return t.In(n-3) == reflect.TypeFor[context.Context]() &&
		t.In(n-2) == reflect.TypeFor[Task]() &&
		t.Out(1) == reflect.TypeFor[error]()
}

// receiverError reports that a runtime's method does not belong to the executor.
type receiverError struct {
	function *runtimeFunction
	executor Executor
}

func (e *receiverError) Error() string {
	return fmt.Sprintf("runtime %q is a method of %s, but the class's executor is %T; "+
		"return a %[2]s from the function passed to worker.New",
		e.function.name, e.function.receiver, e.executor)
}

// checkReceivers returns an error unless ex can be the receiver of every runtime's method.
func (o *classOptions) checkReceivers(ex Executor) error {
	for _, f := range o.functions {
		if f.receiver != nil && (ex == nil || !reflect.TypeOf(ex).AssignableTo(f.receiver)) {
			return &receiverError{function: f, executor: ex}
		}
	}
	return nil
}

// Err returns the mistakes in the definition of the class, such as an invalid [Runtime].
// Validate, Configure and Start report them too.
func (c *Class) Err() error {
	if c.opts.err != nil || len(c.opts.functions) == 0 {
		return c.opts.err
	}

	defer func() { _ = recover() }() // see sampleExecutor

	if receiverErr, ok := errors.AsType[*receiverError](c.Validate(nil)); ok {
		return receiverErr
	}
	return nil
}

// runtime returns the table entry that calls the function, as a method of ex if it is one.
func (f *runtimeFunction) runtime(ex Executor) exec.Runtime {
	return exec.Runtime{
		Name:   f.name,
		Schema: f.schema,
		Call:   func(ctx context.Context, run *exec.Run) (any, error) { return f.call(ctx, ex, run) },
	}
}

// runningKey is the context key for the run whose runtime function is being called.
type runningKey struct{}

func (f *runtimeFunction) call(ctx context.Context, ex Executor, run *exec.Run) (any, error) {
	if ctx.Value(runningKey{}) == run {
		return nil, fmt.Errorf("runtime %s: its function called Task.Run, which would call the function again; "+
			"only Execute may call it", f.name)
	}

	spec := reflect.New(f.spec).Elem()
	if err := runtimespec.Decode(sourceOf(run).Spec(), spec, inputLoader(run)); err != nil {
		return nil, fmt.Errorf("runtime %s: %w", f.name, err)
	}

	ctx = context.WithValue(ctx, runningKey{}, run)
	args := []reflect.Value{reflect.ValueOf(ex), reflect.ValueOf(ctx), reflect.ValueOf(Task{run: run}), spec}
	if f.receiver == nil {
		args = args[1:]
	}

	out := f.fn.Call(args)
	if err, _ := reflect.TypeAssert[error](out[1]); err != nil {
		return nil, err
	}
	return encodedResult(f.name, run, out[0].Interface())
}

// encodedResult encodes a runtime's result, which gives every reader the same value, wherever it runs.
func encodedResult(runtime string, run *exec.Run, value any) (any, error) {
	encoded, err := runtimespec.EncodeResult(value)
	if err != nil {
		return nil, fmt.Errorf("runtime %s: %w", runtime, err)
	}

	return &exec.Result{
		Data:   values.NewEncoded(encoded),
		Type:   values.TypeName(value),
		Nbytes: encoded.Nbytes(),
		Run:    run,
	}, nil
}

// inputLoader returns a function that loads the result of one of run's dependencies.
func inputLoader(run *exec.Run) func(wire.Key) (any, error) {
	var inputs map[wire.Key]func(reflect.Type) (any, error)
	return func(key wire.Key) (any, error) {
		if inputs == nil { // in a layer, listing the inputs costs a request
			inputs = map[wire.Key]func(reflect.Type) (any, error){}
			sourceOf(run).Inputs(func(key wire.Key, decode func(reflect.Type) (any, error)) { inputs[key] = decode })
		}

		if decode := inputs[key]; decode != nil {
			return decode(reflect.TypeFor[any]())
		}
		return nil, errors.New("the client did not list it as a dependency")
	}
}
