package gdask

import (
	"context"
	"fmt"
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// An Actor is a reference to a stateful object of type T that lives on one worker. Use
// [Call] to invoke its methods. Methods run one at a time, so the object needs no
// locking, and calls made through the same Actor run in order. An Actor can be passed to
// and returned from tasks and methods.
//
// The object lives until every future and Actor that refers to it has been released or
// garbage collected. Its Close method, if any, is then called. If the worker is lost, so
// is the object's state: futures and calls fail with an [*ActorLostError].
type Actor[T any] struct {
	ref       actor.Ref
	c         *Client
	keepAlive *client.Future // keeps the object alive; nil inside tasks
	order     *callOrder
}

// ActorFunc is like [Func], but registers an actor's constructor. T is usually a pointer
// type:
//
//	var openCounter = gdask.ActorFunc[*Counter]("counter", newCounter)
//
//	counter, err := openCounter.Submit(c, 10).Result(ctx)
//	n, err := gdask.Call[int](ctx, counter, "Add", 1).Result(ctx)
func ActorFunc[T any](name string, fn any) *Function[Actor[T]] {
	f := newFunction[T](name, fn) // any type is allowed: the object is never serialized
	return &Function[Actor[T]]{name: f.name, program: f.program, fn: f.fn, err: f.err, actor: true}
}

// Key returns the key of the task that created the actor.
func (a Actor[T]) Key() string { return a.ref.Key.String() }

// Worker returns the address of the worker that hosts the actor.
func (a Actor[T]) Worker() string { return a.ref.Address }

// TaskKey returns the actor's key in its wire encoding.
func (a Actor[T]) TaskKey() wire.Key { return a.ref.Key }

// TaskType returns the type Actor[T].
func (a Actor[T]) TaskType() reflect.Type { return reflect.TypeFor[Actor[T]]() }

// String returns a description such as <Actor: *main.Counter, key: counter-5c...>.
func (a Actor[T]) String() string {
	return fmt.Sprintf("<Actor: %s, key: %s>", a.ref.Type, a.Key())
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (a Actor[T]) MarshalBinary() ([]byte, error) { return a.ref.MarshalBinary() }

// UnmarshalBinary implements encoding.BinaryUnmarshaler. Inside a task, the decoded actor
// is ready to use; elsewhere, call [Bind] first.
func (a *Actor[T]) UnmarshalBinary(b []byte) error {
	*a = Actor[T]{order: new(callOrder)}
	return a.ref.UnmarshalBinary(b)
}

// bind associates a decoded actor with c.
func (a *Actor[T]) bind(c *Client) {
	if a.c == c || a.ref.Key == "" {
		return
	}
	f := newFutures[T](c, c.client.FuturesOf([]wire.Key{a.ref.Key}))[0]
	*a = Actor[T]{ref: a.ref, c: c, keepAlive: f.untypedFuture, order: &callOrder{future: f}}
}

// caller returns the Caller of the task running with ctx or, outside a task, of the
// actor's client. It also returns the chain of actors whose methods are blocked on this
// call.
func (a Actor[T]) caller(ctx context.Context) (*actor.Caller, []wire.Key, error) {
	if scope := worker.FromContext(ctx); scope != nil {
		return scope.Actors(), scope.CallChain(), nil
	}
	if a.c == nil {
		return nil, nil, fmt.Errorf("gdask: decoded actor %s is not bound to a client; "+
			"use Bind, or call it with a task's context", a.Key())
	}
	if a.keepAlive != nil && a.keepAlive.Status() == Erred {
		return nil, nil, a.keepAlive.Exception(ctx)
	}
	if a.keepAlive != nil && a.keepAlive.Status() == Cancelled { // its key may name a new actor by now
		return nil, nil, &ActorLostError{Key: a.ref.Key, Address: a.ref.Address, Err: a.keepAlive.Exception(ctx)}
	}
	return a.c.client.Actors(), nil, nil
}

// runInBackground runs f in a goroutine that the client (or the worker, inside a task)
// waits for on close. If the client or worker is already closed, it returns false without
// running f.
func (a Actor[T]) runInBackground(ctx context.Context, f func()) bool {
	if scope := worker.FromContext(ctx); scope != nil {
		return scope.Go(f)
	}
	return a.c.client.Go(f)
}

// encode validates and encodes the arguments of a method call.
func (a Actor[T]) encode(method string, args []any) (*actor.Call, *task.Function, error) {
	f, err := task.MethodOf(reflect.TypeFor[T](), method)
	if err != nil {
		return nil, nil, err
	}

	taskCall, err := f.NewCall(args...)
	if err != nil {
		return nil, nil, err
	}

	call := &actor.Call{Ref: a.ref, Method: method, Sig: f.Sig(), Args: make([]wire.Opaque, len(args))}
	for i := range taskCall.Args {
		v := taskCall.Args[i].Value
		if taskCall.Args[i].Key != "" || taskCall.Args[i].Nest != nil {
			if _, ok := args[i].(interface{ actorRef() actor.Ref }); !ok {
				return nil, nil, fmt.Errorf("gdask: argument %d of %s contains a future, but actor methods only accept "+
					"values; pass the future's result instead", i+1, method)
			}
			v = args[i]
		}

		if call.Args[i], err = task.EncodeLarge(v); err != nil {
			return nil, nil, fmt.Errorf("gdask: argument %d of %s: %w", i+1, method, err)
		}
		call.Args[i] = call.Args[i].CloneFrames() // the call is sent later
	}

	return call, f, nil
}

func (a Actor[T]) actorRef() actor.Ref { return a.ref }

// callOrder serializes the calls made through one Actor: each call waits for the previous
// one to finish.
type callOrder struct {
	mu     sync.Mutex
	last   chan struct{} // closed when the latest call has finished
	future any           // keeps the object alive until this value is garbage collected
}

// add enqueues a call. The caller must wait for previous to be closed, if it is non-nil,
// and must call finish afterward.
func (o *callOrder) add() (previous, done chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()

	previous = o.last
	done = make(chan struct{})
	o.last = done
	return previous, done
}

// finish unblocks the next call. A call that was cancelled while waiting for its
// predecessor must still wait for it here, or the next call would run out of order.
func (o *callOrder) finish(previous, done chan struct{}) {
	if previous != nil {
		<-previous
	}
	close(done)
}

// An ActorFuture represents the result of an actor method call.
type ActorFuture[R any] struct {
	done  chan struct{}
	value R
	err   error
}

// Done reports whether the call has finished.
func (f *ActorFuture[R]) Done() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

// Result waits for the call to finish and returns its result. Cancelling ctx stops the
// wait but not the call.
func (f *ActorFuture[R]) Result(ctx context.Context) (R, error) {
	select {
	case <-f.done:
		return f.value, f.err
	case <-ctx.Done():
		var zero R
		return zero, context.Cause(ctx)
	}
}

// Call invokes a method on an actor and returns immediately. The arguments must match the
// method's parameter types; they may include Actors but not futures. The actor always
// receives copies, even in the same process.
//
// Cancelling ctx fails the future, but does not stop the method. A call that has reached the
// worker runs to completion, even if it is still queued there, and later calls wait for it.
// The method's context is cancelled early only if the actor is released or its worker stops.
// To limit a method's duration, pass it a timeout as an argument.
//
// Inside a task or an actor method, pass the context that it received.
func Call[R, T any](ctx context.Context, a Actor[T], method string, args ...any) *ActorFuture[R] {
	call, f, err := a.encode(method, args)
	if err == nil {
		want := reflect.TypeFor[R]()
		have := f.Result()
		compatible := have == nil || have == want || (want.Kind() == reflect.Interface && have.Implements(want))
		if !compatible {
			err = fmt.Errorf("gdask: method %s returns %s, not %s", method, have, want)
		}
	}

	if err != nil {
		failed := &ActorFuture[R]{done: make(chan struct{}), err: err}
		close(failed.done)
		return failed
	}
	return startCall[R](ctx, a, call)
}

// Attribute returns the value of an actor's exported field, after any earlier calls have
// finished.
func Attribute[R, T any](ctx context.Context, a Actor[T], field string) (R, error) {
	call := &actor.Call{Ref: a.ref, Method: field, Attribute: true}
	return startCall[R](ctx, a, call).Result(ctx)
}

// startCall performs the call in a new goroutine, which exits when the call returns or
// ctx is done.
func startCall[R, T any](ctx context.Context, a Actor[T], call *actor.Call) *ActorFuture[R] {
	f := &ActorFuture[R]{done: make(chan struct{})}
	caller, chain, err := a.caller(ctx)
	if err != nil {
		f.err = err
		close(f.done)
		return f
	}
	call.Chain = chain

	order := a.order
	if order == nil {
		order = new(callOrder)
	}

	previous, done := order.add()
	run := func() {
		defer order.finish(previous, done)
		defer close(f.done) // runs before finish, which may have to wait for earlier calls
		f.value, f.err = doCall[R](ctx, a.c, caller, call, previous)
	}
	if !a.runInBackground(ctx, run) {
		f.err = ErrClosed
		close(done)
		close(f.done)
	}

	return f
}

func doCall[R any](
	ctx context.Context, c *Client, caller *actor.Caller, call *actor.Call, previous chan struct{},
) (R, error) {
	var zero R
	if previous != nil {
		select {
		case <-previous:
		case <-ctx.Done():
			return zero, context.Cause(ctx)
		}
	}

	o, err := caller.Do(ctx, call)
	if err != nil {
		return zero, err
	}
	return decode[R](c, call.Ref.Key, o.CloneFrames())
}
