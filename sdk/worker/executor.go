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

// Executor runs the tasks of one worker. The interfaces below are optional: an executor
// implements those that it needs.
//
// The calls for each worker come in this order:
//
//  1. The function given to [New] makes the executor. If it fails, the worker does not
//     start.
//  2. Setup. If it fails, the worker does not start, and no other call follows.
//  3. Resources, once. Then the worker joins the scheduler. If that fails, Teardown
//     follows.
//  4. Execute for each task, from as many goroutines as the worker has threads; short tasks of
//     other programs have more calls at a time, see Execute. Pause, Metrics, Page and
//     ProgramCommand may come at the same time.
//  5. Teardown, when all tasks have ended and the worker has left the scheduler.
//
// A panic in Execute fails the task. A panic in Pause is logged, and one in Teardown is
// the error with which the worker ends.
type Executor interface {
	// Execute runs one task, for instance with [Task.Run]. ctx ends when the task is
	// cancelled, its timeout passes or the worker stops. After its timeout a task fails, whatever
	// Execute returns then, and also if it does not return. An error is the task's failure,
	// unless it wraps ErrReschedule of package task: then the scheduler has the task run
	// again, perhaps on another worker.
	//
	// The functions of most tasks are in the programs of users, and not in that of the class. A
	// worker runs such a program as a child process, the program host, and [Task.Run] has the
	// function called there. Execute need not care, but can notice it:
	//
	//   - It is called for several short tasks at the same time, while their functions still run one
	//     after the other in each thread. [OneCallPerThread] prevents that, and costs speed.
	//   - If other functions take long before it is the turn of a task, Run returns [ErrCalledLater]:
	//     the function was not called, and Execute is called again for the task.
	//   - The function gets the deadline and the end of ctx, but neither its values nor the thread,
	//     environment or directory of Execute. [Task.RunWith] gives it what it needs of them.
	//   - See also the methods of Task, and HostedValue.
	Execute(ctx context.Context, t Task) (Result, error)
}

// ErrCalledLater is the error of [Task.Run] when the function was not called, because others of its
// program take long. It is not a failure: whatever Execute returns then is ignored, and it is called
// again for the task, perhaps on another worker. So Execute returns at once. Classes that count,
// time or log runs leave this one out, and those that try again after errors do not do so here:
//
//	result, err := t.Run(ctx)
//	if errors.Is(err, worker.ErrCalledLater) {
//		return result, err
//	}
var ErrCalledLater = workerexec.ErrCalledLater

// Setup is an Executor that prepares itself before the worker joins the scheduler. ctx
// ends when the start takes too long.
type Setup interface {
	Setup(ctx context.Context) error
}

// Teardown is an Executor that cleans up after the last task. It has 10 s; its error is
// the error of the worker.
type Teardown interface {
	Teardown(ctx context.Context) error
}

// Resources is an Executor whose workers have abstract resources. The start options may
// give other amounts of them.
type Resources interface{ Resources() map[string]float64 }

// Pause is an Executor that is told when the worker pauses because its memory is short
// (true), and when it goes on (false).
type Pause interface{ Pause(paused bool) }

// Metrics is an Executor that has figures of its own for Prometheus. They are on the page /metrics of the
// worker, and for all workers on that of the scheduler, with the label worker.
type Metrics interface {
	// Metrics is called again and again, beside the tasks: before each heartbeat, so it should be quick.
	// ctx ends after 5 s. When it hangs or panics, only its figures are missing.
	Metrics(ctx context.Context) []Metric
}

// Page is an Executor with a page on the scheduler's dashboard, below the name of its class. There people choose the worker
// whose page they see.
type Page interface {
	// Page returns the content as HTML, without html, head and body. It gets the styles of the dashboard, and its scripts do not
	// run. Page is called beside the tasks whenever somebody opens it. ctx ends after 3 s.
	Page(ctx context.Context) (html string, err error)
}

// Metric is one figure of [Metrics].
type Metric struct {
	// Name has letters, digits and _. Prometheus wants the unit at the end: cache_size_bytes. A name that ends in
	// _total is that of a counter, which only grows; all others can go up and down.
	Name   string
	Help   string // a sentence for people
	Value  float64
	Labels map[string]string // tell figures of one name apart: the number of a GPU
}

// ProgramCommand is an Executor that changes how its worker starts the programs of users: with
// other variables, by another command, or in a container.
type ProgramCommand interface {
	// ProgramCommand is called before each start of a program. It may change cmd.Path, cmd.Args
	// and cmd.Env, and no other field. At first Args has only the path of the program; another
	// command gets that as an argument:
	//
	//	cmd.Path, cmd.Args = "/usr/bin/nice", append([]string{"nice", "-n", "10"}, cmd.Args...)
	//
	// The program needs the variables that begin with GDASK_PROGRAM_, and access to the socket
	// that one of them names. An error fails the tasks that wait for the program.
	ProgramCommand(cmd *exec.Cmd) error
}

// Result is the result of a task.
type Result struct {
	// Value is the result. The worker keeps this Go value and gives it to other tasks, so
	// it must not be changed any more; see package task. That of a function in another program
	// is a *[HostedValue].
	//
	// Nil is an error for a task that calls a function, unless [Task.Run] has called it and it returned
	// nothing or nil.
	Value any
}

// HostedValue is the result of a function in another program than the worker class. The value
// itself stays in the program host until somebody needs it elsewhere. It is valid until Execute
// returns. To keep the value, Execute returns this in its Result; it may instead return a value of
// its own.
type HostedValue struct{ result *workerexec.Result }

// Type is the name of the value's type in its program, such as "[]float64" or "main.Report".
func (v *HostedValue) Type() string { return v.result.Type }

// Nbytes is the size of the value in memory in bytes.
func (v *HostedValue) Nbytes() int64 { return v.result.Nbytes }

// Decode copies the value to the variable to which into points. That can have another type than
// the value, if it is encoded alike: *any gets a struct as a map[string]any by the names of its fields.
func (v *HostedValue) Decode(into any) error {
	target := reflect.ValueOf(into)
	if target.Kind() != reflect.Pointer || target.IsNil() {
		return fmt.Errorf("worker: Decode wants a pointer to a variable, got a %T", into)
	}
	encoded, err := values.Encode(v.result.Data)
	if err != nil {
		return err
	}
	t := target.Type().Elem()
	value, err := task.DecodeValue(encoded, t)
	if err != nil {
		return fmt.Errorf("worker: the result is a %s, the variable a %s: %w", v.Type(), t, err)
	}
	if value == nil {
		target.Elem().SetZero()
		return nil
	}
	target.Elem().Set(reflect.ValueOf(value))
	return nil
}

// Task is one run of a task. It is valid until Execute returns.
type Task struct{ run *workerexec.Run }

// Key is the task's key.
func (t Task) Key() wire.Key { return t.run.Key() }

// String is the key as text, for logs.
func (t Task) String() string { return t.run.Key().String() }

// Function is the name of the Go function. It is "" for tasks of other runtimes.
func (t Task) Function() string {
	c, err := t.run.Call()
	if err != nil {
		return ""
	}
	return c.Name
}

// Args returns the arguments as the function gets them. Others use the same values: do
// not change them.
//
// For a function in another program the types are not known here: lists are []any, structs are
// map[string]any by the names of their fields, and integers may be int64. Results of other tasks
// that are in the program host are copied from there, so call Args only when you need it.
func (t Task) Args() ([]any, error) { return t.run.Args() }

// Run calls the function of the task in this goroutine. A function in another program is called
// in its program host, while this goroutine waits; the result is a *[HostedValue] then. It may
// be called again, for instance after an error other than [ErrCalledLater], but only when the call
// before has returned.
func (t Task) Run(ctx context.Context) (Result, error) {
	v, err := t.run.Invoke(ctx)
	if result, ok := v.(*workerexec.Result); ok {
		return Result{&HostedValue{result}}, err
	}
	return Result{v}, err
}

// RunWith is like [Task.Run], and tells the function what the class has for this call alone, such as
// the GPU or the account that no other task uses at the moment. The class chooses the names. In Go the
// function finds the values in TaskInfo.Assigned of gdask.CurrentTask, in Python in
// gdask_program.current_task().assigned.
//
// Several functions can run in one process at the same time, so these values are not environment
// variables. A function that starts a command can make one of them:
//
//	cmd.Env = append(os.Environ(), "CUDA_VISIBLE_DEVICES="+task.Assigned["gpu"])
func (t Task) RunWith(ctx context.Context, assigned map[string]string) (Result, error) {
	return t.Run(workerexec.WithAssigned(ctx, maps.Clone(assigned)))
}

// Runtime is the runtime of the task: "go", or another one of [Runtimes].
func (t Task) Runtime() string { return t.run.Runtime() }

// Spec is what a task of another runtime is to do, in the encoding of that runtime.
func (t Task) Spec() wire.Opaque { return t.run.Spec() }

// Annotations are what the client attached to the task.
func (t Task) Annotations() wire.Opaque { return t.run.Annotations() }

// Inputs returns the results that the task depends on, by their keys. They are decoded
// without knowing their types, see DecodeValue of package task. Those in program hosts are
// copied from there, so call Inputs only when you need it.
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
