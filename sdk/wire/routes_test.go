package wire

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
)

// triangle is a pool, a scheduler and a worker, whose direct link can fail.
type triangle struct {
	t       *testing.T
	pool    *Pool
	servers sync.WaitGroup

	dialErr   error
	busyUntil time.Time
	cut       atomic.Bool
	reported  atomic.Bool
	requests  atomic.Int32
}

// lossyConn discards what is written while the link is cut.
type lossyConn struct {
	net.Conn
	cut *atomic.Bool
}

func (c lossyConn) Write(b []byte) (int, error) {
	if c.cut.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func withTriangle(t *testing.T, test func(*testing.T, *triangle)) {
	synctest.Test(t, func(t *testing.T) {
		n := &triangle{t: t}
		n.pool = NewPool(n.dial, Settings{}, 0)
		n.pool.UseRelay(Relay{Scheduler: "scheduler", From: "self", Logger: hclog.NewNullLogger()})
		defer n.servers.Wait()
		defer n.pool.Close()

		test(t, n)
	})
}

func (n *triangle) dial(_ context.Context, address string) (net.Conn, error) {
	if address == "scheduler" {
		return n.serve(new(atomic.Bool), time.Time{}), nil
	}
	if n.dialErr != nil {
		return nil, n.dialErr
	}
	return n.serve(&n.cut, n.busyUntil), nil
}

func (n *triangle) serve(cut *atomic.Bool, from time.Time) net.Conn {
	client, server := net.Pipe()
	n.servers.Go(func() {
		defer server.Close()
		<-time.After(time.Until(from))

		c, err := AcceptConn(n.t.Context(), lossyConn{server, cut}, Settings{})
		for err == nil {
			err = n.answer(c)
		}
	})
	return client
}

func (n *triangle) answer(c *Conn) error {
	in, err := c.Recv()
	if err != nil {
		return err
	}

	m := in.Msgs[0].(*UnknownMsg)
	switch m.Name {
	case RelayOp:
		worker, err := c.ConnectOnBehalf(n.t.Context(), n.serve(new(atomic.Bool), n.busyUntil), Settings{})
		if err != nil {
			return err
		}
		if from, _ := m.Map.Field("from"); from.Text() != "" {
			n.reported.Store(true)
		}
		c.Relay(n.t.Context(), worker)
	case LinkHealedOp:
		n.reported.Store(false)
	case "slow":
		<-time.After(time.Minute)
		n.requests.Add(1)
	default:
		n.requests.Add(1)
	}
	return c.SendValue("done")
}

func (n *triangle) call(op string, limit time.Duration) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), limit)
	defer cancel()

	reply, err := n.pool.CallRaw(ctx, "worker", &UnknownMsg{Name: op})
	if err != nil || reply.Text() != "done" {
		n.t.Fatalf("got %q, %v", reply.Text(), err)
	}
}

func (n *triangle) expectBroken(want bool) {
	n.t.Helper()
	<-time.After(2 * probeInterval)
	if n.reported.Load() != want || n.pool.Relayed("worker") != want {
		n.t.Fatalf("reported: %v, relayed: %v, want %v", n.reported.Load(), n.pool.Relayed("worker"), want)
	}
}

func TestRelay_CutAndHealed(t *testing.T) {
	for _, pooled := range []bool{false, true} {
		withTriangle(t, func(_ *testing.T, n *triangle) {
			if pooled {
				n.call("ping", time.Millisecond)
			}

			n.cut.Store(true)
			n.call("ping", 7*time.Second)
			n.expectBroken(true)
			n.call("ping", time.Millisecond)

			n.cut.Store(false)
			n.expectBroken(false)
		})
	}
}

func TestRelay_Refused(t *testing.T) {
	withTriangle(t, func(_ *testing.T, n *triangle) {
		n.dialErr = syscall.ECONNREFUSED
		n.call("ping", time.Millisecond)
		n.expectBroken(true)
	})
}

func TestRelay_NotAfterFatalError(t *testing.T) {
	withTriangle(t, func(t *testing.T, n *triangle) {
		n.dialErr = &comm.FatalError{Err: errors.New("wrong certificate")}
		if _, err := n.pool.connectRouted(t.Context(), "worker"); !errors.Is(err, n.dialErr) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRelay_BusyWorker(t *testing.T) {
	withTriangle(t, func(t *testing.T, n *triangle) {
		n.busyUntil = time.Now().Add(8 * time.Second)
		n.call("slow", 70*time.Second)
		n.call("slow", 61*time.Second)
		n.expectBroken(false)
		if got := n.requests.Load(); got != 2 {
			t.Errorf("the worker got %d requests, want 2", got)
		}
	})
}

func TestRelay_CallOnceIsNotRepeated(t *testing.T) {
	withTriangle(t, func(t *testing.T, n *triangle) {
		n.call("ping", time.Millisecond)
		n.cut.Store(true)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		_, err := n.pool.CallOnce(ctx, "worker", &UnknownMsg{Name: "ping"})
		if !errors.Is(err, context.DeadlineExceeded) || n.requests.Load() != 2 {
			t.Errorf("got %v after %d requests", err, n.requests.Load())
		}
	})
}

func TestRelay_AdvertisesEncodingsOfRequester(t *testing.T) {
	worker := NewPlainConn(nil, Settings{})
	worker.onBehalfOf = NewPlainConn(nil, Settings{}) // like a Dask peer
	handshake := worker.appendHandshake(nil, nil)

	peer, err := parseHandshake(handshake)
	if err != nil || peer.GDask {
		t.Errorf("handshake %q, error %v", handshake, err)
	}
}
