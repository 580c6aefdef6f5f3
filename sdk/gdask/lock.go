package gdask

import (
	"context"

	"github.com/gdask/gdask/sdk/internal/client"
)

// A Lock is a distributed lock shared by all Go and Python clients and tasks that use the
// same name. Waiters acquire it in FIFO order.
//
// A client's locks are released when it is closed or lost. Before the scheduler gives up on a
// holder that is still running, the holder's task is cancelled, to run again later, and so is [Lock.Context].
// Unlock then fails with [ErrNotHeld], but must still be called.
type Lock struct{ s *client.Semaphore }

// NewLock returns the lock with the given name. If name is empty, a unique name is generated.
func NewLock(c *Client, name string) *Lock { return &Lock{c.client.Semaphore(name, 1)} }

// Name returns the name of the lock.
func (l *Lock) Name() string { return l.s.Name() }

// Lock acquires the lock, blocking until it is available.
func (l *Lock) Lock(ctx context.Context) error { return l.s.Acquire(ctx) }

// TryLock tries to acquire the lock without waiting and reports whether it succeeded.
func (l *Lock) TryLock(ctx context.Context) (bool, error) { return l.s.TryAcquire(ctx) }

// Context returns a context for work that needs the lock. Call it after acquiring the lock. It is cancelled
// with a cause that matches [ErrLockLost] before the scheduler can pass the lock on, and with [ErrNotHeld] by
// Unlock.
func (l *Lock) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return l.s.Context(parent)
}

// Unlock releases the lock.
func (l *Lock) Unlock(ctx context.Context) error { return l.s.Release(ctx) }

// Locked reports whether any client holds the lock.
func (l *Lock) Locked(ctx context.Context) (bool, error) {
	n, err := l.s.Value(ctx)
	return n > 0, err
}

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

// Context is like [Lock.Context].
func (m *MultiLock) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return m.m.Context(parent)
}

// Unlock releases the locks acquired by Lock, LockAny or TryLock.
func (m *MultiLock) Unlock(ctx context.Context) error { return m.m.Unlock(ctx) }
