package worker

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"reflect"

	"github.com/gdask/gdask/sdk/wire"
	workerexec "github.com/gdask/gdask/sdk/worker/internal/exec"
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
	// function there. Python tasks likewise run in the worker's Python process. This is
	// mostly transparent to Execute, with these exceptions:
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
// unless it lists "python" or "command" in [Runtimes]. ProgramCommand is then also called
// for the Python process, with the interpreter and its arguments in cmd.Args, or for each
// command.
//
// Only for a command is cmd.Dir set, to its absolute working directory. Its cmd.Path is the
// program's name as submitted, and the submitter controls cmd.Env. The worker itself opens
// the files to which a command's streams are redirected, outside any wrapper.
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

// A Task represents a single run of a task. It is valid only until Execute returns.
type Task struct{ run *workerexec.Run }

// Key returns the task's key.
func (t Task) Key() wire.Key { return t.run.Key() }

// String returns the task's key formatted for logging.
func (t Task) String() string { return t.run.Key().String() }

// Prefix returns the part of the task's key that names its kind, as shown on the
// dashboard. It is the function's name unless the client chose the key. Every runtime has
// prefixes, so use it to label logs and metrics.
func (t Task) Prefix() string { return t.run.Key().Prefix() }

// Function returns the name of the task's Go function, or "" if the task uses another
// runtime. A Python task is a pickle that may call many functions; see [Task.Prefix].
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
//
// Args returns an error for tasks of other runtimes. The arguments of a Python task are
// pickled; to pass settings to the class, use [Task.Annotations].
func (t Task) Args() ([]any, error) {
	if t.Runtime() == workerexec.RuntimePython {
		return nil, fmt.Errorf("worker: the arguments of Python task %s are pickled, so Go cannot read them; "+
			"use Task.Prefix, Task.Inputs, Task.Annotations or Task.Fingerprint instead", t)
	}
	return t.run.Args()
}

// Program identifies the build that contains the task's function, as the hexadecimal
// SHA-256 hash of an executable. For a Go function it is the user's program. For a
// function or runtime of the class, it is the worker's own executable. For a Python task it
// is the ID of the environment that its client or its cluster sent, or "" if neither did.
func (t Task) Program() string { return t.run.Program() }

// Pure reports whether the client submitted the task as a pure call: one whose key is a
// hash of its function and arguments. It is false for gdask.Options.Impure, pure=False,
// dask.delayed without pure=True, keys chosen by the user, actors and calls that take
// their handles, P2P shuffles, and Dask's tasks that write files. Tasks of a class's own
// runtime are pure only if the client says so. Pure is false whenever the worker cannot
// tell.
//
// The worker verifies the hash, which may start the program host of a Go function. The
// exception is Python: the worker cannot recompute Dask's tokens, so it trusts a key that
// ends in "-" and 32 hexadecimal digits.
//
// The key of a pure task does not identify its result, because its dependencies may be
// impure. Use [Task.Fingerprint] for that.
func (t Task) Pure() bool { return t.run.CheckPure() == nil }

// Fingerprint returns 64 hexadecimal digits that identify the result of a pure task,
// across workers and cluster restarts. It is a hash of the runtime, the program, the key,
// the function and its arguments, and the values of all inputs, which are copied out of
// the process that holds them. If the result must not be reused, the error says why; the
// task can still run.
//
// Tasks with equal fingerprints have the same result, unless it depends on something that
// the worker cannot see:
//
//   - files, databases, clocks or environment variables that the function reads
//   - the source of a Python function that is pickled by reference because workers can
//     import its module, and the versions of Python packages
//   - the class's configuration, and values that it passes with [Task.RunWith]
//
// Equal calls can have different fingerprints if they are not serialized
// deterministically. Examples are inputs that are Go maps without string keys, and Python
// classes defined in __main__. Dask tasks with several inputs are pickled in set order,
// so set PYTHONHASHSEED for the process that expands the graph: the program if it uses
// gdask.Client, and otherwise the scheduler.
func (t Task) Fingerprint() (string, error) {
	fingerprint, err := t.run.Fingerprint()
	if err != nil {
		return "", fmt.Errorf("worker: task %s has no fingerprint: %w", t, err)
	}
	return fingerprint, nil
}

// Run calls the task's function in the current goroutine. If the function belongs to
// another program or the task is a Python task, Run calls it in that process, blocks
// until it returns, and yields a *[HostedValue]. Run may be called more than once, for
// example to retry after an error other than [ErrCalledLater], but calls must not overlap.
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
// gdask.CurrentTask, and Python tasks from gdask.current_task().assigned.
//
// A command receives the values as environment variables, which take precedence over all
// others. A function does not, because several may run concurrently in one process. A
// function that starts a command can set the variable itself:
//
//	cmd.Env = append(os.Environ(), "CUDA_VISIBLE_DEVICES="+task.Assigned["gpu"])
func (t Task) RunWith(ctx context.Context, assigned map[string]string) (Result, error) {
	return t.Run(workerexec.WithAssigned(ctx, maps.Clone(assigned)))
}

// Runtime returns the task's runtime, which is "go", "python", "command" or one that the
// class defines.
func (t Task) Runtime() string { return t.run.Runtime() }

// Spec returns the specification of a non-Go task, in the encoding used by its runtime.
// For a Python task, it is a pickle. In a batch, the placeholders are already filled in.
func (t Task) Spec() wire.Opaque { return t.run.Spec() }

// Stdout returns the task's standard output, which is safe for concurrent use. For a task
// in a batch, it keeps the first and last 512 KiB for "gdask output", and is emptied when
// [Task.Run] is called again. For other tasks, it is the worker's standard output.
func (t Task) Stdout() io.Writer {
	if stdout, _ := t.run.Output(); stdout != nil {
		return stdout
	}
	return os.Stdout
}

// Stderr is like [Task.Stdout], for standard error.
func (t Task) Stderr() io.Writer {
	if _, stderr := t.run.Output(); stderr != nil {
		return stderr
	}
	return os.Stderr
}

// Annotations returns the annotations that the client attached to the task with
// gdask.Options.Annotations or dask.annotate. Look one up with [wire.Opaque.Field], and
// decode it with task.DecodeValue.
func (t Task) Annotations() wire.Opaque { return t.run.Annotations() }

// Inputs returns the results of the task's dependencies, by key. They are decoded without
// type information; see task.DecodeValue. Results held by program hosts are copied out,
// so avoid calling Inputs unnecessarily.
//
// Python tuples and NumPy arrays are converted to slices. An input that Go cannot read,
// such as a DataFrame, is nil in the map, and the error describes the first such input.
func (t Task) Inputs() (map[wire.Key]any, error) {
	inputs := make(map[wire.Key]any)
	var firstErr error
	t.run.Inputs(func(k wire.Key, decode func(reflect.Type) (any, error)) {
		v, err := decode(reflect.TypeFor[any]())
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("worker: cannot decode input %s of task %s: %w", k, t, err)
		}
		inputs[k] = v
	})
	return inputs, firstErr
}
