package worker

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"reflect"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	workerexec "github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// An Executor runs the tasks of one worker. It may also implement any of the optional
// interfaces [Setup], [Teardown], [Resources], [Pause], [Metrics], [Page] and
// [ProgramCommand].
//
// Each worker calls its executor in this order:
//
//  1. The function passed to [New] builds the executor. If it fails, the worker does not
//     start.
//  2. Setup is called. If it fails, the worker does not start and makes no further calls.
//  3. Resources is called once, and the worker registers with the scheduler. If
//     registration fails, the next call is Teardown.
//  4. Execute is called for each task, from one goroutine per worker thread (or more for
//     short tasks in a program host; see Execute). Pause, Metrics, Page and
//     ProgramCommand may be called concurrently with it.
//  5. Teardown is called after all tasks have finished and the worker has left the
//     cluster.
//
// A panic in Execute fails the task. A panic in Pause is logged. A panic in Teardown
// becomes the worker's exit error.
type Executor interface {
	// Execute runs one task, typically by calling [Task.Run]. The context is done when
	// the task is cancelled, the task times out, or the worker stops. A task that times
	// out fails regardless of what Execute returns, or whether it returns at all. A
	// non-nil error fails the task, unless it wraps task.ErrReschedule, in which case the
	// scheduler runs the task again, possibly on another worker.
	//
	// Most task functions belong to a user's program rather than to the class. The worker
	// runs that program as a child process, the program host, and [Task.Run] calls the
	// function there. This is mostly transparent to Execute, with these exceptions:
	//
	//   - Execute is called concurrently for several short tasks, although each thread
	//     still runs their functions sequentially. [OneCallPerThread] disables this at
	//     some cost in speed.
	//   - If a task is queued behind slow functions, Run returns [ErrCalledLater] without
	//     calling the function, and Execute is called again for that task.
	//   - The function inherits the deadline and cancellation of ctx, but not its values,
	//     nor the thread, environment or working directory of Execute. Use [Task.RunWith]
	//     to pass values to it.
	//   - Arguments and results are represented differently; see the methods of [Task]
	//     and [HostedValue].
	Execute(ctx context.Context, t Task) (Result, error)
}

// ErrCalledLater is returned by [Task.Run] when the function was not called because it
// was queued behind slow functions of the same program. It does not indicate a failure:
// the worker ignores whatever Execute returns, and Execute is called again for the task,
// possibly on another worker. Execute should return immediately, without counting,
// timing, logging or retrying the run:
//
//	result, err := t.Run(ctx)
//	if errors.Is(err, worker.ErrCalledLater) {
//		return result, err
//	}
var ErrCalledLater = workerexec.ErrCalledLater

// Setup is implemented by executors that need to initialize before the worker registers
// with the scheduler. The context is done if startup times out. Pass it to [InfoFrom] for
// the worker's name, pool, index and logger.
type Setup interface {
	Setup(ctx context.Context) error
}

// Teardown is implemented by executors that need to clean up after the last task. The
// call has a 10-second timeout, and its error becomes the worker's exit error.
type Teardown interface {
	Teardown(ctx context.Context) error
}

// Resources is implemented by executors that provide abstract resources. [StartOptions]
// can override the amounts.
type Resources interface{ Resources() map[string]float64 }

// Pause is implemented by executors that need to know when the worker pauses under memory
// pressure (paused is true) and when it resumes (paused is false).
type Pause interface{ Pause(paused bool) }

// Metrics is implemented by executors that export Prometheus metrics. They are served at
// the worker's /metrics endpoint, and at the scheduler's with a "worker" label.
type Metrics interface {
	// Metrics returns the current values. It is called before each heartbeat,
	// concurrently with tasks, and should return quickly. The context expires after 5
	// seconds. If Metrics hangs or panics, its metrics are omitted and the worker is
	// otherwise unaffected.
	Metrics(ctx context.Context) []Metric
}

// Page is implemented by executors that add a page to the scheduler's dashboard. The page
// is listed under the class name and lets users select the worker to view.
type Page interface {
	// Page returns an HTML fragment, without html, head or body elements. The dashboard's
	// styles apply to it, and scripts in it are not run. Page is called each time a user
	// opens the page, concurrently with tasks. The context expires after 3 seconds.
	Page(ctx context.Context) (html string, err error)
}

// A Metric is a single sample reported by [Metrics].
type Metric struct {
	// Name consists of letters, digits and underscores. By Prometheus convention it ends
	// with the unit, as in cache_size_bytes. A name ending in _total denotes a counter,
	// which only increases; any other name denotes a gauge.
	Name   string
	Help   string // one-sentence description
	Value  float64
	Labels map[string]string // distinguish samples with the same name, for example by GPU index
}

// ProgramCommand is implemented by executors that customize how the worker starts user
// programs, for example to set environment variables, add a wrapper command, or use a
// container.
//
// Because such a class may exist to isolate tasks, its workers run only Go functions
// unless it lists "python" in [Runtimes]. If it does, ProgramCommand is also called for
// the Python process, with the interpreter and its arguments in cmd.Args.
type ProgramCommand interface {
	// ProgramCommand is called each time a program is about to start. It may modify only
	// cmd.Path, cmd.Args and cmd.Env. Args initially holds just the program's path, which
	// can be passed to a wrapper command:
	//
	//	cmd.Path, cmd.Args = "/usr/bin/nice", append([]string{"nice", "-n", "10"}, cmd.Args...)
	//
	// The program must receive the environment variables prefixed with GDASK_PROGRAM_ and
	// be able to reach the socket that one of them names. Returning an error fails the
	// tasks that are waiting for the program.
	ProgramCommand(cmd *exec.Cmd) error
}

// A Result holds the result of a task.
type Result struct {
	// Value is the value that the task produced. The worker stores it and shares it with
	// other tasks, so it must not be modified afterward; see package task. If the
	// function ran in a program host, Value is a *[HostedValue].
	//
	// For a task that calls a function, a nil Value is an error unless [Task.Run] called
	// the function and it returned nil or no value.
	Value any
}

// A HostedValue refers to the result of a function that ran in a program host. The value
// stays in that process until it is needed elsewhere. A HostedValue is valid only until
// Execute returns. Execute can keep the value by returning the HostedValue in its Result,
// or return a different value instead.
type HostedValue struct{ result *workerexec.Result }

// Type returns the name of the value's type in the user's program, such as "[]float64" or
// "main.Report".
func (v *HostedValue) Type() string { return v.result.Type }

// Nbytes returns the in-memory size of the value in bytes.
func (v *HostedValue) Nbytes() int64 { return v.result.Nbytes }

// Decode copies the value into the variable that into points to. The variable may have
// any type with a compatible encoding. For example, decoding a struct into an *any yields
// a map[string]any keyed by field name.
func (v *HostedValue) Decode(into any) error {
	target := reflect.ValueOf(into)
	if target.Kind() != reflect.Pointer || target.IsNil() {
		return fmt.Errorf("worker: Decode requires a non-nil pointer, got %T", into)
	}
	encoded, err := values.Encode(v.result.Data)
	if err != nil {
		return err
	}
	t := target.Type().Elem()
	value, err := task.DecodeValue(encoded, t)
	if err != nil {
		return fmt.Errorf("worker: cannot decode result of type %s into %s: %w", v.Type(), t, err)
	}
	if value == nil {
		target.Elem().SetZero()
		return nil
	}
	target.Elem().Set(reflect.ValueOf(value))
	return nil
}

// A Task represents a single run of a task. It is valid only until Execute returns.
type Task struct{ run *workerexec.Run }

// Key returns the task's key.
func (t Task) Key() wire.Key { return t.run.Key() }

// String returns the task's key formatted for logging.
func (t Task) String() string { return t.run.Key().String() }

// Function returns the name of the task's Go function, or "" if the task uses another runtime.
func (t Task) Function() string {
	c, err := t.run.Call()
	if err != nil {
		return ""
	}
	return c.Name
}

// Args returns the arguments that will be passed to the function. The values are shared
// and must not be modified.
//
// If the function runs in a program host, the worker does not know the argument types:
// lists are returned as []any, structs as map[string]any keyed by field name, and
// integers possibly as int64. Results of other tasks are copied out of the program host,
// so avoid calling Args unnecessarily.
func (t Task) Args() ([]any, error) { return t.run.Args() }

// Run calls the task's function in the current goroutine. If the function belongs to
// another program, Run calls it in the program host, blocks until it returns, and yields
// a *[HostedValue]. Run may be called more than once, for example to retry after an error
// other than [ErrCalledLater], but calls must not overlap.
func (t Task) Run(ctx context.Context) (Result, error) {
	v, err := t.run.Invoke(ctx)
	if result, ok := v.(*workerexec.Result); ok {
		return Result{&HostedValue{result}}, err
	}
	return Result{v}, err
}

// RunWith is like [Task.Run] but also passes the function values assigned to this call,
// such as a GPU or an account reserved for the task. The class defines the keys. Go
// functions read the values from the TaskInfo.Assigned field returned by
// gdask.CurrentTask, and Python functions from gdask_program.current_task().assigned.
//
// The values are not set as environment variables, because several functions may run
// concurrently in one process. A function that starts a command can set the variable
// itself:
//
//	cmd.Env = append(os.Environ(), "CUDA_VISIBLE_DEVICES="+task.Assigned["gpu"])
func (t Task) RunWith(ctx context.Context, assigned map[string]string) (Result, error) {
	return t.Run(workerexec.WithAssigned(ctx, maps.Clone(assigned)))
}

// Runtime returns the task's runtime, which is "go", "python" or one that the class
// defines.
func (t Task) Runtime() string { return t.run.Runtime() }

// Spec returns the specification of a non-Go task, in the encoding used by its runtime.
func (t Task) Spec() wire.Opaque { return t.run.Spec() }

// Annotations returns the annotations that the client attached to the task.
func (t Task) Annotations() wire.Opaque { return t.run.Annotations() }

// Inputs returns the results of the task's dependencies, by key. They are decoded without
// type information; see task.DecodeValue. Results held by program hosts are copied out,
// so avoid calling Inputs unnecessarily.
func (t Task) Inputs() (map[wire.Key]any, error) {
	in := make(map[wire.Key]any)
	var first error
	t.run.Inputs(func(k wire.Key, decode func(reflect.Type) (any, error)) {
		v, err := decode(reflect.TypeFor[any]())
		if err != nil && first == nil {
			first = err
		}
		in[k] = v
	})
	return in, first
}
