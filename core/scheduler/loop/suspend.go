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
		l.session.Suspend()

		for w := range l.session.Workers() {
			k := workerConnOf(w)
			streams = append(streams, k.out.stream)
			k.out.drop()
		}
		for k := range l.clientConns() {
			if k.client.Reconnects() {
				k.out.add(restarts)
			}
			k.out.send()
			streams = append(streams, k.out.stream)
			k.out.drop()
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

	for {
		var changed <-chan struct{}
		registering := false
		err := l.Do(ctx, func() {
			changed = l.peersChanged.Next()
			for k := range l.clientConns() {
				registering = registering || k.out.stream == nil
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
