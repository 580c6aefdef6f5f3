package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
)

// leases tracks the leases held by a MultiLock or Semaphore, each under a client-generated ID.
type leases struct {
	c         *Client
	releaseOp string
	fields    []any // fields of a release request, followed by the ID

	mu  sync.Mutex
	ids []string // oldest first
}

// acquire requests a lease with the given ID; see callForLock.
func (l *leases) acquire(ctx context.Context, wait bool, id, op string, fields ...any) (bool, error) {
	ok, err := l.c.callForLock(ctx, wait, op, fields...)
	if err != nil {
		l.c.releaseInBackground(ctx, l.releaseOp, l.release(id)...)
		return false, err
	}
	if ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ids = append(l.ids, id)
	}
	return ok, nil
}

// releaseOldest releases the oldest lease. If there is none, it returns ErrNotHeld with
// notHeld as the detail.
func (l *leases) releaseOldest(ctx context.Context, notHeld string) error {
	l.mu.Lock()
	if len(l.ids) == 0 {
		l.mu.Unlock()
		return fmt.Errorf("%w: %s", ErrNotHeld, notHeld)
	}
	id := l.ids[0]
	l.ids = l.ids[1:]
	l.mu.Unlock()
	return l.c.release(ctx, l.releaseOp, l.release(id)...)
}

func (l *leases) release(id string) []any { return append(slices.Clip(l.fields), id) }

func (l *leases) forgetAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids = nil
}
