package exec

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/ownership"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// ErrGoexit is the error for a function that calls runtime.Goexit.
var ErrGoexit = errors.New("worker: task function called runtime.Goexit; return an error instead")

// A Run is a single run of a task or a single call to an actor method.
type Run struct {
	// LossyCopyOf is the Python result that the worker class decoded with a loss of types, if any.
	LossyCopyOf atomic.Pointer[Result]

	executor  *Executor
	key       wire.Key
	msg       *wire.ComputeTask
	inputs    []input
	callChain []wire.Key // actor calls only: waiting actors, outermost first, then this one
	ctx       taskContext
	limit     *timeLimit      // nil until the run starts, or if there is no timeout
	labels    context.Context // goroutine's pprof labels; nil until the run starts
	startedAt atomic.Int64    // Unix nanoseconds; 0 until the run starts

	// overdueSince is the time, in Unix nanoseconds, at which the task was failed with
	// its function still running. It is 0 otherwise.
	overdueSince atomic.Int64

	phase   atomic.Int32
	call    atomic.Pointer[task.Call] // decoded run spec; accessed concurrently
	result  state.Done
	seceded atomic.Bool
	holds   atomic.Pointer[sync.Map] // set of *lease.Hold; nil unless the run has acquired a lock

	outlivesSlot bool // see OutliveSlot

	// packed is the message with the run spec in pieces, if the function could modify shared ones.
	packed *wire.ComputeTask

	secedeHooks atomic.Pointer[[]*SecedeHooks] // outermost first; nil if there are none

	// returnedNothing is set if the function was called and returned nil or no value.
	returnedNothing atomic.Bool

	// isHeld is set once the executor has held its interrupt.
	isHeld atomic.Bool

	// slotGranted is closed when a task waiting in Rejoin gets a slot. It may be accessed
	// only with exclusive access to the state machine.
	slotGranted chan struct{}
	rejoinErr   error // set before slotGranted is closed

	lostInputs *lostInputs // nil unless some inputs are on disk or in program hosts
	diskRead   diskRead
	remote     RemoteCall        // nil unless the function is in another program
	batch      *batchRun         // nil unless the task belongs to a batch
	assigned   map[string]string // set only in program hosts; see WithAssigned
}

// Run phases. A queued run is either started by a slot or revoked by the state machine,
// never both.
const (
	phaseQueued = iota
	phaseStarted
	phaseRevoked
)

// NewRun prepares a run of t. It retains the inputs because the state machine may drop
// them if the task is cancelled.
func (e *Executor) NewRun(t *state.Task) *Run {
	msg := t.Msg
	pieces, inPieces := msg.RunSpec.Ref.(specparts.Spec)
	if inPieces {
		joined := *msg
		joined.RunSpec = pieces.Join()
		msg = &joined
	}

	var r *Run
	if msg.Item == nil {
		r = e.newRun(msg)
	} else {
		r = e.newBatchRun(msg)
	}

	// Other processes get their own copies, or cannot write.
	if inPieces && len(msg.RunSpec.Frames) > 0 && r.remote == nil && msg.Runtime != RuntimePython {
		r.packed = t.Msg
	}

	r.executor = e
	r.key = t.Key
	r.ctx.run = r

	if len(t.Deps) == 0 {
		return r
	}

	r.inputs = make([]input, len(t.Deps))
	for i, d := range t.Deps {
		r.inputs[i] = input{key: d.Key, value: d.Data}
		if v, ok := d.Data.(values.Retained); ok {
			v.Retain()
			if r.lostInputs == nil {
				r.lostInputs = &lostInputs{}
			}
		}
	}

	return r
}

func (e *Executor) newRun(msg *wire.ComputeTask) *Run {
	if e.remote != nil {
		if r, call := e.remote.NewRun(msg); r != nil {
			r.remote = call
			r.msg = msg
			return r
		}
	}
	return &Run{msg: msg}
}

// NewActorCall returns the run for one method call. The call occupies no slot and uses
// [Run.Context] as its context. The chain lists the actors waiting on it, outermost
// first.
func (e *Executor) NewActorCall(actor wire.Key, chain []wire.Key) *Run {
	r := &Run{executor: e, key: actor, msg: &wire.ComputeTask{}, callChain: append(chain, actor)}
	r.ctx.run = r
	return r
}

// Key returns the task's key.
func (r *Run) Key() wire.Key { return r.key }

// Runtime returns the name of the runtime that interprets the run spec.
func (r *Run) Runtime() string { return r.msg.Runtime }

// Spec returns the run spec as sent by the client. Decoded arguments refer to its frames, so it
// copies those through which a function that modifies its arguments could affect other tasks.
func (r *Run) Spec() wire.Opaque {
	spec := r.msg.RunSpec
	if r.packed != nil {
		spec.Frames = r.packed.RunSpec.Ref.(specparts.Spec).OwnFrames()
	}
	return spec
}

// Annotations returns the annotations that the client attached to the task.
func (r *Run) Annotations() wire.Opaque { return r.msg.Annotations }

// Priority returns the priority assigned by the scheduler. Lower values run first.
func (r *Run) Priority() []float64 { return r.msg.Priority }

// CallChain returns the actors whose methods are waiting on this run, from the outermost
// to the run's own actor. It returns nil for tasks.
func (r *Run) CallChain() []wire.Key { return r.callChain }

// Worker returns the worker interface exposed to the task.
func (r *Run) Worker() hook.Worker { return r.executor.settings.Worker }

// Context returns the task's context.
func (r *Run) Context() context.Context { return &r.ctx }

// Cancel cancels the task's context with err. Only the first call has an effect.
func (r *Run) Cancel(err error) {
	r.ctx.cancel(err)
	if r.remote != nil {
		r.remote.Cancel(err)
	}
}

// Revoke withdraws the run. It returns false if a slot has already started it.
func (r *Run) Revoke() bool {
	if !r.phase.CompareAndSwap(phaseQueued, phaseRevoked) {
		return false
	}
	r.ReleaseInputs()
	return true
}

// Call returns the decoded run spec of a task that uses the "go" runtime.
func (r *Run) Call() (*task.Call, error) {
	if c := r.call.Load(); c != nil {
		return c, nil
	}
	if r.msg.Runtime != RuntimeGo {
		return nil, fmt.Errorf("worker: task %s has runtime %q, so it is not a call to a Go function",
			r.key, r.msg.Runtime)
	}

	c, err := task.DecodeCall(r.Spec())
	r.call.Store(c)
	return c, err
}

// Function returns the name of the task's Go function, or "" if it uses another runtime.
func (r *Run) Function() string {
	c, err := r.Call()
	if err != nil {
		return ""
	}
	return c.Name
}

// Args returns the arguments to be passed to the function. If the function is in another
// program, they have the types documented at [task.Call.Values].
func (r *Run) Args() ([]any, error) {
	if r.remote != nil {
		c, err := r.Call()
		if err != nil {
			return nil, err
		}
		finder := &inputFinder{run: r}
		return c.Values(finder.load)
	}

	_, args, err := r.bind(&inputFinder{run: r})
	return args, err
}

// bind returns the task's function and arguments. It records in finder whether nothing else can see those.
func (r *Run) bind(finder *inputFinder) (*task.Function, []any, error) {
	c, err := r.Call()
	if err != nil {
		return nil, nil, err
	}

	f, err := r.executor.settings.Registry.Resolve(c)
	if err != nil {
		return nil, nil, err
	}

	args, err := f.Bind(c, finder.load)
	return f, args, err
}

// mayOwnArguments reports whether the function would copy its arguments, and decoding yields new copies of the literal ones.
func (r *Run) mayOwnArguments() bool {
	if !ownership.IsDeclared(r.Function()) {
		return false
	}

	spec := r.Spec()
	_, isReadOnly := r.Annotations().Field(ownership.ReadOnlyAnnotation)
	return spec.Ref == nil && len(spec.Frames) == 0 && !isReadOnly
}

// Invoke runs the task in its runtime, either in the current goroutine or in a program
// host. In the latter case the value is a *[Result].
func (r *Run) Invoke(ctx context.Context) (any, error) {
	if r.batch != nil {
		r.batch.beginCall()
	}

	if r.remote != nil {
		result, err := r.remote.Invoke(ctx)
		if err != nil {
			return nil, err
		}
		if result.isNil() {
			r.returnedNothing.Store(true)
		}
		return result, nil
	}

	value, err := r.executor.settings.Runtimes.call(ctx, r)
	if err == nil && value == nil {
		r.returnedNothing.Store(true)
	}
	return r.unlessLockLost(value, err) // the worker class must not see a success
}

// ReturnedNothing reports whether [Run.Invoke] called the function and it returned nil or
// no value.
func (r *Run) ReturnedNothing() bool { return r.returnedNothing.Load() }

// Begin claims the run for a slot. It returns false if the run has been revoked.
func (r *Run) Begin() bool { return r.phase.CompareAndSwap(phaseQueued, phaseStarted) }

// Execute runs the task to completion in the current slot.
func (r *Run) Execute() {
	if !r.Begin() {
		return
	}

	start := time.Now()
	r.startedAt.Store(start.UnixNano())
	if r.msg.Timeout > 0 {
		r.startTimeLimit(start)
	}

	value, err := r.callExecute()
	r.finish(start, value, err)
}

// callExecute runs the task through Settings.Execute. A panic fails the task, including a
// panic in a user-defined argument decoder.
func (r *Run) callExecute() (value any, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see task.NewPanicError
	defer func() {
		if p := recover(); p != nil {
			err = task.NewPanicError(p)
		}
	}()

	if r.batch != nil {
		if err := r.batch.checkStart(&r.ctx); err != nil {
			return nil, err
		}
	}

	if execute := r.executor.settings.Execute; execute != nil {
		// A class that times or limits Task.Run must not charge the start to the first task.
		if starter, ok := r.remote.(HostStarter); ok {
			starter.StartHost(&r.ctx)
		}
		return r.unlessLockLost(execute(&r.ctx, r))
	}
	return r.Invoke(&r.ctx)
}

// finish reports the run's outcome to the state machine.
func (r *Run) finish(startedAt time.Time, value any, err error) {
	start := state.UnixSeconds(startedAt)
	stop := state.UnixSeconds(time.Now())
	if r.remote != nil {
		r.remote.Finish(start, stop, value, err)
		return
	}

	if done := r.Complete(start, stop, value, err); done != nil {
		r.executor.settings.Post(done)
	}
}

// FinishGoexit completes a run whose function called runtime.Goexit.
func (r *Run) FinishGoexit() { r.finish(time.Unix(0, r.startedAt.Load()), nil, ErrGoexit) }

// Complete finishes a run with the given start and stop times. It returns the event to
// post to the state machine, or nil if there is none.
func (r *Run) Complete(start, stop float64, value any, err error) *state.Done {
	r.dropInterrupt()
	if r.limit != nil {
		if overdue := r.limit.finish(); overdue {
			r.finishOverdue(value, err)
			return nil
		}

		if r.limit.passed() {
			r.dropResult(value, err)
			value = nil
			err = r.TimeoutError(err)
		}
	}

	r.result = state.Done{Key: r.key, Start: start, Stop: stop}
	r.diskRead.report(&r.result)
	r.setResult(value, err)
	r.addOutcome(&r.result, err)
	r.encodeSmallResult()

	r.call.Store(nil)
	r.ReleaseInputs()

	e := r.executor
	if r.seceded.Load() {
		e.removeSlot()
	}

	failed := r.result.Failure != nil || r.result.Death != nil
	if failed && e.isClosed() {
		return nil // cancelled by shutdown; the scheduler reruns it elsewhere
	}

	e.finished.Add(1)
	if failed {
		e.failed.Add(1)
	}

	return &r.result
}

// setResult records the value or failure. It calls user-defined methods on value and err,
// and recovers if they panic.
func (r *Run) setResult(value any, err error) {
	defer func() {
		if p := recover(); p != nil {
			panicked := task.NewPanicError(p)
			owner := fmt.Sprintf("result type %T", value)
			if err != nil {
				owner = fmt.Sprintf("error type %T", err)
			}
			r.result.Failure = NewFailure(fmt.Sprintf("%s (in a method of %s)", panicked.Error(), owner), panicked)
		}
	}()

	r.addUnreadableInputs(err)

	lost := r.lostInputs.get()
	_, timedOut := errors.AsType[*timeoutError](err)
	switch {
	case err != nil && len(lost) > 0:
		r.result.Lost = lost
	case timedOut: // takes precedence over the function's error
		r.result.Failure = failureOf(err)
	case errors.Is(err, task.ErrReschedule):
		r.result.Reschedule = true
	case err != nil:
		r.result.Death = DeathOf(err)
		if r.result.Death != nil {
			r.result.Reschedule = true
			return
		}
		r.result.Failure = failureOf(err)
	case r.batch != nil:
		r.printResult(value)
	default:
		r.setValue(value)
	}
}

func (r *Run) setValue(value any) {
	d := &r.result
	if remote, ok := value.(*Result); ok {
		r.setRemoteResult(remote)
		return
	}

	if r.msg.Actor {
		actor, err := r.executor.settings.NewActor(r.key, value)
		if err != nil {
			d.Failure = failureOf(err)
			return
		}

		d.Nbytes = values.ActorSize(value)
		d.Data = actor
		d.Type = values.TypeName(value)
		return
	}

	d.Nbytes = task.Sizeof(value) // first, because it may panic
	d.Data = values.Store(value, d.Nbytes)
	d.Type = values.TypeName(value)
	r.convertForPython()
	r.spillLarge()
	r.makeMovable()
}

// spillLarge spills the result if it is too large to keep in memory.
func (r *Run) spillLarge() {
	d := &r.result
	if err := r.executor.settings.Spiller.SpillLarge(d); err != nil {
		*d = state.Done{Key: d.Key, Start: d.Start, Stop: d.Stop, Failure: NewFailure(err.Error(), err)}
	}
}

// Inputs calls f for each dependency. The decode function returns the value converted to type t.
func (r *Run) Inputs(f func(key wire.Key, decode func(t reflect.Type) (any, error))) {
	for i := range r.inputs {
		in := &r.inputs[i]
		f(in.key, func(t reflect.Type) (any, error) { return r.loadInput(in, t) })
	}
}
