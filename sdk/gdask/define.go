package gdask

import (
	"context"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/internal/ownership"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A Task is a function from A to R that workers can run. Create one with [Define]. It is
// safe for concurrent use by multiple goroutines.
//
// Each method takes a context, whose deadline and OpenTelemetry span context are passed to
// the function's context. Its other values are not sent. When the context is done, the calls
// that have not finished are cancelled.
//
// The deadline is compared with the worker's clock, and no attempt starts after it. Calls
// that are pure or have a Key get no deadline, because several callers may share them. To
// pass on a request's W3C trace headers without an OpenTelemetry SDK, use
// TraceContext.Extract from go.opentelemetry.io/otel/propagation. Baggage is not sent.
type Task[A, R any] struct {
	single  *Function[R]              // runs one call
	chunked *Function[chunkResult[R]] // runs several items of a stream
	joined  *Function[[]R]            // runs the pairs of a join; nil unless A is a Pair

	options  Options
	pure     bool
	readOnly bool
}

// Define registers fn under a unique name so that workers can run it. Call it in a
// package-level variable declaration, since worker processes run the same executable:
//
//	var count = gdask.Define("count", func(ctx context.Context, path string) (int, error) { ... })
//
// For several arguments, use a struct with exported fields. The function gets its own copy
// of the argument, and may modify it. It must not modify its result after returning it.
// If copying takes much of a worker's time, the worker warns once; see [Task.ReadOnly].
//
// If the name is in use or a type is not serializable, [Main] reports an error.
func Define[A, R any](name string, fn func(context.Context, A) (R, error)) *Task[A, R] {
	f := &userFunction[A, R]{name: name, fn: fn}
	t := &Task[A, R]{}
	t.single = Func[R](name, func(ctx context.Context, arg A) (R, error) {
		ctx, caller, cancel := receiveContext(ctx)
		defer cancel()
		return f.invoke(ctx, caller, arg)
	})
	if t.single.err != nil {
		return t
	}

	t.chunked = Func[chunkResult[R]](name+".chunk", f.runChunk)
	t.chunked.chunk = true
	t.joined = defineJoin(f)

	definitions.Store(name, f)
	ownership.Declare(t.single.name)
	ownership.Declare(t.chunked.name)
	return t
}

// With returns a copy of t with more options. Fields that are zero in o keep their values,
// and Resources and Annotations are merged.
func (t *Task[A, R]) With(o Options) *Task[A, R] {
	clone := *t
	clone.options = t.options.add(o)
	return &clone
}

// Pure returns a copy of t whose calls with equal arguments share one task, which runs only
// once while any future for it exists. Since such a task can have several callers, it gets
// the deadline of none. Streams run every item regardless.
//
// After the program changes, the same call is a different task, so it never returns a
// result of the old code.
func (t *Task[A, R]) Pure() *Task[A, R] {
	clone := *t
	clone.pure = true
	declaredPure.Store(t.single.name, true)
	return &clone
}

// declaredPure holds the names of the functions for which the program asked to reuse results.
var declaredPure sync.Map

func isDeclaredPure(key wire.Key) bool {
	text := key.String()
	name := text[:max(0, strings.LastIndexByte(text, '-'))]
	_, pure := declaredPure.Load(name)
	return pure
}

// ReadOnly returns a copy of t whose function promises not to modify its argument, which is
// then not copied. Use it if many calls read the same large table. A function that breaks
// the promise fails, or corrupts the input of other tasks.
//
// The worker warns if it notices a modification, but it only samples large slices.
func (t *Task[A, R]) ReadOnly() *Task[A, R] {
	clone := *t
	clone.readOnly = true
	return &clone
}

// Func returns t as a [Function] with the same options, for graphs and for [Run].
func (t *Task[A, R]) Func() *Function[R] { return t.function(context.Background()) }

// function returns the Function that submits calls on behalf of ctx.
func (t *Task[A, R]) function(ctx context.Context) *Function[R] {
	f := t.single.With(t.optionsFor(ctx))
	if ctx.Done() != nil {
		f.ctx = ctx
	}
	return f
}

func (t *Task[A, R]) optionsFor(ctx context.Context) Options {
	o := t.options
	o.Impure = o.Impure || !t.pure

	mayBeShared := !o.Impure || o.Key != "" || o.Keys != nil
	return o.add(Options{Annotations: contextAnnotations(ctx, mayBeShared, t.readOnly)})
}

// Do runs the function on a worker and returns its result, which the cluster does not keep.
func (t *Task[A, R]) Do(ctx context.Context, c *Client, arg A) (result R, err error) {
	if ctx.Err() != nil {
		return result, context.Cause(ctx)
	}

	future := t.single.With(t.optionsFor(ctx)).Submit(c, arg)
	defer future.Release()
	return future.Result(ctx)
}

// Submit schedules a call and immediately returns a future for its result.
func (t *Task[A, R]) Submit(ctx context.Context, c *Client, arg A) *Future[R] {
	return t.function(ctx).Submit(c, arg)
}

// Map submits one call for each argument. For very many or very short calls, use [Task.Stream].
func (t *Task[A, R]) Map(ctx context.Context, c *Client, args []A) []*Future[R] {
	return t.function(ctx).Map(c, args)
}

// After submits a call whose argument is the result of another task. That result stays on
// the workers. If the other task fails, so does this one.
func (t *Task[A, R]) After(ctx context.Context, c *Client, arg *Future[A]) *Future[R] {
	return t.function(ctx).Submit(c, arg)
}

// AfterEach is like [Task.After] for each of the futures.
func (t *Task[A, R]) AfterEach(ctx context.Context, c *Client, args []*Future[A]) []*Future[R] {
	return t.function(ctx).Map(c, args)
}

// AfterAll submits one call whose argument holds the results of all the futures, in order.
func AfterAll[A, R any](ctx context.Context, c *Client, t *Task[[]A, R], args []*Future[A]) *Future[R] {
	return t.function(ctx).Submit(c, args)
}

// A Pair is the argument of a task that has two inputs; see [AfterBoth], [AfterWith] and [Join].
type Pair[A, B any] struct {
	First  A
	Second B
}

// AfterBoth submits a call whose argument holds the results of two tasks.
func AfterBoth[A, B, R any](
	ctx context.Context, c *Client, t *Task[Pair[A, B], R], first *Future[A], second *Future[B],
) *Future[R] {
	return t.function(ctx).Submit(c, task.Fields{first, second})
}

// AfterWith submits a call whose argument holds the result of a task and a value.
func AfterWith[A, B, R any](ctx context.Context, c *Client, t *Task[Pair[A, B], R], first *Future[A], second B) *Future[R] {
	return t.function(ctx).Submit(c, task.Fields{first, second})
}
