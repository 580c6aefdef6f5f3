package exec

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// RuntimeGo is the runtime of tasks that call registered Go functions.
const RuntimeGo = "go"

// ErrGoexit is the failure of a function that ends its goroutine.
var ErrGoexit = errors.New("worker: the task's function ended its goroutine with runtime.Goexit; return an error instead")

// Run is one run of a task, or one call of an actor's method.
type Run struct {
	executor  *Executor
	key       wire.Key
	msg       *wire.ComputeTask
	inputs    []input
	callChain []wire.Key // of an actor's call: the actors that wait for it, outermost first, then its own
	ctx       taskContext
	limit     *timeLimit      // nil before the run begins, and for tasks without a timeout
	labels    context.Context // with those of its goroutine; nil before it starts
	startedAt atomic.Int64    // Unix nanoseconds; 0 before
	// overdueSince is when the task has failed although its function goes on, in Unix nanoseconds; else 0.
	overdueSince atomic.Int64
	phase        atomic.Int32
	call         atomic.Pointer[task.Call] // the decoded run spec; several goroutines may ask for it
	result       state.Done
	seceded      atomic.Bool
	// returnedNothing says that the function was called and has no result, or the result nil.
	returnedNothing atomic.Bool
	// slotGranted is closed when a task that waits in Rejoin has a slot. Only functions
	// that may use the worker's state machine may touch it.
	slotGranted chan struct{}
	lostInputs  *lostInputs // nil unless some inputs are on disk or in program hosts
	diskRead    diskRead
	remote      RemoteCall        // nil unless the function is in another program
	assigned    map[string]string // in program hosts: see WithAssigned
}

// The phases of a run. Either a slot starts it or the machine revokes it, never both.
const (
	phaseQueued = iota
	phaseStarted
	phaseRevoked
)

// NewRun prepares a run of t. It keeps the inputs, because the machine may drop them
// when the task is cancelled.
func (e *Executor) NewRun(t *state.Task) *Run {
	r := e.newRun(t.Msg)
	r.executor, r.key, r.msg, r.ctx.run = e, t.Key, t.Msg, r
	if len(t.Deps) == 0 {
		return r
	}
	r.inputs = make([]input, len(t.Deps))
	for i, d := range t.Deps {
		r.inputs[i] = input{d.Key, d.Data}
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
			return r
		}
	}
	return &Run{}
}

// NewActorCall returns the run of one method call, which takes no slot. Its context
// is [Run.Context]; chain are the actors that wait for the call, outermost first.
func (e *Executor) NewActorCall(actor wire.Key, chain []wire.Key) *Run {
	r := &Run{executor: e, key: actor, msg: &wire.ComputeTask{}, callChain: append(chain, actor)}
	r.ctx.run = r
	return r
}

// Key is the task's key.
func (r *Run) Key() wire.Key { return r.key }

// Runtime is the name of the runtime that understands the run spec.
func (r *Run) Runtime() string { return r.msg.Runtime }

// Spec is the run spec as the client sent it.
func (r *Run) Spec() wire.Opaque { return r.msg.RunSpec }

// Annotations are what the client attached to the task.
func (r *Run) Annotations() wire.Opaque { return r.msg.Annotations }

// Priority is the scheduler's; smaller numbers run first.
func (r *Run) Priority() []float64 { return r.msg.Priority }

// CallChain lists the actors whose methods wait for this run, outermost first and
// its own actor last. It is nil for tasks.
func (r *Run) CallChain() []wire.Key { return r.callChain }

// Worker is the worker as the task sees it.
func (r *Run) Worker() hook.Worker { return r.executor.settings.Worker }

// Context is the task's context.
func (r *Run) Context() context.Context { return &r.ctx }

// Cancel ends the task's context with err. Only the first call has an effect.
func (r *Run) Cancel(err error) {
	r.ctx.cancel(err)
	if r.remote != nil {
		r.remote.Cancel(err)
	}
}

// Revoke takes back a run that no slot has started; false: it is too late.
func (r *Run) Revoke() bool {
	if !r.phase.CompareAndSwap(phaseQueued, phaseRevoked) {
		return false
	}
	r.ReleaseInputs()
	return true
}

// Call is the decoded run spec of a task with the runtime "go".
func (r *Run) Call() (*task.Call, error) {
	if c := r.call.Load(); c != nil {
		return c, nil
	}
	if runtime := r.msg.Runtime; runtime != RuntimeGo {
		if runtime == "" {
			runtime = "python"
		}
		return nil, fmt.Errorf("worker: task %s needs the runtime %q; this worker calls Go functions", r.key, runtime)
	}
	c, err := task.DecodeCall(r.msg.RunSpec)
	r.call.Store(c)
	return c, err
}

// Args are the arguments as the function gets them. Those of a function in another program
// have the forms of [task.Call.Values].
func (r *Run) Args() ([]any, error) {
	if r.remote != nil {
		c, err := r.Call()
		if err != nil {
			return nil, err
		}
		return c.Values((&inputFinder{run: r}).load)
	}
	_, args, err := r.bind()
	return args, err
}

func (r *Run) bind() (*task.Function, []any, error) {
	c, err := r.Call()
	if err != nil {
		return nil, nil, err
	}
	f, err := r.executor.settings.Registry.Resolve(c)
	if err != nil {
		return nil, nil, err
	}
	args, err := f.Bind(c, (&inputFinder{run: r}).load)
	return f, args, err
}

// Invoke calls the task's function in this goroutine, or has its program host call it. The value
// is a *[Result] then.
func (r *Run) Invoke(ctx context.Context) (any, error) {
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
	f, args, err := r.bind()
	if err != nil {
		return nil, err
	}
	value, err := f.Invoke(ctx, args)
	if err == nil && value == nil {
		r.returnedNothing.Store(true)
	}
	if err == nil && !r.msg.Actor { // an actor stays here
		// A value that only this process can use is refused even when the next task runs here:
		// nobody knows that beforehand.
		if err := f.CheckResult(value); err != nil {
			return nil, err
		}
	}
	return value, err
}

// ReturnedNothing reports whether [Run.Invoke] has called the function, and that has no result or
// returned nil.
func (r *Run) ReturnedNothing() bool { return r.returnedNothing.Load() }

// Begin takes the run for a slot; false: the machine has revoked it.
func (r *Run) Begin() bool { return r.phase.CompareAndSwap(phaseQueued, phaseStarted) }

// Execute runs the task in its slot, from the first to the last step.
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

// callExecute runs the task as Settings.Execute says. A panic is the task's failure, also
// one in a decoder of arguments, which is code of users too.
func (r *Run) callExecute() (value any, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // see task.NewPanicError
	defer func() {
		if p := recover(); p != nil {
			err = task.NewPanicError(p)
		}
	}()
	if execute := r.executor.settings.Execute; execute != nil {
		return execute(&r.ctx, r)
	}
	return r.Invoke(&r.ctx)
}

// finish tells the machine how the run ended.
func (r *Run) finish(start time.Time, value any, err error) {
	began, ended := state.UnixSeconds(start), state.UnixSeconds(time.Now())
	if r.remote != nil {
		r.remote.Finish(began, ended, value, err)
		return
	}
	if d := r.Complete(began, ended, value, err); d != nil {
		r.executor.settings.Post(d)
	}
}

// FinishGoexit ends a run whose function has ended its goroutine.
func (r *Run) FinishGoexit() { r.finish(time.Unix(0, r.startedAt.Load()), nil, ErrGoexit) }

// Complete ends a run that has begun and ended at these times, and returns what to tell the
// machine. That is nil when the machine need not know.
func (r *Run) Complete(start, stop float64, value any, err error) *state.Done {
	if r.limit != nil {
		if r.limit.end() {
			r.endOverdue(value, err)
			return nil
		}
		if r.limit.passed() {
			r.dropResult(value, err)
			value, err = nil, r.TimeoutError(err)
		}
	}
	r.result = state.Done{Key: r.key, Start: start, Stop: stop}
	r.diskRead.report(&r.result)
	r.setResult(value, err)
	r.encodeSmallResult()
	r.call.Store(nil)
	r.ReleaseInputs()
	e := r.executor
	if r.seceded.Load() {
		e.removeSlot()
	}
	failed := r.result.Failure != nil || r.result.Death != nil
	if failed && e.isClosed() {
		return nil // the worker's end cancelled it, and the scheduler has it run elsewhere
	}
	e.finished.Add(1)
	if failed {
		e.failed.Add(1)
	}
	return &r.result
}

// setResult fills in the value or the failure. It calls methods of the value or the
// error, which may panic like the function.
func (r *Run) setResult(value any, err error) {
	defer func() {
		if p := recover(); p != nil {
			panicked := task.NewPanicError(p)
			owner := fmt.Sprintf("the result, a %T", value)
			if err != nil {
				owner = fmt.Sprintf("the error, a %T", err)
			}
			r.result.Failure = NewFailure(fmt.Sprintf("%s, in a method of %s", panicked.Error(), owner), panicked)
		}
	}()
	r.addUnreadableInputs(err)
	lost := r.lostInputs.get()
	_, timedOut := errors.AsType[*timeoutError](err)
	switch {
	case err != nil && len(lost) > 0:
		r.result.Lost = lost
	case timedOut: // whatever the function wanted
		r.result.Failure = failureOf(err)
	case errors.Is(err, task.ErrReschedule):
		r.result.Reschedule = true
	case err != nil:
		if r.result.Death = DeathOf(err); r.result.Death != nil {
			r.result.Reschedule = true
			return
		}
		r.result.Failure = failureOf(err)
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
		d.Nbytes, d.Data, d.Type = task.Sizeof(value), actor, values.TypeName(value)
		return
	}
	d.Nbytes = task.Sizeof(value) // first: it may panic
	d.Data, d.Type = values.Store(value, d.Nbytes), values.TypeName(value)
	r.spillLarge()
}

// spillLarge writes a result to disk that is too large for the memory.
func (r *Run) spillLarge() {
	d := &r.result
	if err := r.executor.settings.Spiller.SpillLarge(d); err != nil {
		*d = state.Done{Key: d.Key, Start: d.Start, Stop: d.Stop, Failure: NewFailure(err.Error(), err)}
	}
}

// Inputs calls f for each dependency. decode returns the value as a t.
func (r *Run) Inputs(f func(key wire.Key, decode func(t reflect.Type) (any, error))) {
	for i := range r.inputs {
		in := &r.inputs[i]
		f(in.key, func(t reflect.Type) (any, error) { return r.loadInput(in, t) })
	}
}
