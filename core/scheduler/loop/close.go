package loop

import (
	"context"
	"errors"
	"slices"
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
				nannies = l.restartingNannies()
			}
			streams, registering = l.closeStreams()
			changed = l.WorkersChanged.Next()
		})
		if err != nil {
			l.Log.Warn("failed to notify workers and clients of shutdown", "error", err)
			return notified || !errors.Is(err, ErrClosed)
		}
		if len(nannies) > 0 {
			wg.Go(func() { l.Requests.StopNannies(ctx, nannies) })
		}
		for _, st := range streams {
			wg.Go(func() { _ = st.Close(ctx, st.notify) })
		}
		if notified = true; !registering {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return true
		}
	}
}

// restartingNannies returns the gdask nannies that have no worker to learn of a shutdown from.
func (l *Loop) restartingNannies() []string {
	nannies := slices.Concat(l.NanniesWithoutWorker(true), l.Machine.RestartingNannies())
	for _, w := range l.Workers {
		if w.Status != "init" {
			nannies = slices.DeleteFunc(nannies, func(address string) bool { return address == w.Nanny })
		}
	}
	slices.Sort(nannies)
	return slices.Compact(nannies)
}

// closingStream is a stream to be closed once its messages have been written.
type closingStream struct {
	*wire.Stream
	// notify sends "close-stream" as the last message. Dask clients do not support it:
	// they try to reconnect when the connection closes, and then cancel their futures.
	notify bool
}

// closeStreams queues the final messages and returns the streams to close. It also
// reports whether any connected peer is still waiting for its stream.
func (l *Loop) closeStreams() (streams []closingStream, registering bool) {
	l.Flush()
	for _, w := range l.Workers {
		w.ExpectedExit = true
		if st := w.out.stream; st != nil {
			st.Send(&wire.CloseWorker{Reason: "scheduler-close"})
			streams = append(streams, closingStream{st, true})
			w.out.drop()
		}
		registering = registering || !w.out.closed
	}
	for _, c := range l.Clients {
		c.closeSent = true
		if c.out.stream != nil {
			streams = append(streams, closingStream{c.out.stream, c.comesBack()})
			c.out.drop()
		}
		registering = registering || c.Conn != nil && !c.out.closed
	}
	for w := range l.statusWatchers {
		w.close()
	}
	return streams, registering
}

// closeFlushed closes a stream once its messages have been written.
func (l *Loop) closeFlushed(st *wire.Stream) {
	ctx, cancel := context.WithTimeout(l.ctx, flushTimeout)
	defer cancel()
	_ = st.Close(ctx, true)
}

// closeAfterWorker closes an exiting worker's stream once the worker has closed its end
// or endTimeout has passed.
func (l *Loop) closeAfterWorker(st *wire.Stream) {
	late := time.NewTimer(endTimeout)
	defer late.Stop()
	select {
	case <-st.Done():
	case <-late.C:
	case <-l.ctx.Done():
	}
	st.Abort()
}

// endTimeout is how long a retired worker may take to exit.
const endTimeout = time.Minute

// flushTimeout limits the time spent writing the final messages to a worker or client.
const flushTimeout = 2 * time.Second
