package gdask

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A Future represents the eventual result of a task, of type R. It can be passed as an
// argument to other tasks before it is done.
//
// The cluster keeps the result until every future for it is released, either by Release
// or by the garbage collector. A future can be collected as soon as the program stops
// using it, so if the result must stay in the cluster beyond the last use of f, call
// runtime.KeepAlive(f) at the end of the function. Futures returned by a single Map call
// are collected in groups.
type Future[R any] struct {
	c             *Client
	untypedFuture *client.Future
	original      *Future[R] // future this one was copied from, kept to prevent its collection
}

// AnyFuture is implemented by every [Future], regardless of its result type.
type AnyFuture interface {
	task.Reference

	// Key returns the key of the task.
	Key() string

	// Status returns the state of the task.
	Status() Status

	// Done reports whether the task has finished, failed or been cancelled.
	Done() bool

	// Exception waits for the task to complete and returns its error, if any.
	Exception(ctx context.Context) error

	// Release signals that the result is no longer needed.
	Release()

	untyped() *client.Future
}

// AnyFutures converts a slice of typed futures for use with methods that accept any
// future:
//
//	err := c.Retry(ctx, gdask.AnyFutures(squares)...)
func AnyFutures[F AnyFuture](fs []F) []AnyFuture {
	out := make([]AnyFuture, len(fs))
	for i, f := range fs {
		out[i] = f
	}
	return out
}

func taskKeys(fs []AnyFuture) []wire.Key {
	keys := make([]wire.Key, len(fs))
	for i, f := range fs {
		keys[i] = f.TaskKey()
	}
	return keys
}

// Status is the state of a task.
type Status = client.Status

// Task states. Lost means that the result was lost along with its worker and is being
// recomputed.
const (
	Pending   = client.Pending
	Finished  = client.Finished
	Erred     = client.Erred
	Cancelled = client.Cancelled
	Lost      = client.Lost
)

// newFutures wraps untyped futures in typed ones, which are released when garbage collected.
func newFutures[R any](c *Client, untyped []client.Future) []*Future[R] {
	slab := make([]Future[R], len(untyped))
	out := make([]*Future[R], len(untyped))
	for i := range untyped {
		slab[i] = Future[R]{c: c, untypedFuture: &untyped[i]}
		out[i] = &slab[i]
	}

	if len(untyped) > 0 {
		runtime.AddCleanup(&slab[0], client.ReleaseAll, untyped)
	}
	return out
}

// Key returns the task's key, formatted as in Dask.
func (f *Future[R]) Key() string { return f.untypedFuture.Key().String() }

// TaskKey returns the task's key in its wire encoding.
func (f *Future[R]) TaskKey() wire.Key { return f.untypedFuture.Key() }

// TaskType returns the type R.
func (f *Future[R]) TaskType() reflect.Type { return reflect.TypeFor[R]() }

// Status returns the state most recently reported by the scheduler, without blocking.
func (f *Future[R]) Status() Status { return f.untypedFuture.Status() }

// Done reports whether the task has finished, failed or been cancelled.
func (f *Future[R]) Done() bool { return f.untypedFuture.Done() }

// Result waits for the task to complete and fetches its result. It returns the same
// errors as [Future.Exception].
//
// The caller owns the result and may modify it, unless its worker runs in this process, as
// with the threadpool class. Such a result is not copied.
func (f *Future[R]) Result(ctx context.Context) (R, error) {
	o, err := f.untypedFuture.Result(ctx)
	runtime.KeepAlive(f)
	if err != nil {
		var zero R
		return zero, err
	}
	return f.decode(o)
}

// Exception waits for the task to complete and returns nil if it produced a result.
// Otherwise it returns a [*TaskError], [*KilledWorkerError], [*CancelledError] or
// [*ConnectionError], or the context's error if ctx is done first.
func (f *Future[R]) Exception(ctx context.Context) error {
	defer runtime.KeepAlive(f)
	return f.untypedFuture.Exception(ctx)
}

// Cancelled reports whether the future was cancelled, by this client or another.
func (f *Future[R]) Cancelled() bool { return f.Status() == Cancelled }

// Type returns the name of the result's type, or "" if the task has not finished.
func (f *Future[R]) Type() string { return f.untypedFuture.Typename() }

// Client returns the client that the future belongs to, or nil for a decoded future that
// has not been bound; see [Bind].
func (f *Future[R]) Client() *Client { return f.c }

// Traceback waits for the task to complete and returns its panic stack trace or Python
// traceback, or "" if there is none. It returns an error only if ctx is done.
func (f *Future[R]) Traceback(ctx context.Context) (string, error) {
	err := f.Exception(ctx)
	if taskErr, ok := errors.AsType[*TaskError](err); ok {
		return taskErr.Stack, nil
	}

	if ctx.Err() != nil {
		return "", err
	}
	return "", nil
}

// Retry reruns a finished or failed task, along with any dependencies that caused it to fail. When it
// returns, the future no longer has the old outcome. It does not affect a running or cancelled task, or a live actor.
func (f *Future[R]) Retry(ctx context.Context) error {
	return f.untypedFuture.Client().Retry(ctx, []wire.Key{f.TaskKey()})
}

// Cancel cancels the future. Unless another client wants the result, it also cancels the
// task and all of its dependents: pending tasks never start, and running tasks have their
// context cancelled.
func (f *Future[R]) Cancel() { Cancel(f) }

// Release signals that the result is no longer needed, allowing the cluster to delete it.
// Subsequent calls do nothing.
func (f *Future[R]) Release() { f.untypedFuture.Release() }

// AddDoneCallback arranges for call to run when the future is done, whether or not it
// succeeded. A client runs its callbacks one at a time, so they should not block for
// long.
func (f *Future[R]) AddDoneCallback(call func(*Future[R])) {
	f.untypedFuture.AddDoneCallback(func() { call(f) })
}

// String returns a description such as <Future: finished, type: int, key: add-5c...>.
func (f *Future[R]) String() string {
	typ := f.untypedFuture.Typename()
	if typ != "" {
		typ = ", type: " + typ
	}
	return fmt.Sprintf("<Future: %s%s, key: %s>", f.Status(), typ, f.Key())
}

func (f *Future[R]) untyped() *client.Future {
	if f == nil {
		return nil
	}
	return f.untypedFuture
}
