package worker

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
	workerexec "github.com/gdask/gdask/sdk/worker/internal/exec"
)

// A Task represents a single run of a task. It is valid only until Execute returns.
type Task struct {
	run    *workerexec.Run
	next   *middleware // first of the classes that Run passes through; nil if there are none
	holder *middleware // the class that was given this Task; nil for the function of a runtime

	// Pointers keep Task comparable.
	assigned *map[string]string
	onSecede *secedeFuncs
}

type secedeFuncs struct {
	seceded  func()
	rejoined func() error
}

// A taskSource provides the parts of a task that only the engine's process has.
type taskSource interface {
	Function() string
	Args() ([]any, error)
	Program() string
	CheckPure() error
	Fingerprint() (string, error)
	PythonSteps() ([]string, error)
	Spec() wire.Opaque
	Output() (stdout, stderr io.Writer)
	Inputs(f func(key wire.Key, decode func(reflect.Type) (any, error)))
}

func sourceOf(run *workerexec.Run) taskSource {
	if inLayer, ok := run.Remote().(*layerTask); ok {
		return inLayer
	}
	return run
}

// Key returns the task's key in its binary encoding. For logs and JSON, use [Task.String].
func (t Task) Key() wire.Key { return t.run.Key() }

// String returns the task's key formatted for logging.
func (t Task) String() string { return t.run.Key().String() }

// Prefix returns the part of the task's key that names its kind, as shown on the
// dashboard. It is the function's name unless the client chose the key. Every runtime has
// prefixes, so use it to label logs and metrics. In a batch, it is the batch's name or else
// its program, without the "#" and the number that the dashboard adds.
func (t Task) Prefix() string {
	prefix := t.run.Key().Prefix()
	if t.run.Item() != nil {
		prefix, _, _ = strings.Cut(prefix, "#")
	}
	return prefix
}

// Steps returns the prefixes of the calls that the task consists of. Dask fuses chains of tasks
// into one, whose own prefix may name only the last. Any other task has one step.
//
// Steps unpickles a Python task, so avoid calling it unnecessarily. It returns an error if
// that fails, or if the task contains a call that Dask has not named.
func (t Task) Steps() ([]string, error) {
	if t.Runtime() != workerexec.RuntimePython {
		return []string{t.Prefix()}, nil
	}
	return sourceOf(t.run).PythonSteps()
}

// Client returns the ID of the client that submitted the task, or of the first if several did.
// A task that another task submitted has the client of that task. Client is "" for a task of a
// batch, and under a scheduler that does not report it, such as Dask's.
func (t Task) Client() string { return t.run.Message().Client }

// Attempt returns 1 for the task's first run, and increases with each retry after a failure, and
// with each death of a worker or program that the scheduler counts against the task, which may
// not have started yet. It stays the same for repeated calls to [Task.Run], and if the task is
// rescheduled or its result is computed again.
func (t Task) Attempt() int {
	if item := t.run.Item(); item != nil {
		return item.Attempt
	}
	return t.run.Message().EarlierAttempts + 1
}

// Resources returns a copy of the abstract resources that the task asked for, such as {"GPU": 1}.
func (t Task) Resources() map[string]float64 {
	resources := maps.Clone(t.run.Message().ResourceRestrictions)
	delete(resources, wire.ThreadsResource)
	delete(resources, wire.MemoryResource)
	return resources
}

// Threads returns the number of threads that the task reserves, which is at least 1.
func (t Task) Threads() int { return t.run.ThreadCount() }

// Memory returns the bytes of memory that the task reserves, or 0. The worker does not enforce it.
func (t Task) Memory() int64 { return int64(t.run.Resource(wire.MemoryResource)) }

// A Batch identifies a task that was submitted with "gdask submit".
type Batch struct {
	Number int64
	Name   string
	Index  int // the task's position in the batch, from 1
}

// Batch returns the task's batch, which is zero if it has none.
func (t Task) Batch() Batch {
	item := t.run.Item()
	if item == nil {
		return Batch{}
	}
	return Batch{Number: item.Task.Batch, Name: item.BatchName, Index: item.Task.Index}
}

// Function returns the name of the task's Go function, or "" if the task uses another
// runtime. A Python task is a pickle that may call many functions; see [Task.Prefix].
func (t Task) Function() string { return sourceOf(t.run).Function() }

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
	return sourceOf(t.run).Args()
}

// Program identifies the build that contains the task's function, as the hexadecimal
// SHA-256 hash of an executable. For a Go function it is the user's program. For a
// function or runtime of the class, it is the worker's own executable. For a Python task it
// is the ID of the environment that its client or its cluster sent, or "" if neither did.
func (t Task) Program() string { return sourceOf(t.run).Program() }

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
func (t Task) Pure() bool { return sourceOf(t.run).CheckPure() == nil }

// Fingerprint returns 64 hexadecimal digits that identify the result of a pure task,
// across workers and cluster restarts. It is a hash of the runtime, the program, the key,
// the function and its arguments, and the values of all inputs, which are copied out of
// the process that holds them. If the result must not be reused, the error says why; the
// task can still run.
//
// If the worker has several classes, it also covers their order, and the versions and
// configuration of all but the caller.
//
// For a Python task, it also covers the interpreter, the versions of all installed packages,
// and the source of other modules that the task names, directly or through such modules. It
// fails if the process has loaded other code than those files have now. A task can import more
// than is known beforehand, so store its result only if the fingerprint is the same after Run.
//
// Tasks with equal fingerprints have the same result, unless it depends on something that
// the worker cannot see:
//
//   - files, databases, clocks or environment variables that the function reads
//   - edits inside an installed Python package, modules whose names are computed, and
//     patches that a script or preload applies to other modules
//   - the calling class's configuration, and values that classes pass with [Task.RunWith]
//
// Equal calls can have different fingerprints if they are not serialized
// deterministically. Examples are inputs that are Go maps without string keys, and Python
// classes defined in __main__. Dask tasks with several inputs are pickled in set order,
// so set PYTHONHASHSEED for the process that expands the graph: the program if it uses
// gdask.Client, and otherwise the scheduler.
//
// Similar Python tasks with large arguments are pickled as a group, so their fingerprints can
// differ in another graph.
//
// A cache should not store the result of a cancelled task, which may be partial. If users select
// tasks by prefix, cache a task only if they selected all of its [Task.Steps]. Give a class a new
// [Version] when its behavior changes, so that other classes do not reuse its earlier results.
func (t Task) Fingerprint() (string, error) {
	fingerprint, err := t.fingerprint()
	if err != nil {
		return "", fmt.Errorf("worker: task %s has no fingerprint: %w", t, err)
	}
	return fingerprint, nil
}

// Run calls the task's function in the current goroutine. If the function belongs to
// another program or the task is a Python task, Run calls it in that process, blocks
// until it returns, and yields a *[HostedValue]. Run may be called more than once, for
// example to retry after an error, but calls must not overlap.
//
// If the worker has several classes, Run calls the Execute method of the next one instead.
func (t Task) Run(ctx context.Context) (Result, error) {
	if f := t.onSecede; f != nil {
		remove := t.run.AddSecedeHooks(&workerexec.SecedeHooks{Seceded: f.seceded, Rejoined: f.rejoined})
		defer remove()
	}
	if t.assigned != nil {
		ctx = workerexec.WithAssigned(ctx, *t.assigned)
	}

	for m := t.next; m != nil; m = m.next {
		if m.sees(t) {
			return m.run(ctx, Task{run: t.run, next: m.next, holder: m, assigned: t.assigned})
		}
	}

	v, err := t.run.InvokeInner(ctx)
	return resultOf(v), err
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
//
// The values of several classes are merged. For the same key, the inner class takes precedence.
func (t Task) RunWith(ctx context.Context, assigned map[string]string) (Result, error) {
	return t.with(assigned).Run(ctx)
}

// with returns t with more assigned values.
func (t Task) with(assigned map[string]string) Task {
	if len(assigned) == 0 {
		return t
	}

	merged := make(map[string]string, len(assigned))
	if t.assigned != nil {
		maps.Copy(merged, *t.assigned)
	}
	maps.Copy(merged, assigned)

	t.assigned = &merged
	return t
}

// OnSecede returns a copy of t whose Run and RunWith report when the task gives up its
// thread, as it does to wait for tasks that it submitted. A class that holds something for
// the task, such as a license, must release it in seceded, or those tasks may wait forever.
//
// Once the task has a thread again, it waits for rejoined, which may block to take the
// resource back. If rejoined fails, the task's call to rejoin returns the error, which it may
// ignore; to stop the task, also cancel the context passed to Run. A task may finish without
// rejoining, as Python tasks usually do. Neither function is called concurrently or after Run
// returns, and seceded must not block.
//
// This body of an Execute method holds a token only while the task has a thread:
//
//	held := false
//	acquire := func() error {
//		select {
//		case l.tokens <- struct{}{}:
//			held = true
//			return nil
//		case <-ctx.Done():
//			return ctx.Err()
//		}
//	}
//	release := func() {
//		if held { // a task may finish without rejoining
//			held = false
//			<-l.tokens
//		}
//	}
//
//	if err := acquire(); err != nil {
//		return worker.Result{}, err
//	}
//	defer release()
//	return t.OnSecede(release, acquire).Run(ctx)
//
// For a limit across the cluster, open gdask.TaskClient in Execute and use its locks or semaphores.
// Close the client before Run, because the task has no thread while the client is open.
func (t Task) OnSecede(seceded func(), rejoined func() error) Task {
	t.onSecede = &secedeFuncs{seceded: seceded, rejoined: rejoined}
	return t
}

// Runtime returns the task's runtime, which is "go", "python", "command" or one that the
// class defines.
func (t Task) Runtime() string { return t.run.Runtime() }

// Spec returns the specification of a non-Go task, in the encoding used by its runtime.
// For a Python task, it is a pickle. In a batch, the placeholders are already filled in.
func (t Task) Spec() wire.Opaque { return sourceOf(t.run).Spec() }

// Stdout returns the task's standard output, which is safe for concurrent use. For a task
// in a batch, it keeps the first and last 512 KiB for "gdask output", and is emptied when
// [Task.Run] is called again. For other tasks, it is the worker's standard output.
func (t Task) Stdout() io.Writer {
	if stdout, _ := sourceOf(t.run).Output(); stdout != nil {
		return stdout
	}
	return os.Stdout
}

// Stderr is like [Task.Stdout], for standard error.
func (t Task) Stderr() io.Writer {
	if _, stderr := sourceOf(t.run).Output(); stderr != nil {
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
	sourceOf(t.run).Inputs(func(k wire.Key, decode func(reflect.Type) (any, error)) {
		v, err := decode(reflect.TypeFor[any]())
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("worker: cannot decode input %s of task %s: %w", k, t, err)
		}
		inputs[k] = v
	})
	return inputs, firstErr
}
