package loop

import (
	"context"
	"sync"

	"github.com/gdask/gdask/sdk/wire"
)

// Suspend stops the loop without terminating the session. Workers and clients receive
// their pending messages, are disconnected, and reconnect to the next scheduler. Nothing
// is processed afterward, so the journal is complete. Later messages and requests are
// never acknowledged, so peers will resend them.
func (l *Loop) Suspend(ctx context.Context) error {
	restarts, err := wire.NewRequest(wire.RestartsOp)
	if err != nil {
		return err
	}
	l.awaitRegistrations(ctx)
	var streams []*wire.Stream
	err = l.Do(ctx, func() {
		l.RefusesBatches = true
		l.runBatches()
		l.Flush()
		for _, w := range l.Workers {
			streams = append(streams, w.out.stream)
			w.out.drop()
		}
		for _, c := range l.Clients {
			if c.comesBack() {
				c.out.add(restarts)
			}
			c.out.send()
			streams = append(streams, c.out.stream)
			c.out.drop()
		}
		for w := range l.statusWatchers {
			w.close()
		}
		l.suspended = true
		l.inbox.close()
	})
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	var flushed sync.WaitGroup
	for _, st := range streams {
		if st != nil {
			flushed.Go(func() { _ = st.Close(ctx, false) }) // a stalled peer loses messages, as on a broken connection
		}
	}
	flushed.Wait()
	return err
}

// awaitRegistrations waits for newly connected clients to finish registering, so that
// they can be notified of the restart.
func (l *Loop) awaitRegistrations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout/2)
	defer cancel()
	for registering := true; registering; {
		var changed <-chan struct{}
		registering = false
		err := l.Do(ctx, func() {
			changed = l.WorkersChanged.Next()
			for _, c := range l.Clients {
				registering = registering || c.Conn != nil && c.out.stream == nil
			}
		})
		if err != nil || !registering {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
