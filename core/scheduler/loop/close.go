package loop

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// FlushAndClose notifies all workers and clients of the shutdown and waits up to
// flushTimeout for the messages to be written. A peer that is still registering is
// notified as soon as it has a stream; otherwise it would treat the closed connection as
// a failure and reconnect. It returns false if the loop had stopped, as it does after a
// panic, so that no peer was notified.
func (l *Loop) FlushAndClose(ctx context.Context) (notified bool) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()

	var wg sync.WaitGroup
	defer wg.Wait()

	for {
		var streams []closingStream
		var registering bool
		var changed <-chan struct{}
		var nannies []string
		err := l.Do(ctx, func() {
			if !notified {
				nannies = l.session.RestartingNannies()
			}
			streams, registering = l.closeStreams()
			changed = l.peersChanged.Next()
		})
		if err != nil {
			l.log.Warn("failed to notify workers and clients of shutdown", "error", err)
			return notified || !errors.Is(err, ErrClosed)
		}

		if len(nannies) > 0 {
			wg.Go(func() { l.requests.StopNannies(ctx, nannies) })
		}

		for _, st := range streams {
			wg.Go(func() { st.close(ctx) })
		}

		notified = true
		if !registering {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return true
		}
	}
}

// admit runs a peer's registration on the loop, unless the scheduler is shutting down.
func (l *Loop) admit(register func()) (admitted bool) {
	isOpen := false
	err := l.Do(l.ctx, func() {
		isOpen = !l.closing
		if isOpen {
			register()
		}
	})
	return err == nil && isOpen
}

// closingStream is a stream to be closed once its messages have been written.
type closingStream struct {
	*wire.Stream

	// notify sends "close-stream" as the last message. Dask clients do not support it:
	// they try to reconnect when the connection closes, and then cancel their futures.
	notify bool

	// left is closed when a Dask worker has hung up, and is nil for other peers. Until then, its
	// heartbeats must be answered, or it logs an error.
	left <-chan struct{}
}

func (st closingStream) close(ctx context.Context) {
	if st.left == nil {
		_ = st.Close(ctx, st.notify)
		return
	}

	st.Send(&wire.CloseStream{})
	select {
	case <-st.left:
	case <-ctx.Done():
	}
	_ = st.Close(ctx, false)
}

// closeStreams queues the final messages and returns the streams to close. It also
// reports whether any connected peer is still waiting for its stream.
func (l *Loop) closeStreams() (streams []closingStream, registering bool) {
	l.closing = true
	l.session.Flush()
	l.session.ExpectDisconnects()

	for w := range l.session.Workers() {
		k := workerConnOf(w)
		if k.out.stream != nil {
			st := closingStream{Stream: k.out.stream, notify: true}
			if !w.GDask {
				st.left = k.closed
			}

			st.Send(&wire.CloseWorker{Reason: "scheduler-close"})
			streams = append(streams, st)
			k.out.drop()
		}
		registering = registering || !k.out.closed
	}

	for k := range l.clientConns() {
		if k.out.stream != nil {
			streams = append(streams, closingStream{Stream: k.out.stream, notify: k.client.Reconnects()})
			k.out.drop()
		}
		registering = registering || !k.out.closed
	}

	for w := range l.statusWatchers {
		w.close()
	}
	return streams, registering
}

// flushTimeout limits the time spent writing the final messages to a worker or client.
const flushTimeout = 2 * time.Second
