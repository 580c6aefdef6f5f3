package client

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/testing/memorynet"
	"github.com/gdask/gdask/sdk/wire"
)

func TestResult_WaitsAgainAfterLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := pointers(c.Submit(Graph{Tasks: tasks("a", "b")}))
		receive[*wire.UpdateGraph](t, s)
		s.send(t, f.inMemory("a"), f.inMemory("b"))

		done := make(chan error, 1)
		var out []Outcome
		go func() {
			var err error
			out, err = c.Gather(t.Context(), fs, true)
			done <- err
		}()

		f.request("get_data").response <- dataReply("a", 1) // b is missing
		gather := f.request("gather")

		gather.response <- map[string]any{"status": "error", "keys": []any{"b"}}
		if m := receive[*wire.ReportKey](t, s); m.Key != wire.StrKey("b") {
			t.Errorf("asked for %q", m.Key)
		}

		s.send(t, f.inMemory("b"))
		f.request("get_data").response <- &wire.GetDataReply{Status: "busy", Data: wire.DataMap{}}

		f.request("get_data").response <- dataReply("b", 2)
		if err := <-done; err != nil || len(out) != 2 || out[0].Err != nil || out[1].Err != nil {
			t.Errorf("%v, %v", out, err)
		}
	})
}

func TestResult_LostIsNotDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a", "b")})
		s.send(t, f.inMemory("a"), &wire.LostData{Key: wire.StrKey("a")}, f.inMemory("b"))

		if err := fs[1].Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if st := fs[0].Status(); st != Lost {
			t.Errorf("status %s", st)
		}

		s.send(t, f.inMemory("a"))
		if err := fs[0].Exception(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestResult_FrozenWorkerUsesScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{FetchCheckInterval: 5 * time.Millisecond})
		fs := c.Submit(Graph{Tasks: tasks("a", "b")})
		s.send(t, f.inMemory("a"), f.inMemory("b"))

		go func() {
			calls := map[string]fakeCall{}
			for range 2 { // in either order: the client may ask the scheduler before it connects to the worker
				call := <-f.calls
				calls[call.msg.Op()] = call
			}

			calls["who_has"].response <- map[string]any{}
			f.request("gather").response <- dataReply("a", 3)
			calls["get_data"].response <- nil                 // the worker was frozen until now
			f.request("gather").response <- dataReply("b", 4) // the worker is not asked again
		}()

		for i := range fs {
			if _, err := fs[i].Result(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

// withoutFiles is a transport that simulates running out of file descriptors.
type withoutFiles struct {
	comm.Transport
	now atomic.Bool
}

func (w *withoutFiles) Dial(ctx context.Context, address string) (net.Conn, error) {
	if w.now.Load() {
		return nil, &comm.FatalError{Err: syscall.EMFILE}
	}
	return w.Transport.Dial(ctx, address)
}

func TestResult_FileLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		protocol := &withoutFiles{Transport: memorynet.Transport()}
		set, err := comm.NewSet(protocol)
		if err != nil {
			t.Fatal(err)
		}
		f.set = set

		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a")})
		protocol.now.Store(true)
		s.send(t, f.inMemory("a"))
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		if _, err := fs[0].Result(ctx); !errors.Is(err, syscall.EMFILE) {
			t.Errorf("got %v", err)
		}
	})
}

func TestReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a", "b")})
		receive[*wire.UpdateGraph](t, s)
		_ = s.conn.Close()

		s = <-f.streams
		if s.id != c.ID() {
			t.Errorf("reconnected as %q, was %q", s.id, c.ID())
		}

		receive[*wire.UpdateGraph](t, s)
		if m := receive[*wire.ClientDesiresKeys](t, s); len(m.Keys) != 2 {
			t.Errorf("wants %q", m.Keys)
		}

		s.send(t, f.inMemory("a"), &wire.CancelledKeys{Keys: []wire.Key{wire.StrKey("b")}, Reason: "unknown"})
		if err := fs[0].Exception(t.Context()); err != nil {
			t.Error(err)
		}

		var ce *CancelledError
		if err := fs[1].Exception(t.Context()); !errors.As(err, &ce) {
			t.Error(err)
		}
	})
}

func TestReconnect_FailureFailsFutures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{ReconnectTimeout: 50 * time.Millisecond})
		fs := c.Submit(Graph{Tasks: tasks("a")})
		receive[*wire.UpdateGraph](t, s)
		_ = f.l.Close()
		_ = s.conn.Close()

		var ce *ConnectionError
		if _, err := fs[0].Result(t.Context()); !errors.As(err, &ce) {
			t.Errorf("result: %v", err)
		}
		if err := c.Submit(Graph{Tasks: tasks("b")})[0].Exception(context.Background()); !errors.As(err, &ce) || c.Err() == nil {
			t.Errorf("submitted afterwards: %v", err)
		}
	})
}

func TestReconnect_SilentScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{Heartbeat: 10 * time.Millisecond, MissedHeartbeats: 2})
		close(s.silent)
		next := <-f.streams
		if next.id != c.ID() {
			t.Errorf("reconnected as %q", next.id)
		}
	})
}

// TestClose_WhileReconnecting closes clients at various points during a reconnect.
func TestClose_WhileReconnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		var drain sync.WaitGroup
		defer drain.Wait()

		stop := make(chan struct{})
		defer close(stop)

		drain.Go(func() {
			for {
				select {
				case <-f.streams:
				case <-stop:
					return
				}
			}
		})

		for i := range 200 {
			c, err := Dial(t.Context(), f.l.ContactAddress(), Settings{Transports: f.set})
			if err != nil {
				t.Fatal(err)
			}

			c.mu.Lock()
			l := c.link.current
			c.mu.Unlock()

			_ = l.conn.Close()
			for range i * 20 {
				runtime.Gosched()
			}

			if err := c.Close(t.Context()); err != nil {
				t.Log(err) // there may be no connection to notify the scheduler on
			}
		}
	})
}

func TestFutures_FailOnSchedulerStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{ReconnectTimeout: time.Hour})
		fs := c.Submit(Graph{Tasks: tasks("a")})
		receive[*wire.UpdateGraph](t, s)
		s.send(t, &wire.CloseStream{})

		var ce *ConnectionError
		if _, err := fs[0].Result(t.Context()); !errors.As(err, &ce) || !errors.Is(err, errSessionClosed) {
			t.Errorf("result: %v", err)
		}
	})
}
