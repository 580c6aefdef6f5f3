package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/internal/lease"
)

// leases tracks the leases held by a MultiLock or Semaphore, each under a client-generated ID.
type leases struct {
	c      *Client
	name   string // for messages
	kind   string // the prefix of the operations
	fields []any  // fields of a release request, followed by the ID

	mu       sync.Mutex
	held     []heldLease // oldest first
	contexts *lease.Hold // lasts while any lease is held; nil until context is called
}

type heldLease struct {
	id           string
	hold         *lease.Hold
	task         lease.Task // nil outside tasks
	stopClaiming func()
}

// acquire requests a lease with the given ID and reports whether it succeeded. If wait is
// true, it blocks until one is available.
func (l *leases) acquire(ctx context.Context, wait bool, id string, fields ...any) (bool, error) {
	done := l.c.useLease()
	defer done()

	original := fields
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

	claim := &request{op: l.kind + "_claim", fields: fields, id: r.id, session: r.session}
	hold, err := l.confirm(ctx, claim)
	if err != nil {
		l.c.releaseInBackground(ctx, l.kind+"_release", l.release(id)...)
		return false, err
	}
	if hold == nil {
		return l.acquire(ctx, wait, id, original...)
	}

	held := heldLease{id: id, hold: hold, task: l.taskOf(ctx), stopClaiming: func() {}}
	hold.AfterEnd(l.c.useLease())
	if held.task != nil {
		held.task.AddHold(hold)
	}
	if r.id.lane != "" {
		held.stopClaiming, _ = l.c.inBackground(ctx, func(ctx context.Context) { l.keepClaiming(ctx, claim, hold) })
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.held = append(l.held, held)
	return true, nil
}

// confirm starts the hold of a granted lease. It returns nil if the grant was lost on its way here.
func (l *leases) confirm(ctx context.Context, claim *request) (*lease.Hold, error) {
	for {
		hold, session, err := l.c.awaitLease(ctx)
		if err != nil || claim.id.lane == "" || session == claim.session {
			return hold, err
		}
		hold.End(ErrNotHeld)

		held, err := l.claim(ctx, claim)
		if !held {
			return nil, err
		}
	}
}

func (l *leases) claim(ctx context.Context, claim *request) (held bool, err error) {
	o, err := l.c.sendWithRetry(ctx, claim)
	return readBool(claim.result(ctx, o, err))
}

// taskOf returns the task to cancel if a lease that was acquired with ctx is lost, or nil.
func (l *leases) taskOf(ctx context.Context) lease.Task {
	if !l.c.latest().revokes {
		return nil
	}

	task, _ := ctx.Value(lease.TaskKey{}).(lease.Task)
	return cmp.Or(task, l.c.settings.Task)
}

// keepClaiming asserts a lease in each new session, since the journal may lack it.
func (l *leases) keepClaiming(ctx context.Context, claim *request, hold *lease.Hold) {
	for {
		if _, err := l.c.awaitSession(ctx, claim.session); err != nil {
			return
		}

		held, err := l.claim(ctx, claim)
		if err == nil && !held && ctx.Err() == nil {
			break
		}
	}

	l.c.settings.Logger.Warn("a lock is no longer held after reconnecting to the scheduler; others can acquire it",
		"lock", l.name)

	l.mu.Lock()
	defer l.mu.Unlock()

	hold.End(lease.ErrLost)
	l.cancelContextsLocked(lease.ErrLost)
}

// context returns a context that is cancelled when the leases are lost or all of them are released.
func (l *leases) context(parent context.Context) (context.Context, context.CancelFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.contexts == nil || l.contexts.Cause() != nil {
		l.contexts = l.c.lease.Hold()
	}

	cause := ErrNotHeld
	for _, held := range l.held {
		cause = held.hold.Cause()
		if cause != nil {
			break
		}
	}
	if cause != nil {
		l.contexts.End(cause)
	}
	return l.contexts.Context(parent)
}

func (l *leases) cancelContextsLocked(cause error) {
	if l.contexts != nil {
		l.contexts.End(cause)
	}
}

// releaseOldest releases the oldest lease, preferring the calling task's. If there is none, it returns
// ErrNotHeld with notHeld as the detail.
func (l *leases) releaseOldest(ctx context.Context, notHeld string) error {
	task := l.taskOf(ctx)

	l.mu.Lock()
	if len(l.held) == 0 {
		l.mu.Unlock()
		return fmt.Errorf("%w: %s", ErrNotHeld, notHeld)
	}

	i := max(0, slices.IndexFunc(l.held, func(h heldLease) bool { return h.task == task }))
	oldest := l.held[i]
	l.held = slices.Delete(l.held, i, i+1)
	hasContext := oldest.task != nil || l.contexts != nil
	if len(l.held) == 0 && l.contexts != nil {
		defer l.contexts.End(ErrNotHeld) // not sooner, because ctx may be one of them
		l.contexts = nil
	}
	l.mu.Unlock()

	oldest.stopClaiming()
	defer oldest.hold.End(ErrNotHeld)

	// A holder without a context was not interrupted, and only the scheduler knows whether it kept the lock.
	if hasContext && oldest.hold.IsLost() {
		l.c.releaseInBackground(ctx, l.kind+"_release", l.release(oldest.id)...)
		return fmt.Errorf("%w: %s: %w", ErrNotHeld, l.name, oldest.hold.Cause())
	}
	return l.c.release(ctx, l.kind+"_release", l.release(oldest.id)...)
}

func (l *leases) release(id string) []any { return append(slices.Clip(l.fields), id) }

func (l *leases) forgetAll() {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, held := range l.held {
		held.stopClaiming()
		held.hold.End(ErrNotHeld)
	}
	l.cancelContextsLocked(ErrNotHeld)
	l.held = nil
}
