package wire

import "context"

// pendingCall is a call that is waiting for a connection or a response.
type pendingCall struct {
	address string
	cancel  context.CancelCauseFunc
}

// track returns a context that Abort cancels, until done is called.
func (p *Pool) track(ctx context.Context, address string) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	pending := &pendingCall{address: address, cancel: cancel}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending[pending] = struct{}{}

	return ctx, func() {
		cancel(nil)

		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.pending, pending)
	}
}

// Abort is like [Pool.Forget], but also fails the calls in flight to address with cause. A host that
// has vanished closes no connections, so they would otherwise wait for a timeout.
func (p *Pool) Abort(address string, cause error) {
	p.Forget(address)

	p.mu.Lock()
	defer p.mu.Unlock()

	for pending := range p.pending {
		if pending.address == address {
			pending.cancel(cause)
		}
	}
}
