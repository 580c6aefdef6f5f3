package gdask

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// A chunk is only a faster way to make several calls. Whatever it cannot attribute to one item,
// or cannot do for one, such as a crash or a retry, is left to ordinary calls.

const (
	// targetChunkTime makes the cost of a task, about 300 µs in all processes, negligible.
	targetChunkTime = 25 * time.Millisecond

	// A chunk starts no item after maxChunkTime, or once its results take maxChunkBytes. Its size
	// was estimated from earlier items, which may have been much faster or smaller.
	maxChunkTime  = 4 * targetChunkTime
	maxChunkBytes = 1 << 20

	maxChunkItems = 8192
)

// chunkResult describes the items that a chunk ran, which are at least its first.
type chunkResult[R any] struct {
	Values   []R
	Failures map[int]encodedError // by index in Values
	Took     time.Duration
	Bytes    int64 // size of Values and Failures
	Seceded  bool  // an item gave up the chunk's thread
}

// secededKey is the context key of the *atomic.Bool in which a chunk learns that an item has seceded.
type secededKey struct{}

// secede gives up a task's thread.
func secede(ctx context.Context, scope *worker.Scope) {
	if seceded, ok := ctx.Value(secededKey{}).(*atomic.Bool); ok {
		seceded.Store(true)
	}
	scope.Secede()
}

// runChunk runs a chunk on a worker. The timeout applies to each item.
func (f *userFunction[A, R]) runChunk(ctx context.Context, items []A, timeout time.Duration) (chunkResult[R], error) {
	ctx, caller, cancel := receiveContext(ctx)
	defer cancel()

	var seceded atomic.Bool
	ctx = context.WithValue(ctx, secededKey{}, &seceded)

	result := chunkResult[R]{Values: make([]R, 0, len(items)), Failures: map[int]encodedError{}}
	start := time.Now()
	for i, item := range items {
		// Each item starts with a thread, as an ordinary call does.
		if seceded.Load() && Rejoin(ctx) != nil {
			break
		}

		value, err := f.invokeItem(ctx, caller, item, timeout)
		if err != nil {
			failure := encodeError(err)
			result.Failures[i] = failure
			result.Bytes += task.Sizeof(failure)
			value = *new(R)
		}

		result.Values = append(result.Values, value)
		result.Bytes += task.Sizeof(value)
		result.Took = time.Since(start)
		if result.Took >= maxChunkTime || result.Bytes >= maxChunkBytes || ctx.Err() != nil {
			break
		}
	}
	result.Seceded = seceded.Load()

	// An item that was interrupted, for example because the worker is stopping, has not failed.
	return result, ctx.Err()
}

// invokeItem does for one item what a worker does for a task.
func (f *userFunction[A, R]) invokeItem(ctx context.Context, caller callerContext, item A, timeout time.Duration) (value R, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = task.NewPanicError(p)
		}
	}()

	if timeout == 0 {
		return f.invoke(ctx, caller, item)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	value, err = f.invoke(ctx, caller, item)
	if ctx.Err() != nil {
		err = fmt.Errorf("exceeded its timeout of %v: %w", timeout, ctx.Err())
	}
	return value, err
}

// chunk is a run of consecutive items of a stream, or else one error of its source.
type chunk[A, R any] struct {
	first     int // index of items[0] in the stream
	items     []A
	itemSize  int64 // on average, in bytes
	sourceErr error
	state     chunkState

	// The chunk's goroutine sets these while it is running or retrying.
	chunkResult[R]
	errs      map[int]error // by index in Values
	hasFailed bool          // its task has failed, rather than some of its items
	fatal     error         // ends the stream
}

type chunkState int

const (
	chunkWaiting  chunkState = iota
	chunkRunning             // its task has been submitted
	chunkRetrying            // some of its items wait for a delay, or for ordinary calls
	chunkDone
)

// runChunk computes the outcomes of some of the items, starting with the first.
func (s *stream[A, R]) runChunk(ctx context.Context, ch *chunk[A, R], o Options) {
	o.Retries = 0
	if o.Timeout > 0 { // for a function that ignores its context
		o.Timeout = max(o.Timeout, o.Timeout+2*maxChunkTime)
	}

	future := s.task.chunked.With(o).Submit(s.client, ch.items, s.options.Timeout)
	result, err := future.Result(ctx)
	future.Release()

	ch.errs = map[int]error{}
	ch.chunkResult = result
	for i, failure := range result.Failures {
		ch.errs[i] = failure.decode(future.TaskKey())
	}
	if err == nil {
		return
	}

	ch.fatal = s.fatalError(ctx, err)
	ch.hasFailed = true
	ch.Values = make([]R, len(ch.items))
	for i := range ch.items {
		ch.errs[i] = err
	}
}

// retryChunk makes ordinary calls for the failed items that get another attempt.
func (s *stream[A, R]) retryChunk(ctx context.Context, ch *chunk[A, R]) {
	if ch.hasFailed && len(ch.items) > 1 {
		s.rerunItems(ctx, ch, s.options, 0, func(error) bool { return true })
		return
	}

	if o := s.options; o.Retries > 0 {
		o.Retries--
		o.RetryDelay *= 2
		s.rerunItems(ctx, ch, o, s.options.RetryDelay, deservesRetry)
	}
	s.rerunItems(ctx, ch, s.options, 0, wasInterrupted)
}

// wasInterrupted reports whether a worker might rerun a task with this error, regardless of Retries.
func wasInterrupted(err error) bool {
	return errors.Is(err, ErrReschedule) || errors.Is(err, knownerrors.ErrSchedulerLost)
}

func deservesRetry(err error) bool {
	_, killed := errors.AsType[*KilledWorkerError](err)
	return !killed && !errors.Is(err, knownerrors.ErrPermanent) && !wasInterrupted(err)
}

// rerunItems makes an ordinary call, after a delay, for each item whose error is selected.
func (s *stream[A, R]) rerunItems(
	ctx context.Context, ch *chunk[A, R], o Options, delay time.Duration, selected func(error) bool,
) {
	var indexes []int
	var items []A
	for i, err := range ch.errs {
		if selected(err) {
			indexes = append(indexes, i)
			items = append(items, ch.items[i])
		}
	}
	if len(items) == 0 || ch.fatal != nil {
		return
	}
	ch.fatal = wait.Sleep(ctx, delay)
	if ch.fatal != nil {
		return
	}

	futures := s.task.single.With(o).Map(s.client, items)
	defer Release(futures...)

	for n, i := range indexes {
		ch.Values[i], ch.errs[i] = futures[n].Result(ctx)
		ch.fatal = s.fatalError(ctx, ch.errs[i])
		if ch.fatal != nil {
			return
		}
	}
}

// fatalError returns the reason to end the stream, or nil if err concerns only the items of one call.
func (s *stream[A, R]) fatalError(ctx context.Context, err error) error {
	// A worker can see the deadline pass before the context's timer has fired.
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if _, cancelled := err.(*CancelledError); cancelled { //nolint:errorlint // a wrapped one is the function's own error
		return err
	}
	return s.client.client.Err()
}
