package parent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// countBlocked counts the connections and pings that wait for the interpreter lock. It tells the worker when the first one begins
// to wait, and when none waits any more.
func (p *Programs) countBlocked(blocked bool) {
	p.blocked.Lock()
	defer p.blocked.Unlock()
	before := p.blocked.waiters
	if blocked {
		p.blocked.waiters++
	} else {
		p.blocked.waiters--
	}
	if (before == 0 || p.blocked.waiters == 0) && p.settings.Blocked != nil {
		p.settings.Blocked(blocked)
	}
}

var errBlocked = fmt.Errorf("%w: it is blocked", ErrNotBegun)

// connectionForRuns is connection, except that runs do not wait for a blocked process to open one. Its free ones may all have gone to
// peers who want results.
func (h *programHost) connectionForRuns(ctx context.Context) (*Connection, error) {
	if err := h.awaitReady(ctx); err != nil {
		return nil, err
	}
	if !h.isWorkers {
		return h.connection(ctx)
	}
	soon, cancel := context.WithTimeoutCause(ctx, h.programs.settings.BlockedAfter/2, errBlocked)
	defer cancel()
	c, err := h.connection(soon)
	if errors.Is(err, errBlocked) && !h.findBlocked() {
		return h.connection(ctx)
	}
	return c, err
}

// findBlocked reports whether the process is slow to answer. It then counts as blocked until it does.
func (h *programHost) findBlocked() bool {
	p, answered := h.programs, make(chan struct{})
	blocked := make(chan bool, 1)
	p.wg.Go(func() {
		_, _ = h.control.request(h.ctx, "ping", 0, wire.Opaque{})
		close(answered)
		if <-blocked {
			p.countBlocked(false)
		}
	})
	select {
	case <-answered:
		blocked <- false
		return false
	case <-time.After(p.settings.BlockedAfter / 2):
		p.countBlocked(true)
		blocked <- true
		return true
	}
}
