package gdask

import (
	"context"
	"fmt"
	"reflect"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
)

// A Lock is a distributed lock shared by all Go and Python clients and tasks that use the
// same name. Waiters acquire it in FIFO order.
//
// A client's locks are released when it is closed or lost. If the scheduler mistakes a
// slow client for a lost one, that client's Unlock fails with [ErrNotHeld].
type Lock struct{ s *client.Semaphore }

// NewLock returns the lock with the given name. If name is empty, a unique name is generated.
func NewLock(c *Client, name string) *Lock { return &Lock{c.client.Semaphore(name, 1)} }

// Name returns the name of the lock.
func (l *Lock) Name() string { return l.s.Name() }

// Lock acquires the lock, blocking until it is available.
func (l *Lock) Lock(ctx context.Context) error { return l.s.Acquire(ctx) }

// TryLock tries to acquire the lock without waiting and reports whether it succeeded.
func (l *Lock) TryLock(ctx context.Context) (bool, error) { return l.s.TryAcquire(ctx) }

// Unlock releases the lock.
func (l *Lock) Unlock(ctx context.Context) error { return l.s.Release(ctx) }

// Locked reports whether any client holds the lock.
func (l *Lock) Locked(ctx context.Context) (bool, error) {
	n, err := l.s.Value(ctx)
	return n > 0, err
}

// A Semaphore is a fixed number of leases shared by all Go and Python clients and tasks
// that use the same name. Waiters acquire leases in FIFO order. As with a [Lock], a
// client's leases are released when it is closed or lost.
type Semaphore struct{ s *client.Semaphore }

// NewSemaphore returns the semaphore with the given name. If name is empty, a unique name
// is generated. All users of a semaphore must specify the same number of leases.
func NewSemaphore(c *Client, name string, leases int) *Semaphore {
	return &Semaphore{c.client.Semaphore(name, leases)}
}

// Name returns the name of the semaphore.
func (s *Semaphore) Name() string { return s.s.Name() }

// Acquire acquires a lease, blocking until one is available.
func (s *Semaphore) Acquire(ctx context.Context) error { return s.s.Acquire(ctx) }

// TryAcquire tries to acquire a lease without waiting and reports whether it succeeded.
func (s *Semaphore) TryAcquire(ctx context.Context) (bool, error) { return s.s.TryAcquire(ctx) }

// Release releases the oldest lease that was acquired through s.
func (s *Semaphore) Release(ctx context.Context) error { return s.s.Release(ctx) }

// Value returns the number of leases currently held across all clients.
func (s *Semaphore) Value(ctx context.Context) (int, error) { return s.s.Value(ctx) }

// Close deletes the semaphore for all clients, even if leases are still held.
func (s *Semaphore) Close(ctx context.Context) error { return s.s.Close(ctx) }

// A MultiLock acquires several named locks atomically, so that clients cannot deadlock.
// The names are shared with other MultiLocks in Go and Python, but are separate from
// [Lock] names.
type MultiLock struct{ m *client.MultiLock }

// NewMultiLock returns a MultiLock for the given names.
func NewMultiLock(c *Client, names ...string) *MultiLock {
	return &MultiLock{c.client.MultiLock(names...)}
}

// Lock acquires all of the locks, blocking until they are available.
func (m *MultiLock) Lock(ctx context.Context) error { return m.m.Lock(ctx, 0) }

// LockAny acquires any n of the locks, blocking until that many are available.
func (m *MultiLock) LockAny(ctx context.Context, n int) error { return m.m.Lock(ctx, n) }

// TryLock tries to acquire all of the locks without waiting and reports whether it succeeded.
func (m *MultiLock) TryLock(ctx context.Context) (bool, error) { return m.m.TryLock(ctx, 0) }

// Unlock releases the locks acquired by Lock, LockAny or TryLock.
func (m *MultiLock) Unlock(ctx context.Context) error { return m.m.Unlock(ctx) }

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

// Get removes and returns the first item, blocking until one is available. If the
// connection breaks just as the client acknowledges an item, that item may be delivered
// again.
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

// An Event is a flag shared by all Go and Python clients and tasks that use the same
// name. Once set, it stays set until Clear is called, even after all clients have closed.
type Event struct{ e *client.Event }

// NewEvent returns the event with the given name. If name is empty, a unique name is generated.
func NewEvent(c *Client, name string) *Event { return &Event{c.client.Event(name)} }

// Name returns the name of the event.
func (e *Event) Name() string { return e.e.Name() }

// Set sets the event, unblocking all calls to Wait.
func (e *Event) Set(ctx context.Context) error { return e.e.Set(ctx) }

// Clear resets the event.
func (e *Event) Clear(ctx context.Context) error { return e.e.Clear(ctx) }

// IsSet reports whether the event is set.
func (e *Event) IsSet(ctx context.Context) (bool, error) { return e.e.IsSet(ctx) }

// Wait blocks until the event is set.
func (e *Event) Wait(ctx context.Context) error { return e.e.Wait(ctx) }

// A Variable is a value shared by all Go and Python clients and tasks that use the same
// name. It holds a future if T is a *Future. It persists until Delete is called, even
// after all clients have closed.
type Variable[T any] struct {
	c *Client
	v *client.Variable
}

// NewVariable returns the variable with the given name. If name is empty, a unique name
// is generated.
func NewVariable[T any](c *Client, name string) *Variable[T] {
	return &Variable[T]{c: c, v: c.client.Variable(name)}
}

// Name returns the name of the variable.
func (v *Variable[T]) Name() string { return v.v.Name() }

// Set stores value in the variable. The caller must not modify value afterward.
func (v *Variable[T]) Set(ctx context.Context, value T) error {
	defer runtime.KeepAlive(value)

	e, err := encodeEntry(value)
	if err == nil {
		err = v.v.Set(ctx, e)
	}
	if err != nil {
		return fmt.Errorf("gdask: set variable %s: %w", v.Name(), err)
	}
	return nil
}

// SetFuture stores the result of f in the variable. Get waits for f to complete.
func (v *Variable[T]) SetFuture(ctx context.Context, f *Future[T]) error {
	if err := v.v.Set(ctx, client.Entry{Future: f.untypedFuture}); err != nil {
		return fmt.Errorf("gdask: set variable %s to %s: %w", v.Name(), f.Key(), err)
	}
	return nil
}

// Get returns the variable's value, blocking until it is set.
func (v *Variable[T]) Get(ctx context.Context) (T, error) {
	e, err := v.v.Get(ctx)
	if err != nil {
		var zero T
		return zero, fmt.Errorf("gdask: get variable %s: %w", v.Name(), err)
	}
	return decodeEntry[T](ctx, v.c, e, "value of variable "+v.Name())
}

// Delete deletes the variable for all clients.
func (v *Variable[T]) Delete() error { return v.v.Delete() }

// anyTypedFuture is implemented by every *Future[R]. Its newFuture method returns a new
// future of the same type.
type anyTypedFuture interface {
	newFuture(c *Client, f *client.Future) any
}

func (*Future[R]) newFuture(c *Client, f *client.Future) any {
	out := &Future[R]{c: c, untypedFuture: f}
	runtime.AddCleanup(out, (*client.Future).Release, f)
	return out
}

// encodeEntry encodes a value or a future for storage in a queue or variable.
func encodeEntry[T any](v T) (client.Entry, error) {
	if f, ok := any(v).(AnyFuture); ok {
		if rv := reflect.ValueOf(v); rv.Kind() == reflect.Pointer && rv.IsNil() {
			return client.Entry{}, fmt.Errorf("cannot store a nil %T", v)
		}
		return client.Entry{Future: f.untyped()}, nil
	}

	if err := task.CheckValueAs(v, reflect.TypeFor[T]()); err != nil {
		return client.Entry{}, err
	}

	o, err := task.EncodeLarge(v)
	return client.Entry{Value: o}, err
}

// decodeEntry decodes an entry as a T. If the entry is a future and T is not a future
// type, it waits for the result.
func decodeEntry[T any](ctx context.Context, c *Client, e client.Entry, what string) (T, error) {
	var zero T
	typed, wantsFuture := any(zero).(anyTypedFuture)
	switch {
	case e.Future == nil && wantsFuture:
		return zero, fmt.Errorf("gdask: %s is a value, not a future; use the value's type for T", what)
	case e.Future == nil:
		return decodeBound[T](c, e.Value, func() string { return what })
	case wantsFuture:
		f, _ := typed.newFuture(c, e.Future).(T)
		return f, nil
	}

	defer e.Future.Release()

	o, err := e.Future.Result(ctx)
	if err != nil {
		return zero, fmt.Errorf("gdask: %s: %w", what, err)
	}
	return decode[T](c, e.Future.Key(), o)
}
