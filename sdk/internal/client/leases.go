package client

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tinylib/msgp/msgp"
)

// leases tracks the leases held by a MultiLock or Semaphore, each under a client-generated ID.
type leases struct {
	c      *Client
	name   string // for messages
	kind   string // the prefix of the operations
	fields []any  // fields of a release request, followed by the ID

	mu   sync.Mutex
	held []heldLease // oldest first
}

type heldLease struct {
	id           string
	stopClaiming func()
}

// acquire requests a lease with the given ID and reports whether it succeeded. If wait is
// true, it blocks until one is available.
func (l *leases) acquire(ctx context.Context, wait bool, id string, fields ...any) (bool, error) {
	r := &request{op: l.kind + "_acquire", fields: fields, blocking: wait}
	if !wait {
		r.fields = append(slices.Clip(fields), "timeout", 0)
	}

	o, err := l.c.perform(ctx, r)
	if err != nil {
		// If the request has an ID, perform has already abandoned it.
		if r.id.lane == "" {
			l.c.releaseInBackground(ctx, l.kind+"_release", l.release(id)...)
		}
		return false, err
	}

	if msgp.NextType(o.Raw) == msgp.ArrayType { // the locks that a multi-lock got
		fields = append(l.release(id), "locks", o)
	} else if ok, err := readBool(o, nil); !ok {
		return false, err
	}

	lease := heldLease{id: id, stopClaiming: func() {}}
	if r.id.lane != "" {
		claim := &request{op: l.kind + "_claim", fields: fields, id: r.id, session: r.session}
		lease.stopClaiming, _ = l.c.inBackground(ctx, func(ctx context.Context) { l.keepClaiming(ctx, claim) })
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.held = append(l.held, lease)
	return true, nil
}

// keepClaiming asserts a lease in each new session, since the journal may lack it.
func (l *leases) keepClaiming(ctx context.Context, claim *request) {
	for {
		if _, err := l.c.awaitSession(ctx, claim.session); err != nil {
			return
		}

		o, err := l.c.sendWithRetry(ctx, claim)
		held, err := readBool(claim.result(ctx, o, err))
		if err == nil && !held && ctx.Err() == nil {
			l.c.settings.Logger.Warn("a lock is no longer held after reconnecting to the scheduler; others can acquire it",
				"lock", l.name)
			return
		}
	}
}

// releaseOldest releases the oldest lease. If there is none, it returns ErrNotHeld with
// notHeld as the detail.
func (l *leases) releaseOldest(ctx context.Context, notHeld string) error {
	l.mu.Lock()
	if len(l.held) == 0 {
		l.mu.Unlock()
		return fmt.Errorf("%w: %s", ErrNotHeld, notHeld)
	}

	oldest := l.held[0]
	l.held = l.held[1:]
	l.mu.Unlock()

	oldest.stopClaiming()
	return l.c.release(ctx, l.kind+"_release", l.release(oldest.id)...)
}

func (l *leases) release(id string) []any { return append(slices.Clip(l.fields), id) }

func (l *leases) forgetAll() {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, lease := range l.held {
		lease.stopClaiming()
	}
	l.held = nil
}
