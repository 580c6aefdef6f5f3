package parent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// ErrNoGather is returned by [Programs.Gather] when no program host is able to fetch results.
var ErrNoGather = errors.New("worker: no program host can fetch results from other workers")

// Gather asks one of the program's running hosts to fetch a result from another worker,
// bypassing this process. It never starts a program host. The caller holds the only
// reference to the returned value. The context must have a deadline.
func (p *Programs) Gather(ctx context.Context, program, peer string, key wire.Key) (*Value, error) {
	type gathered struct {
		value *Value
		err   error
	}

	resultCh := make(chan gathered)
	started := p.useGatherer(program, func(h *programHost) {
		v, err := h.gather(ctx, peer, key)
		select {
		case resultCh <- gathered{value: v, err: err}:
		case <-ctx.Done():
			if err == nil {
				v.Release()
			}
		}
	})
	if !started {
		return nil, ErrNoGather
	}

	select {
	case result := <-resultCh:
		return result.value, result.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// useGatherer calls f in a new goroutine with a program host that can fetch results. It
// returns false if there is none.
func (p *Programs) useGatherer(program string, f func(*programHost)) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	prog := p.started[program]
	if prog == nil || p.closed {
		return false
	}

	for _, h := range prog.programHosts {
		if h.gathers.Load() && h.pid() != 0 {
			h.reserved[forRequest]++
			p.wg.Go(func() {
				defer p.unreserve(h, forRequest)
				f(h)
			})
			return true
		}
	}

	return false
}

// gather waits for the program host's response even if ctx is done, because the fetched
// value would otherwise leak.
func (h *programHost) gather(ctx context.Context, peer string, key wire.Key) (*Value, error) {
	deadline, _ := ctx.Deadline()
	handle := h.programs.lastID.Add(1)
	body, err := wire.BodyOpaque(&programhost.Gather{
		Peer:    peer,
		Key:     key,
		Handle:  handle,
		Timeout: time.Until(deadline).Seconds(),
	})
	if err != nil {
		return nil, err
	}

	reply, err := h.control.request(h.ctx, programhost.OpGather, 0, body) //nolint:contextcheck // the response is needed even if ctx is done
	if err != nil {
		return nil, err
	}

	nbytes, _, err := msgp.ReadInt64Bytes(reply.Raw)
	if err != nil {
		h.handles.release(handle)
		return nil, fmt.Errorf("worker: invalid response from program %s to %s: %w", h.name, programhost.OpGather, err)
	}
	return h.newValue(handle, "value", nbytes), nil
}
