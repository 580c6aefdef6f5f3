package scheduler

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// requester sends requests over a single connection.
type requester struct {
	t    testing.TB
	pool *wire.Pool
	s    *Scheduler
}

func newRequester(t testing.TB, s *Scheduler) *requester {
	t.Helper()
	a := &requester{t, wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0), s}
	t.Cleanup(func() { _ = a.pool.Close() })
	return a
}

func (a *requester) ask(ctx context.Context, op string, fields ...any) (any, error) {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return nil, err
	}

	o, err := a.pool.CallRaw(ctx, a.s.Address(), m)
	if err != nil {
		return nil, err
	}
	return decode(a.t, o), nil
}

func (a *requester) must(op string, fields ...any) any {
	a.t.Helper()

	ctx, cancel := context.WithTimeout(a.t.Context(), testTimeout)
	defer cancel()

	v, err := a.ask(ctx, op, fields...)
	if err != nil {
		a.t.Fatalf("%s: %v", op, err)
	}
	return v
}

// start sends a request in the background.
func (a *requester) start(ctx context.Context, op string, fields ...any) <-chan any {
	ch := make(chan any, 1)
	go func() { // exits when the connection closes
		v, err := a.ask(ctx, op, fields...)
		if err != nil {
			ch <- err
			return
		}
		ch <- v
	}()
	return ch
}

func (a *requester) wait(ch <-chan any) any {
	a.t.Helper()

	select {
	case v := <-ch:
		return v
	case <-time.After(testTimeout):
		a.t.Fatal("no answer")
		return nil
	}
}

func waitingRequests(s *Scheduler, n int) func() bool {
	return func() bool { return s.loop.WaitingRequests() == n }
}

func TestQueue_Futures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		a := newRequester(t, s)
		a.must("queue_create", "name", "q")
		put := a.start(t.Context(), "queue_put", "name", "q", "key", "x-1", "timeout", "10 s")
		eventually(t, s, "the request waits for its task", func() bool { return s.loop.WaitingRequests() == 1 })

		c := newClient(t, s, "c")
		compute(w, c, "x-1")
		if v := a.wait(put); v != nil {
			t.Fatalf("put: %v", v)
		}

		c.send(&wire.ClientReleasesKeys{Keys: keysOf("x-1"), Client: "c"})
		eventually(t, s, "the client lets go", func() bool {
			i, _ := s.loop.Machine().Task(wire.StrKey("x-1"))
			return len(i.WhoWants) == 1
		})

		got, _ := a.must("queue_get", "name", "q").(map[string]any)
		if got["type"] != "Future" || got["value"] != "x-1" || got["state"] != "memory" {
			t.Fatalf("got %v", got)
		}

		received, err := wire.NewRequest("queue-future-release", "name", "q", "key", "x-1")
		if err != nil {
			t.Fatal(err)
		}

		c.send(received)
		eventually(t, s, "only the client wants it", func() bool {
			i, _ := s.loop.Machine().Task(wire.StrKey("x-1"))
			return len(i.WhoWants) == 1 && i.WhoWants[0] == "c"
		})

		_, err = a.ask(t.Context(), "queue_put", "name", "q", "key", "nowhere", "timeout", 0.01)
		if err == nil || !strings.Contains(err.Error(), "unknown to scheduler") {
			t.Fatalf("error %v", err)
		}
		eventually(t, s, "no request waits", func() bool { return s.loop.WaitingRequests() == 0 })
	})
}

// A lock granted to a caller that is disconnecting must not leak.
func TestLock_DisconnectCancelsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		a, b := newRequester(t, s), newRequester(t, s)
		a.must("queue_create", "name", "q")
		a.must("semaphore_register", "name", "l", "max_leases", 1, "lease_timeout", 30)
		a.must("semaphore_acquire", "name", "l", "lease_id", "a")

		ctx, cancel := context.WithCancel(t.Context())
		for op, fields := range map[string][]any{
			"queue_get":         {"name", "q"},
			"variable_get":      {"name", "v"},
			"event_wait":        {"name", "e"},
			"semaphore_acquire": {"name", "l", "lease_id", "b"},
		} {
			b.start(ctx, op, fields...)
		}

		eventually(t, s, "four wait", waitingRequests(s, 4))
		third := a.start(t.Context(), "semaphore_acquire", "name", "l", "lease_id", "c")
		eventually(t, s, "five wait", waitingRequests(s, 5))

		cancel()
		eventually(t, s, "one waits", waitingRequests(s, 1))

		a.must("semaphore_release", "name", "l", "lease_id", "a")
		if v := a.wait(third); v != true {
			t.Fatalf("the next in line got %v", v)
		}
	})
}

func TestCoordination_WaitTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		a := newRequester(t, s)
		a.must("queue_create", "name", "q", "maxsize", 1)
		a.must("queue_put", "name", "q", "data", []any{1, "two"})
		a.must("semaphore_register", "name", "l", "max_leases", 1)
		a.must("semaphore_acquire", "name", "l", "lease_id", "a")

		for _, timeout := range []any{0, 0.01, "5ms", -1} {
			for op, fields := range map[string][]any{
				"queue_put":    {"name", "q", "data", 2},
				"variable_get": {"name", "v"},
			} {
				var remote *wire.RemoteError
				_, err := a.ask(t.Context(), op, append(fields, "timeout", timeout)...)
				if !errors.As(err, &remote) || !strings.Contains(remote.Exception.Text(), "TimeoutError") {
					t.Errorf("%s within %v: %v", op, timeout, err)
				}
			}

			for op, fields := range map[string][]any{
				"event_wait":        {"name", "e"},
				"semaphore_acquire": {"name", "l", "lease_id", "b"},
			} {
				if v := a.must(op, append(fields, "timeout", timeout)...); v != false {
					t.Errorf("%s within %v: %v", op, timeout, v)
				}
			}
		}

		eventually(t, s, "nobody waits", waitingRequests(s, 0))
	})
}

// A client's locks are released when it disconnects or hangs.
func TestLock_ReleasedOnClientLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Long pauses of the loop itself do not count toward the TTL.
		s := start(t, func(s *Options) { s.ClientGrace, s.ClientTTL = time.Millisecond, 3*time.Second })
		holder, waiter := newClient(t, s, "holder"), newClient(t, s, "waiter")
		a := newRequester(t, s)
		a.must("semaphore_register", "name", "l", "max_leases", 1, "client", "holder")
		a.must("semaphore_acquire", "name", "l", "lease_id", "a", "client", "holder")
		a.must("multi_lock_acquire", "locks", []string{"x", "y"}, "id", "m", "client", "holder")

		alive, end := context.WithCancel(t.Context())
		beats := make(chan struct{})
		go func() { // stopped below
			defer close(beats)

			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()

			for alive.Err() == nil {
				waiter.send(&wire.HeartbeatClient{})
				select {
				case <-tick.C:
				case <-alive.Done():
				}
			}
		}()
		defer func() {
			end()
			<-beats
		}()

		next := a.start(t.Context(), "semaphore_acquire", "name", "l", "lease_id", "b", "client", "waiter")
		multi := a.start(t.Context(), "multi_lock_acquire", "locks", []string{"y"}, "id", "n", "client", "waiter")

		_ = holder // stops sending heartbeats
		if v, w := a.wait(next), a.wait(multi); v != true || w != true {
			t.Fatalf("the next in line got %v and %v", v, w)
		}
		if _, err := a.ask(t.Context(), "semaphore_release", "name", "l", "lease_id", "b", "client", "holder"); err == nil {
			t.Error("a client whose session is over may go on")
		}
		if _, err := a.ask(t.Context(), "semaphore_release", "name", "l", "lease_id", "a", "client", "waiter"); err == nil {
			t.Error("a second release is no error")
		}
	})
}

// A client created inside a task is removed together with its worker, without a grace period.
func TestLock_ReleasedOnWorkerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(s *Options) { s.ClientGrace = time.Hour })
		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)
		c := dial(t, s)
		if err := c.Send(&wire.RegisterClient{Client: "task", Worker: address}); err != nil {
			t.Fatal(err)
		}

		if _, err := c.Recv(); err != nil {
			t.Fatal(err)
		}

		a := newRequester(t, s)
		a.must("semaphore_register", "name", "l", "max_leases", 1, "client", "task")
		a.must("semaphore_acquire", "name", "l", "lease_id", "a", "client", "task")
		next := a.start(t.Context(), "semaphore_acquire", "name", "l", "lease_id", "b")
		eventually(t, s, "it waits", waitingRequests(s, 1))

		w.stop()
		if v := a.wait(next); v != true {
			t.Fatalf("the next in line got %v", v)
		}
	})
}

func TestSemaphore_Metrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(s *Options) { s.DashboardAddress = "127.0.0.1:0" })
		a := newRequester(t, s)
		for _, name := range []any{"l", 1, "1", "\xff"} {
			a.must("semaphore_register", "name", name, "max_leases", 2)
		}

		a.must("semaphore_acquire", "name", "l", "lease_id", "a")
		a.must("semaphore_acquire", "name", "l", "lease_id", "b")
		a.must("semaphore_release", "name", "l", "lease_id", "b")

		_, text := get(t, s, "/metrics")
		for _, want := range []string{
			`dask_semaphore_max_leases{name="l"} 2`, `dask_semaphore_active_leases{name="l"} 1`,
			`dask_semaphore_pending_leases{name="l"} 0`, `dask_semaphore_acquire_total{name="l"} 2`,
			`dask_semaphore_release_total{name="l"} 1`, `dask_semaphore_average_pending_lease_time_s{name="l"} `,
			`dask_semaphore_max_leases{name="1"} 2`,
		} {
			if !strings.Contains(text, want) {
				t.Errorf("no line %s", want)
			}
		}
	})
}

// Items that a client took but never received go back to the front of the queue, in
// order. Acknowledged items do not.
func TestQueue_RequeuesUndeliveredFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		a := newRequester(t, s)
		a.must("queue_create", "name", "q")

		for _, item := range []int{1, 2, 3, 4} {
			a.must("queue_put", "name", "q", "data", item)
		}

		take := func(batch any) *wire.Conn {
			t.Helper()

			c := dial(t, s)
			m, err := wire.NewRequest("queue_get", "name", "q", "batch", batch, "confirm", true)
			if err == nil {
				_, err = c.CallRaw(m)
			}
			if err != nil {
				t.Fatal(err)
			}
			return c
		}

		size := func(n int) func() bool {
			return func() bool { return mustRequest(t, s, "queue_qsize", "name", "q") == int64(n) }
		}

		start := func(n int) {
			t.Helper()
			for end := time.Now().Add(testTimeout); !size(n)(); {
				if time.Now().After(end) {
					t.Fatalf("there are not %d items", n)
				}
			}
		}

		c := take(2)
		start(2)
		_ = c.Close()
		start(4)
		c = take(nil)

		if err := c.SendValue("OK"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.CallRaw(&wire.UnknownMsg{Name: "check_idle"}); err != nil { // the next request acknowledges the response
			t.Fatal(err)
		}

		_ = c.Close()
		for _, want := range []int64{2, 3, 4} {
			if got, _ := a.must("queue_get", "name", "q").(map[string]any); got["value"] != want {
				t.Errorf("got %v, want %d", got["value"], want)
			}
		}
		if !size(0)() {
			t.Error("the confirmed item is back")
		}
	})
}

// gdask clients create semaphores without a lease timeout.
func TestSemaphore_SchedulerLeaseTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.LeaseTimeout, set.Coord.CheckInterval = time.Millisecond, time.Nanosecond })
		a := newRequester(t, s)
		a.must("semaphore_register", "name", "default", "max_leases", 1)
		a.must("semaphore_register", "name", "own", "max_leases", 1, "lease_timeout", "1 h")

		for _, name := range []string{"default", "own"} {
			a.must("semaphore_acquire", "name", name, "lease_id", "of nobody")
		}
		eventually(t, s, "one lease ends, and the other stays", func() bool {
			f := s.loop.Session().CoordinationMachine().Semaphores()
			return len(f) == 2 && f[0].Active == 0 && f[1].Active == 1
		})
	})
}
