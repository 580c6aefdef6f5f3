package suite

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// record stores everything that a peer has sent, so that a case can look for a message
// whether or not it has arrived yet.
type record[E any] struct {
	changes wait.Notifier
	mu      sync.Mutex
	all     []E  // in arrival order
	closed  bool // no more entries will be added
}

func (r *record[E]) add(e E) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, e)
	r.changes.Notify()
}

// close marks the record as complete.
func (r *record[E]) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.changes.Notify()
}

// find waits for a matching entry and returns it. what describes the entry in errors.
func (r *record[E]) find(ctx context.Context, what string, match func(E) bool) (E, error) {
	ctx, cancel := withTimeout(ctx, what)
	defer cancel()

	seen := 0
	for {
		r.mu.Lock()
		fresh := r.all[seen:]
		changed := r.changes.Next()
		over := r.closed
		seen = len(r.all)
		r.mu.Unlock()

		for _, e := range fresh {
			if match(e) {
				return e, nil
			}
		}

		var zero E
		if over {
			return zero, fmt.Errorf("connection closed while waiting for %s", what)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return zero, context.Cause(ctx)
		}
	}
}

// list returns the entries received so far.
func (r *record[E]) list() []E {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clip(r.all)
}
