package gdask

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// taskReconnectTimeout leaves it to the worker to give up on the scheduler, which cancels the task.
const taskReconnectTimeout = 365 * 24 * time.Hour

// TaskClient returns a client that a task can use to submit other tasks. ctx must be the
// context passed to the task's function. The task gives up its slot on the worker until
// the client is closed, so it can safely wait for the tasks it submits.
//
//	func count(ctx context.Context, dir string) (int, error) {
//		c, err := gdask.TaskClient(ctx)
//		if err != nil {
//			return 0, err
//		}
//		defer c.Close()
//
// Register a function that submits itself recursively in an init function, to avoid an
// initialization cycle:
//
//	var walk *gdask.Task[string, int]
//
//	func init() { walk = gdask.Define("walk", walkDir) } // walkDir calls walk.Submit
func TaskClient(ctx context.Context) (*Client, error) {
	scope := worker.FromContext(ctx)
	if scope == nil {
		return nil, errors.New("gdask: TaskClient requires the context passed to a task; use NewClient outside tasks")
	}

	holder, _ := ctx.Value(lease.TaskKey{}).(lease.Task)
	c := newClient(ClientOptions{})
	connection, err := dialFromTask(ctx, scope, client.Settings{
		Transports:       scope.Transports(),
		Name:             "task",
		Worker:           scope.Worker(),
		Task:             holder,
		Locate:           scope.Scheduler,
		CallsRefused:     c.logRefusedCalls,
		Rejected:         c.logRejection,
		ResultReused:     c.logReusedResult,
		ReconnectTimeout: taskReconnectTimeout,
	})
	if err != nil {
		// ErrSchedulerLost makes the worker rerun the task if the cause is an outage.
		return nil, fmt.Errorf("gdask: create client for task %s: %w: %w", scope.Key(), knownerrors.ErrSchedulerLost, err)
	}

	secede(ctx, scope)
	c.client = connection
	c.parentTask = scope.Key()
	c.useSetup([]byte(setupOf(ctx)))
	currentSetup.addClients(ctx, 1)
	c.afterClose = func() {
		_ = scope.Rejoin(ctx)
		currentSetup.addClients(ctx, -1)
	}
	return c, nil
}

// dialFromTask waits up to 5 minutes for a scheduler that is paused, down or cut off.
func dialFromTask(ctx context.Context, scope *worker.Scope, settings client.Settings) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()

	for {
		dialCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
		connection, err := client.Dial(dialCtx, scope.Scheduler(), settings)
		cancel()

		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return connection, err
		}

		scope.Secede() // a task with a slot would postpone the worker's death timeout
		scope.Logger().Warn("task is still waiting for the scheduler", "key", scope.Key().Short(), "error", err)
	}
}

// Worker gives tasks, actor methods and plugins access to the worker they run on.
type Worker = hook.Worker

// Nanny gives plugins and functions called by [Run] access to the nanny they run in.
type Nanny = hook.Nanny

// Scheduler gives plugins and functions called by [RunOnScheduler] access to the
// scheduler they run in.
type Scheduler = hook.Scheduler

// CurrentWorker returns the worker on which a task, an actor method, or a function called
// by [Run] is running. ctx must be the context passed to that function.
func CurrentWorker(ctx context.Context) (Worker, error) {
	return hostFrom[Worker](ctx, "CurrentWorker", "a task or to a function called by Run")
}

// CurrentNanny returns the nanny in which a function called by [Run] with
// RunOptions.Nanny is running. ctx must be the context passed to that function.
func CurrentNanny(ctx context.Context) (Nanny, error) {
	return hostFrom[Nanny](ctx, "CurrentNanny", "a function called by Run with RunOptions.Nanny")
}

// CurrentScheduler returns the scheduler in which a function called by [RunOnScheduler]
// is running. ctx must be the context passed to that function.
func CurrentScheduler(ctx context.Context) (Scheduler, error) {
	return hostFrom[Scheduler](ctx, "CurrentScheduler", "a function called by RunOnScheduler")
}

// hostFrom returns the host stored in ctx. If there is none, the error reports that
// function requires the context passed to source.
func hostFrom[H hook.Host](ctx context.Context, function, source string) (H, error) {
	h := hook.HostFrom[H](ctx)
	if any(h) == nil {
		return h, fmt.Errorf("gdask: %s requires the context passed to %s", function, source)
	}
	return h, nil
}

// ErrReschedule can be returned by a task's function, directly or wrapped, to make the
// task run again, possibly on another worker.
var ErrReschedule = task.ErrReschedule

// TaskInfo describes a running task.
type TaskInfo struct {
	Key string

	// Priority is the task's scheduling priority. Priorities are compared
	// lexicographically, and lower values run first.
	Priority []float64

	// Annotations holds the decoded annotations from [Options].
	Annotations map[string]any

	// Assigned holds what the worker class reserved for this run of the task, such as the
	// index of the GPU to use. The class defines the keys. Most classes assign nothing.
	Assigned map[string]string
}

// currentScope returns the scope of the task or actor method running with ctx. The
// function name is used in the error.
func currentScope(ctx context.Context, function string) (*worker.Scope, error) {
	if scope := worker.FromContext(ctx); scope != nil {
		return scope, nil
	}
	return nil, fmt.Errorf("gdask: %s requires the context passed to a task", function)
}

// CurrentTask returns the running task's key, priority and annotations, and anything its
// worker class assigned to it. ctx must be the context passed to the task's function.
func CurrentTask(ctx context.Context) (TaskInfo, error) {
	s, err := currentScope(ctx, "CurrentTask")
	if err != nil {
		return TaskInfo{}, err
	}

	info := TaskInfo{Key: s.Key().String(), Priority: s.Priority(), Assigned: s.Assigned()}
	v, err := task.DecodeValue(s.Annotations(), reflect.TypeFor[map[string]any]())
	if err != nil {
		return info, fmt.Errorf("gdask: annotations of %s: %w", info.Key, err)
	}

	info.Annotations, _ = v.(map[string]any)
	return info, nil
}

// Secede gives up the task's slot on the worker, so that another task can start while
// this one continues. Call it before blocking on something outside the cluster. ctx must
// be the context passed to the task's function.
func Secede(ctx context.Context) error {
	s, err := currentScope(ctx, "Secede")
	if err != nil {
		return err
	}

	secede(ctx, s)
	return nil
}

// Rejoin undoes [Secede], blocking until the worker has a free slot.
func Rejoin(ctx context.Context) error {
	s, err := currentScope(ctx, "Rejoin")
	if err != nil {
		return err
	}
	return s.Rejoin(ctx)
}

// Number is the constraint for the element types supported by [MakeSlice].
type Number interface {
	~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~float32 | ~float64
}

// minSharedSlice is the smallest size, in bytes, at which other processes map a value
// instead of receiving a copy.
const minSharedSlice = 256 << 10

// MakeSlice returns a zeroed slice of length n for use as a task's result. ctx must be
// the context passed to the task's function.
//
// Workers and clients on the same machine read large results from shared memory. A slice
// allocated with make is copied there when first requested; MakeSlice allocates it there
// directly and avoids the copy. The task must return the slice itself or a subslice, not
// a struct that contains it. Once returned, the slice is read-only; see [Func].
//
// MakeSlice falls back to make for small slices, outside tasks, and on systems without
// shared memory. Zeroing the memory takes some time, but without it a function that
// accumulates into the slice would start from data left by earlier tasks.
func MakeSlice[T Number](ctx context.Context, n int) []T {
	size := int(unsafe.Sizeof(T(0)))
	tooSmall := n < minSharedSlice/size
	overflows := n > math.MaxInt/size // left for make to report
	if tooSmall || overflows || worker.FromContext(ctx) == nil {
		return make([]T, n)
	}

	memory, err := sharedmemory.Allocate(n * size)
	if err != nil {
		return make([]T, n)
	}

	numbers := unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(memory))), n)

	// Clear in chunks, because clear is not preemptible and touching new memory is slow.
	for part := range slices.Chunk(numbers, 1<<13) {
		clear(part)
	}
	return numbers
}
