package loop

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

// noRequests is a no-op RequestServer.
type noRequests struct{}

func (noRequests) SyncPlugins(*session.Worker, bool)                        {}
func (noRequests) AssignPlugins(*session.Worker, *wire.RegisterWorkerReply) {}
func (noRequests) HandlesOnStream(string) bool                              { return false }
func (noRequests) HandleOnStream(string, string, *wire.UnknownMsg)          {}
func (noRequests) StreamReached(string)                                     {}
func (noRequests) TaskForgotten(wire.Key)                                   {}
func (noRequests) ReplaceWorker(*session.Worker)                            {}
func (noRequests) StopNannies(context.Context, []string)                    {}

// runLoop runs a loop without a scheduler until the test finishes. The returned channel
// is closed when the loop asks the scheduler to shut down.
func runLoop(t *testing.T, o options.Options) (l *Loop, closed chan struct{}) {
	t.Helper()

	transports, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	o.Transports = cmp.Or(o.Transports, transports)

	if o, err = o.WithDefaults(); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var background sync.WaitGroup
	closed = make(chan struct{})
	l = New(ctx, &background, o, logs.New(o.Logger, "test", 100, nil), func() { close(closed) })
	l.requests = noRequests{}
	go l.Run()
	t.Cleanup(func() {
		cancel()
		l.Close()
		<-l.done
		background.Wait()
	})
	return l, closed
}

// onLoop runs f on the loop and waits for it.
func onLoop(t *testing.T, l *Loop, f func()) {
	t.Helper()
	if err := l.Do(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

// connect returns both ends of a connection, which are closed when the test finishes.
func connect(t *testing.T) (near, far *wire.Conn) {
	t.Helper()

	a, b := net.Pipe()
	return handshake(t, a, b)
}

func handshake(t *testing.T, a, b net.Conn) (near, far *wire.Conn) {
	t.Helper()

	ready := make(chan error, 1)
	go func() {
		var err error
		far, err = wire.NewConn(context.Background(), b, wire.Settings{})
		ready <- err
	}()

	near, err := wire.NewConn(t.Context(), a, wire.Settings{})
	if err := errors.Join(err, <-ready); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return near, far
}

// serve has the loop serve a worker or client, and returns the peer's end of the
// connection after the registration reply.
func serve(t *testing.T, f func(c *wire.Conn)) *wire.Conn {
	t.Helper()

	near, far := connect(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(far)
	}()
	t.Cleanup(func() {
		_ = near.Close()
		<-done
	})

	if _, err := near.Recv(); err != nil {
		t.Fatal(err)
	}
	return near
}
