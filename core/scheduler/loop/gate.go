package loop

// gate makes goroutines wait while it is shut. The zero value is open.
type gate struct{ opened chan struct{} }

func (g *gate) isClosed() bool { return g.opened != nil }

func (g *gate) setClosed(shut bool) {
	switch {
	case shut && !g.isClosed():
		g.opened = make(chan struct{})
	case !shut && g.isClosed():
		close(g.opened)
		g.opened = nil
	}
}

// pass waits at a copy of a gate. Ticks open the gates at their deadlines.
func (l *Loop) pass(g gate) {
	if !g.isClosed() {
		return
	}
	select {
	case <-g.opened:
	case <-l.ctx.Done():
	}
}

// AwaitReturningPeers delays a new worker or nanny just after a restart, so that it starts with
// the uploads that a returning peer is about to enable. It must not be called on the loop.
func (l *Loop) AwaitReturningPeers() {
	var g gate
	_ = l.Read(l.ctx, func() { g = l.workerGate }) // if the loop has stopped, the registration fails too
	l.pass(g)
}
