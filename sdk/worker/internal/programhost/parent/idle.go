package parent

import (
	"context"
	"slices"
	"time"
)

const (
	idleInterval = time.Second     // between idle checks
	stopTimeout  = 5 * time.Second // for an idle program host to exit gracefully
)

// keepIdleInputs is the environment entry with which tests stop inputs from expiring between
// two assertions. Memory pressure still releases them.
const keepIdleInputs = "GDASK_TEST_KEEP_IDLE_INPUTS=true"

// watchIdle releases unused inputs and stops the program host after its idle timeout.
func (h *programHost) watchIdle() {
	keepInputs := slices.Contains(h.programs.settings.Environ(), keepIdleInputs)

	ticker := time.NewTicker(idleInterval)
	defer ticker.Stop()

	for {
		select {
		case now := <-ticker.C:
			if !keepInputs {
				h.handles.expireInputs(now)
			}
			h.stopIfIdle(now)
		case <-h.ctx.Done():
			return
		}
	}
}

// stopIfIdle starts shutting down the program host if its idle timeout has expired. It can
// no longer be reserved after that.
func (h *programHost) stopIfIdle(now time.Time) bool {
	p := h.programs

	p.mu.Lock()
	defer p.mu.Unlock()

	inUse := h.reserved != [2]int{} || len(h.idle) < len(h.conns)
	busy := inUse || h.handles.results.Load() > 0 || len(h.program.plugins) > 0
	if busy || h.permanent || now.Sub(h.lastUse) < p.settings.IdleTimeout || p.closed {
		return false
	}

	if !slices.Contains(h.program.programHosts, h) {
		return false // already shutting down
	}

	h.program.programHosts = slices.DeleteFunc(h.program.programHosts, func(other *programHost) bool {
		return other == h
	})

	p.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		h.stop(ctx, "idle timeout")
	})
	return true
}
