package parent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// countBlocked counts the connections and pings that are waiting for the GIL. It notifies
// the worker when the count changes to or from zero.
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

var errBlocked = fmt.Errorf("%w: process is blocked", ErrNotStarted)

// connectionForRuns is like connection but does not wait for a blocked process to open a
// new one. All idle connections may be in use serving results to peers.
func (h *programHost) connectionForRuns(ctx context.Context) (*Connection, error) {
	if err := h.awaitReady(ctx); err != nil {
		return nil, err
	}
	if !h.permanent {
		return h.connection(ctx)
	}

	h.programs.mu.Lock()
	idle := h.takeIdleLocked()
	h.programs.mu.Unlock()
	if idle != nil { // the usual case needs no timer
		return idle, nil
	}

	shortCtx, cancel := context.WithTimeoutCause(ctx, h.programs.settings.BlockedAfter/2, errBlocked)
	defer cancel()

	c, err := h.connection(shortCtx)
	if errors.Is(err, errBlocked) && !h.findBlocked() {
		return h.connection(ctx)
	}
	return c, err
}

// findBlocked reports whether the process is slow to respond to a ping. If so, it counts
// as blocked until it responds.
func (h *programHost) findBlocked() bool {
	p := h.programs
	replied := make(chan struct{})
	blocked := make(chan bool, 1)
	p.wg.Go(func() {
		_, _ = h.control.request(h.ctx, "ping", 0, wire.Opaque{})
		close(replied)
		if <-blocked {
			p.countBlocked(false)
		}
	})

	select {
	case <-replied:
		blocked <- false
		return false
	case <-time.After(p.settings.BlockedAfter / 2):
		p.countBlocked(true)
		blocked <- true
		return true
	}
}
