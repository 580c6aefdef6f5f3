package client

import (
	"context"
	"fmt"
)

// A MultiLock acquires several locks atomically, so that clients cannot deadlock.
type MultiLock struct {
	names []string
	held  leases
}

// MultiLock returns a MultiLock for the given names.
func (c *Client) MultiLock(names ...string) *MultiLock {
	return &MultiLock{
		names: names,
		held:  leases{c: c, name: fmt.Sprint(names), kind: "multi_lock", fields: []any{"id"}},
	}
}

// Lock acquires n of the locks, or all of them if n is 0, blocking until they are available.
func (m *MultiLock) Lock(ctx context.Context, n int) error {
	ok, err := m.lock(ctx, n, true)
	if err == nil && !ok {
		err = timeoutError(ctx, fmt.Sprintf("locks %q are not available", m.names))
	}
	return err
}

// TryLock is like Lock, but reports whether it succeeded instead of waiting.
func (m *MultiLock) TryLock(ctx context.Context, n int) (bool, error) { return m.lock(ctx, n, false) }

func (m *MultiLock) lock(ctx context.Context, n int, wait bool) (bool, error) {
	if n == 0 {
		n = len(m.names)
	}
	id := randomName("multi-lock")
	return m.held.acquire(ctx, wait, id, "locks", m.names, "id", id, "num_locks", n)
}

// Context returns a context that is cancelled when the locks are lost or released.
func (m *MultiLock) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return m.held.context(parent)
}

// Unlock releases the locks acquired by the oldest successful Lock or TryLock.
func (m *MultiLock) Unlock(ctx context.Context) error {
	return m.held.releaseOldest(ctx, fmt.Sprintf("locks %q; unlock only once for each successful lock", m.names))
}
