package requests

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/tinylib/msgp/msgp"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// runRequests runs a server with a loop but no scheduler until the test finishes.
func runRequests(t testing.TB) *Server {
	t.Helper()

	transports, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	o, err := options.Options{Transports: transports, Security: security.Options{AllowUnauthenticated: true}}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var background sync.WaitGroup
	l := loop.New(ctx, &background, o, logs.New(o.Logger, "test", 100, nil), func() {})
	pool := wire.NewPool(transports.Dial, wire.Settings{}, 0)
	s, err := New(&Scheduler{
		Options:    o,
		Log:        l.Log(),
		Loop:       l,
		Peers:      pool,
		Lifetime:   ctx,
		Background: &background,
		Address:    func() string { return "" },
	})
	if err != nil {
		t.Fatal(err)
	}

	l.Attach(s, nil)
	go l.Run()
	t.Cleanup(func() {
		cancel()
		background.Wait()
		l.Close()
		if err := errors.Join(l.Wait(context.Background()), pool.Close()); err != nil {
			t.Error(err)
		}
	})
	return s
}

// connectTo returns a connection that s serves until the test finishes.
func connectTo(t testing.TB, s *Server) *wire.Conn {
	t.Helper()

	near, far := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.ServeConn(far)
	}()

	c, err := wire.NewConn(t.Context(), near, wire.Settings{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Close()
		<-done
	})
	return c
}

// ask sends a request and returns the response.
func ask(t *testing.T, c *wire.Conn, op string, fields ...any) wire.Incoming {
	t.Helper()

	m, err := wire.NewRequest(op, append(fields, "reply", true)...)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Send(m); err != nil {
		t.Fatal(err)
	}

	in, err := c.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return in
}

// Shutting down closes all connections, including that of the client requesting the shutdown.
func TestTerminate_RepliesBeforeClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runRequests(t)
		closed := false
		s.scheduler.Close = func() { closed = true }

		c := connectTo(t, s)
		m, err := wire.NewRequest("terminate", "reply", true)
		if err == nil {
			err = c.Send(m)
		}
		if err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		if closed {
			t.Error("the scheduler closes before the client has read the answer")
		}
		if _, err := c.Recv(); err != nil {
			t.Error(err)
		}

		synctest.Wait()
		if !closed {
			t.Error("the scheduler does not close")
		}
	})
}

// An item dequeued for a caller that is disconnecting is put back.
func TestQueue_RequeuesItemsOfLostCaller(t *testing.T) {
	s := runRequests(t)
	c := connectTo(t, s)
	ask(t, c, "queue_create", "name", "q")
	ask(t, c, "queue_put", "name", "q", "data", 7)

	m, err := wire.NewRequest("queue_get", "name", "q")
	if err != nil {
		t.Fatal(err)
	}

	_, undo, _ := s.handle(s.scheduler.NewConn(c), m)
	size := func() int {
		n, _, err := msgp.ReadIntBytes(ask(t, c, "queue_qsize", "name", "q").Raw.Raw)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := size(); n != 0 {
		t.Errorf("%d items while one is on its way", n)
	}

	undo()
	if n := size(); n != 1 {
		t.Errorf("%d items after the caller disconnected", n)
	}
}

func TestServer_WakesAfterLastResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Server
		s.inFlight.Add(2)

		returned := make(chan struct{}, 1)
		go func() {
			s.WaitForResponses(t.Context())
			returned <- struct{}{}
		}()
		synctest.Wait()

		for want := range 2 {
			s.finishRequest()
			synctest.Wait()
			if len(returned) != want {
				t.Fatalf("after %d of 2 responses, returned: %t", want+1, len(returned) > 0)
			}
		}
	})
}
