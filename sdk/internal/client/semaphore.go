package client

import (
	"context"
)

// A Semaphore is a fixed number of leases shared by all clients that use the same name. A
// semaphore with one lease is a lock. It is safe for concurrent use by multiple
// goroutines.
type Semaphore struct {
	c           *Client
	name        string
	limit       int
	registering ctxMutex // guards registered; held during requests that change it
	registered  bool
	held        leases
}

// Semaphore returns the semaphore with the given name and number of leases. If name is
// empty, a random name is used.
func (c *Client) Semaphore(name string, limit int) *Semaphore {
	name = nameOrRandom("semaphore", name)
	return &Semaphore{
		c:           c,
		name:        name,
		limit:       limit,
		registering: newCtxMutex(),
		held:        leases{c: c, name: name, kind: "semaphore", fields: []any{"name", name, "lease_id"}},
	}
}

// Name returns the semaphore's name.
func (s *Semaphore) Name() string { return s.name }

func (s *Semaphore) register(ctx context.Context) error {
	if err := s.registering.Lock(ctx); err != nil {
		return err
	}
	defer s.registering.Unlock()

	if s.registered {
		return nil
	}

	// Omit lease_timeout so that the scheduler uses its default.
	_, err := s.c.callNow(ctx, "semaphore_register", "name", s.name, "max_leases", s.limit)
	s.registered = err == nil
	return err
}

// Acquire acquires a lease, blocking until one is available.
func (s *Semaphore) Acquire(ctx context.Context) error {
	ok, err := s.acquire(ctx, true)
	if err == nil && !ok {
		err = timeoutError(ctx, "no lease available for "+s.name)
	}
	return err
}

// TryAcquire tries to acquire a lease without waiting and reports whether it succeeded.
func (s *Semaphore) TryAcquire(ctx context.Context) (bool, error) { return s.acquire(ctx, false) }

func (s *Semaphore) acquire(ctx context.Context, wait bool) (bool, error) {
	if err := s.register(ctx); err != nil {
		return false, err
	}

	lease := randomName("lease")
	fields := []any{"name", s.name, "lease_id", lease}
	if s.c.recognizesRepeats() { // it may lack the registration
		fields = append(fields, "max_leases", s.limit)
	}
	return s.held.acquire(ctx, wait, lease, fields...)
}

// Context returns a context that is cancelled when the leases of s are lost or all released.
func (s *Semaphore) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return s.held.context(parent)
}

// Release releases the oldest lease that was acquired through s.
func (s *Semaphore) Release(ctx context.Context) error {
	return s.held.releaseOldest(ctx, s.name+" has no lease to release; release only once for each successful acquire")
}

// Value returns the number of leases currently held across all clients.
func (s *Semaphore) Value(ctx context.Context) (int, error) {
	return readInt(s.c.callNow(ctx, "semaphore_value", "name", s.name))
}

// Close deletes the semaphore for all clients, even if leases are still held.
func (s *Semaphore) Close(ctx context.Context) error {
	if err := s.registering.Lock(ctx); err != nil {
		return err
	}
	defer s.registering.Unlock()

	_, err := s.c.callNow(ctx, "semaphore_close", "name", s.name)
	s.registered = false
	s.held.forgetAll()
	return err
}
