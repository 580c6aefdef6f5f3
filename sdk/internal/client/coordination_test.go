package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

func cancelledContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// Programs often release a lease because their context is done. The client must then
// notify the scheduler in the background.
func TestRelease_AfterContextDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		s := c.Semaphore("s", 1)
		acquired := make(chan error, 1)
		go func() { acquired <- s.Acquire(t.Context()) }()
		f.request("semaphore_register").response <- wire.Opaque{Raw: []byte{0xc0}}
		f.request("semaphore_acquire").response <- wire.Opaque{Raw: []byte{0xc3}}

		if err := <-acquired; err != nil {
			t.Fatal(err)
		}
		if err := s.Release(cancelledContext(t)); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}

		f.request("semaphore_release").response <- wire.Opaque{Raw: []byte{0xc0}}
		if err := s.Release(t.Context()); !errors.Is(err, ErrNotHeld) {
			t.Errorf("released twice: %v", err)
		}
	})
}

func TestLease_LateGrantReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.Semaphore("s", 1).Acquire(ctx) }()
		f.request("semaphore_register").response <- nil
		call := f.request("semaphore_acquire")
		lease, _ := call.msg.(*wire.UnknownMsg).Map.Field("lease_id")

		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}

		call.response <- true
		back := f.request("semaphore_release")
		if got, _ := back.msg.(*wire.UnknownMsg).Map.Field("lease_id"); got.Text() != lease.Text() || lease.Text() == "" {
			t.Errorf("%q was released, want %q", got.Text(), lease.Text())
		}
		back.response <- nil
	})
}

// A semaphore or queue is registered with the scheduler by its first request. Other
// goroutines waiting for that request must honor their own contexts.
func TestCoordination_FirstRequestHonorsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		s := c.Semaphore("s", 1)
		q := c.Queue("q", 0)
		failed := make(chan error, 2)
		go func() { failed <- s.Acquire(t.Context()) }()
		register := f.request("semaphore_register")
		go func() { failed <- q.Put(t.Context(), Entry{Value: encodedInt(1)}) }()

		create := f.request("queue_create")
		if _, err := s.TryAcquire(cancelledContext(t)); !errors.Is(err, context.Canceled) {
			t.Errorf("acquire: %v", err)
		}
		if err := s.Release(cancelledContext(t)); !errors.Is(err, ErrNotHeld) {
			t.Errorf("release: %v", err)
		}
		if _, err := q.Get(cancelledContext(t)); !errors.Is(err, context.Canceled) {
			t.Errorf("get: %v", err)
		}

		register.response <- wire.FailureOf(errors.New("no"))
		create.response <- wire.FailureOf(errors.New("no"))

		for range 2 {
			if err := <-failed; err == nil {
				t.Error("nothing failed")
			}
		}
	})
}

func TestQueue_CloseDuringCreate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, stream := f.dial(Settings{})
		q := c.Queue("q", 0)
		put := make(chan error, 1)
		go func() { put <- q.Put(t.Context(), Entry{Value: encodedInt(1)}) }()
		create := f.request("queue_create")

		if err := q.Close(); err != nil {
			t.Fatal(err)
		}

		create.response <- wire.Opaque{Raw: []byte{0xc0}}
		if err := <-put; !errors.Is(err, errQueueClosed) {
			t.Errorf("got %v", err)
		}
		if m := receive[wire.Msg](t, stream); m.Op() != "queue_release" {
			t.Errorf("received %s", m.Op())
		}
	})
}

func TestSubscription_CloseUnblocksWaiters(t *testing.T) {
	for name, end := range map[string]func(c *Client, s *Subscription){
		"subscription closed": func(_ *Client, s *Subscription) { s.Close() },
		"client closed":       func(c *Client, _ *Subscription) { _ = c.Close(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeScheduler(t)
				c, _ := f.dial(Settings{})
				s, err := c.Subscribe("x")
				if err != nil {
					t.Fatal(err)
				}

				ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
				defer cancel()

				got := make(chan error, 3)
				for range cap(got) {
					go func() {
						_, err := s.Next(ctx)
						got <- err
					}()
				}

				end(c, s)
				for range cap(got) {
					if err := <-got; !errors.Is(err, ErrUnsubscribed) && !errors.Is(err, ErrClosed) {
						t.Errorf("got %v", err)
					}
				}
			})
		})
	}
}

// Several goroutines take futures from the same Completed.
func TestWait_NoFuturesLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, stream := f.dial(Settings{})
		fs := c.FuturesOf([]wire.Key{wire.StrKey("a")})
		w := c.NewCompleted()
		w.Add(pointers(fs), nil)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		got := make(chan int, 3)
		for range cap(got) {
			go func() {
				n := 0
				for {
					more, err := w.Wait(ctx)
					if err != nil {
						n = -1
					}
					if !more || err != nil {
						got <- n
						return
					}
					n += len(w.Take(1))
				}
			}()
		}

		stream.send(t, f.inMemory("a"))

		sum := 0
		for range cap(got) {
			n := <-got
			if n < 0 {
				t.Fatal("a wait did not end")
			}
			sum += n
		}

		if sum != 1 {
			t.Errorf("%d futures were taken, want 1", sum)
		}
	})
}

// If the connection breaks before the response, a retry could enqueue the item twice.
func TestQueue_PutNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		q := c.Queue("q", 0)
		put := make(chan error, 1)
		go func() { put <- q.Put(t.Context(), Entry{Value: encodedInt(1)}) }()
		f.request("queue_create").response <- wire.Opaque{Raw: []byte{0xc0}} // leaves a pooled connection
		cut := f.request("queue_put")

		f.mu.Lock()
		for _, nc := range f.conns {
			_ = nc.Close()
		}
		f.mu.Unlock()

		if err := <-put; err == nil {
			t.Error("the put did not fail")
		}
		if n := len(f.calls); n > 0 {
			t.Errorf("%d more requests were made", n)
		}
		close(cut.response)
	})
}
