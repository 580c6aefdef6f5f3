package gdask

import (
	"context"
	"fmt"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
)

// A Queue is a FIFO queue shared by all Go and Python clients and tasks that use the same
// name. It holds values, or futures if T is a *Future. Inside a task, create the queue
// with the client from [TaskClient].
//
// Items are stored on the scheduler, so they should be small. For large values, scatter
// them and enqueue the futures; the cluster keeps the results of queued futures alive. A
// value must not be modified after it is passed to Put.
type Queue[T any] struct {
	c *Client
	q *client.Queue
}

// NewQueue returns the queue with the given name. If name is empty, a unique name is
// generated. If maxsize is positive, the queue holds at most that many items. The first
// client to use a queue determines its maxsize.
func NewQueue[T any](c *Client, name string, maxsize int) *Queue[T] {
	return &Queue[T]{c: c, q: c.client.Queue(name, maxsize)}
}

// Name returns the name of the queue.
func (q *Queue[T]) Name() string { return q.q.Name() }

// Put appends an item to the queue, blocking until there is room.
func (q *Queue[T]) Put(ctx context.Context, v T) error {
	defer runtime.KeepAlive(v)

	e, err := encodeEntry(v)
	if err == nil {
		err = q.q.Put(ctx, e)
	}
	if err != nil {
		return fmt.Errorf("gdask: put into queue %s: %w", q.Name(), err)
	}
	return nil
}

// PutFuture appends the result of f to the queue. The Get that receives it waits for f to
// complete.
func (q *Queue[T]) PutFuture(ctx context.Context, f *Future[T]) error {
	if err := q.q.Put(ctx, client.Entry{Future: f.untypedFuture}); err != nil {
		return fmt.Errorf("gdask: put %s into queue %s: %w", f.Key(), q.Name(), err)
	}
	return nil
}

// Get removes and returns the first item, blocking until one is available. If ctx ends
// during an outage, before the scheduler has confirmed the removal, Get fails. The item
// then goes to a later Get on q that is waiting when the outage ends, or else back into the
// queue, possibly at its end. It can be lost if the client closes or fails before that.
func (q *Queue[T]) Get(ctx context.Context) (T, error) {
	e, err := q.q.Get(ctx)
	if err != nil {
		var zero T
		return zero, fmt.Errorf("gdask: get from queue %s: %w", q.Name(), err)
	}
	return decodeEntry[T](ctx, q.c, e, "item of queue "+q.Name())
}

// GetBatch removes and returns n items, blocking until that many are available. If n is
// 0, it returns all queued items without waiting.
func (q *Queue[T]) GetBatch(ctx context.Context, n int) ([]T, error) {
	entries, err := q.q.GetBatch(ctx, n)
	if err != nil {
		return nil, fmt.Errorf("gdask: get %d items from queue %s: %w", n, q.Name(), err)
	}

	values := make([]T, len(entries))
	for i := range entries {
		if values[i], err = decodeEntry[T](ctx, q.c, entries[i], "item of queue "+q.Name()); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// Len returns the number of items in the queue.
func (q *Queue[T]) Len(ctx context.Context) (int, error) { return q.q.Len(ctx) }

// Close releases this client's use of the queue. Once every client that uses the queue
// has called Close, the scheduler deletes it and its items. A task that only produces
// items should therefore not call Close: the items would be lost if no consumer had
// started reading. If a client exits without calling Close, the queue remains. Subsequent
// calls do nothing.
func (q *Queue[T]) Close() error { return q.q.Close() }
