package client

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/testing/memorynet"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/wire"
)

var withLockGrace = wire.StreamStart{LockGrace: 30, Epoch: wire.Epoch{Cluster: "x", Number: 1}}

// holdLock returns a held lock, its context and its client's stream.
func (f *fakeScheduler) holdLock() (*MultiLock, context.Context, *fakeStream) {
	f.waitForStatus(withLockGrace)
	c, s := f.dial(Settings{Heartbeat: time.Hour})
	receive[*wire.ResumeClient](f.t, s)
	s.send(f.t, &wire.ClientResumed{})

	lock := c.MultiLock("a")
	go func() { f.request("multi_lock_acquire").response <- true }()
	if err := lock.Lock(f.t.Context(), 0); err != nil {
		f.t.Fatal(err)
	}

	ctx, cancel := lock.Context(f.t.Context())
	f.t.Cleanup(cancel)
	return lock, ctx, s
}

func expectLost(ctx context.Context, t *testing.T) {
	t.Helper()
	if ctx.Err() == nil || !errors.Is(context.Cause(ctx), lease.ErrLost) {
		t.Errorf("the cause is %v", context.Cause(ctx))
	}
}

func TestLease_EndsBeforeGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		lock, ctx, s := f.holdLock()
		for range 60 {
			receive[*wire.ConfirmMessages](t, s)
			s.send(t, &wire.MessagesConfirmed{})
		}

		lastReply := time.Now()
		<-ctx.Done()
		if d := time.Since(lastReply); d != 27*time.Second {
			t.Errorf("cancelled after %v", d)
		}

		expectLost(ctx, t)
		if err := lock.Unlock(t.Context()); !errors.Is(err, ErrNotHeld) {
			t.Errorf("Unlock returned %v", err)
		}
	})
}

func TestLease_Revoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ctx, s := newFakeScheduler(t).holdLock()
		revoke, _ := wire.NewRequest(wire.RevokeLocksOp)
		s.send(t, revoke)

		synctest.Wait()
		expectLost(ctx, t)
	})
}

func TestLease_Reconnect(t *testing.T) {
	for _, known := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeScheduler(t)
			_, ctx, s := f.holdLock()
			f.restart(s, withLockGrace, &wire.ClientResumed{Known: known})

			claim := f.request("multi_lock_claim")
			if (ctx.Err() == nil) != known {
				t.Errorf("known is %v, and the cause is %v", known, context.Cause(ctx))
			}
			claim.response <- true
		})
	}
}

func TestLease_OutlastsPauseOnDirectRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock, ctx, _ := newFakeScheduler(t).holdLock()
		c := lock.held.c
		c.mu.Lock()
		c.link.current.direct = true
		c.mu.Unlock()

		start := time.Now()
		<-ctx.Done()
		if d := time.Since(start); d < restartTimeout {
			t.Errorf("cancelled after %v", d)
		}
	})
}

func TestIsDirect_SameMachine(t *testing.T) {
	f := newFakeSchedulerOn(t, comm.TCP())
	c, _ := f.dial(Settings{})
	n := c.latest()
	source := ""
	if n.remote().Network() == "tcp" {
		source = n.conn.NetConn().LocalAddr().String()
	}

	if n.isDirect("127.0.0.1:1") {
		t.Error("a tunnel counts as a direct route")
	}
	if !n.isDirect(source) {
		t.Errorf("the route to %v counts as a proxy", n.remote())
	}
}

func TestCall_WaitsForPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock, _, _ := newFakeScheduler(t).holdLock()
		results := []error{&wire.HandshakeError{Err: errors.Join(context.DeadlineExceeded, net.ErrClosed)}, nil}

		_, err := lock.held.c.deliver(t.Context(), rule{}, func() (wire.Opaque, error) {
			err := results[0]
			results = results[1:]
			return wire.Opaque{}, err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestQueue_RepeatsPutWithoutJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		f.waitForStatus(wire.StreamStart{LockGrace: 30})
		c, s := f.dial(Settings{})

		done := make(chan error, 1)
		go func() {
			_, err := c.callNow(t.Context(), "queue_put")
			done <- err
		}()

		first := f.request("queue_put")
		defer close(first.response)
		_ = s.conn.Close()

		second := f.request("queue_put")
		second.response <- true
		if err := <-done; err != nil || first.id() == "" || first.id() != second.id() {
			t.Errorf("requests %q and %q: %v", first.id(), second.id(), err)
		}
	})
}

func TestUnlock_AcceptsLockContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		lock, ctx, _ := f.holdLock()

		go func() { f.request("multi_lock_release").response <- true }()
		if err := lock.Unlock(ctx); err != nil {
			t.Error(err)
		}
		if ctx.Err() == nil {
			t.Error("the context outlasts the lock")
		}
	})
}

func TestClose_ReachesMovedScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memorynet.Transport()
		old := newFakeSchedulerOn(t, network)
		moved := newFakeSchedulerOn(t, network)

		old.waitForStatus(withLockGrace)
		c, _ := old.dial(Settings{Locate: moved.l.ContactAddress})
		c.useLease()()

		_ = c.Close(t.Context())
		receive[*wire.CloseClient](t, <-moved.streams)
	})
}

// plainTCP never substitutes a local socket.
type plainTCP struct{ comm.Transport }

func (plainTCP) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func TestDetectExit_NeedsOrderlyCloseAndRefusal(t *testing.T) {
	f := newFakeSchedulerOn(t, plainTCP{comm.TCP()})
	c, _ := f.dial(Settings{})
	c.useLease()

	exited := func(cause error) bool {
		n := &connection{conn: c.latest().conn, direct: true, lockGrace: time.Hour}
		c.detectExit(n, cause)
		return n.exited.Load()
	}

	if exited(io.EOF) {
		t.Error("a scheduler that listens counts as exited")
	}

	_ = f.l.Close()
	if exited(syscall.ECONNRESET) {
		t.Error("a reset, which a firewall can send, counts as an exit")
	}
	if !exited(io.EOF) {
		t.Error("the exit was not detected")
	}
}
