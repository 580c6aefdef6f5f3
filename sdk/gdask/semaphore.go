package gdask

import (
	"context"

	"github.com/gdask/gdask/sdk/internal/client"
)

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

// Context is like [Lock.Context]. It lasts until a lease acquired through s is lost, or all are released.
func (s *Semaphore) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return s.s.Context(parent)
}

// Release releases the oldest lease that was acquired through s.
func (s *Semaphore) Release(ctx context.Context) error { return s.s.Release(ctx) }

// Value returns the number of leases currently held across all clients.
func (s *Semaphore) Value(ctx context.Context) (int, error) { return s.s.Value(ctx) }

// Close deletes the semaphore for all clients, even if leases are still held.
func (s *Semaphore) Close(ctx context.Context) error { return s.s.Close(ctx) }
