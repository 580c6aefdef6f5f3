package scheduler

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestTasks_ReportResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a"), noop("b", "a")}, Keys: keysOf("b")})

		for _, want := range []string{"a", "b"} {
			m := next[*wire.ComputeTask](w)
			if m.Key.String() != want || m.RunSpec.Text() != "spec of "+want {
				t.Fatalf("asked to compute %v with %q, want %s", m.Key, m.RunSpec.Text(), want)
			}
			w.send(finish(m))
		}

		if m := next[*wire.KeyInMemory](c); m.Key.String() != "b" {
			t.Fatalf("told of %v, want b", m.Key)
		}
		if m := next[*wire.FreeKeys](w); m.Keys[0].String() != "a" {
			t.Fatalf("the input was not freed: %v", m.Keys)
		}

		c.send(&wire.ClientReleasesKeys{Client: "c", Keys: keysOf("b")})
		if m := next[*wire.FreeKeys](w); m.Keys[0].String() != "b" {
			t.Fatalf("the result was not freed: %v", m.Keys)
		}
	})
}

func TestTasks_ReportErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})

		m := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{
			Key:           m.Key,
			RunID:         m.RunID,
			Status:        "error",
			ExceptionText: "broken",
			Exception:     wire.StringOpaque("broken"),
		})

		if e := next[*wire.TaskErred](c); e.ExceptionText != "broken" || e.Exception.Text() != "broken" {
			t.Fatalf("told %+v", e)
		}
	})
}

func TestTasks_RescheduledOnWorkerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w1 := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		next[*wire.ComputeTask](w1)

		w2 := newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		_ = w1.conn.Close()
		w2.send(finish(next[*wire.ComputeTask](w2)))
		next[*wire.KeyInMemory](c)
	})
}

func TestRegisterWorker_ReplyPrecedesStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		eventually(t, s, "the graph is there", func() bool { return len(s.loop.Machine().Keys()) == 1 })

		w, reply := register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1001",
			Status:   "running",
			NThreads: 1,
			Runtimes: []string{"go"},
		})
		if reply["status"] != "OK" || reply["heartbeat-interval"] != 0.5 || reply["worker-plugins"] == nil {
			t.Fatalf("reply %v", reply)
		}
		next[*wire.ComputeTask](w)
	})
}

func TestRegisterWorker_DuplicateName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		m := wire.RegisterWorker{Address: "tcp://127.0.0.1:1001", Name: wire.StringOpaque("twin"), Status: "running", NThreads: 1}
		first := m
		register(t, s, &first)
		second := m
		second.Address = "tcp://127.0.0.1:1002"

		p, reply := register(t, s, &second)
		text, _ := reply["message"].(string)
		if reply["status"] != "error" || !strings.Contains(text, "twin") {
			t.Fatalf("reply %v", reply)
		}

		p.waitClosed()
		eventually(t, s, "only the first is there", func() bool { return s.loop.Session().NumWorkers() == 1 })
	})
}

func TestHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
		defer func() { _ = pool.Close() }()

		for address, want := range map[string]string{"tcp://127.0.0.1:1001": "OK", "tcp://127.0.0.1:9": "missing"} {
			var r wire.HeartbeatReply
			if err := pool.Call(ctx, s.Address(), &wire.HeartbeatWorker{Address: address, Metrics: wire.Metrics{Memory: 77}}, &r); err != nil {
				t.Fatal(err)
			}
			if r.Status != want {
				t.Errorf("%s: status %q, want %q", address, r.Status, want)
			}
		}

		eventually(t, s, "the metrics are kept", func() bool {
			return s.loop.Session().Worker("tcp://127.0.0.1:1001").Metrics.Memory == 77
		})
	})
}

// Dask workers log that the scheduler does not know them when a heartbeat returns
// "missing", so that status is reserved for workers that have exited.
func TestHeartbeats_RetiredWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s := start(t, nil)
		w := newWorker(t, s, address, 1)

		if err := s.loop.Do(t.Context(), func() { s.loop.Session().Worker(address).GDask = false }); err != nil {
			t.Fatal(err)
		}

		mustRequest(t, s, "retire_workers", "workers", []string{address}, "close_workers", true)
		next[*wire.CloseWorker](w)
		pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
		defer func() { _ = pool.Close() }()

		for _, want := range []string{"OK", "missing"} {
			var r wire.HeartbeatReply
			if err := pool.Call(t.Context(), s.Address(), &wire.HeartbeatWorker{Address: address}, &r); err != nil ||
				r.Status != want {
				t.Errorf("status %q, %v, want %q", r.Status, err, want)
			}
			w.stop()
			eventually(t, s, "the worker has ended", func() bool { return !s.loop.IsRetired(address) })
		}
	})
}

// A removed worker gets the same response. It has to register again, because a heartbeat
// does not add it back.
func TestHeartbeats_UnknownWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s := start(t, nil)
		beat := func(want string) {
			t.Helper()

			pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
			defer func() { _ = pool.Close() }()

			var r wire.HeartbeatReply
			if err := pool.Call(t.Context(), s.Address(), &wire.HeartbeatWorker{Address: address}, &r); err != nil ||
				r.Status != want {
				t.Errorf("status %q, %v, want %q", r.Status, err, want)
			}
		}
		beat("missing")

		w := newWorker(t, s, address, 1)
		beat("OK")
		w.stop()
		eventually(t, s, "the end of the worker", func() bool { return s.loop.Session().Worker(address) == nil })

		beat("missing")

		if err := s.loop.Do(t.Context(), func() {
			if n := s.loop.Session().NumWorkers(); n != 0 {
				t.Errorf("%d workers", n)
			}
		}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestWorkerTTL_RemovesOnlySilentWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		frozen := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		next[*wire.ComputeTask](frozen)
		const other = "tcp://127.0.0.1:1002"
		alive := newWorker(t, s, other, 1)

		silent := func(address string, since time.Duration) {
			t.Helper()
			if err := s.loop.Do(t.Context(), func() { s.loop.Session().Worker(address).SetLastSeen(time.Now().Add(-since)) }); err != nil {
				t.Fatal(err)
			}
		}
		silent(other, time.Minute) // it may just be busy
		sent := time.Now().UnixNano()

		alive.send(&wire.KeepAlive{})
		eventually(t, s, "a sign of life counts", func() bool {
			return s.loop.Session().Worker(other).LastSeen().UnixNano() >= sent
		})

		silent("tcp://127.0.0.1:1001", time.Hour)
		frozen.waitClosed()
		alive.send(finish(next[*wire.ComputeTask](alive)))
		next[*wire.KeyInMemory](c)
	})
}

func TestClient_FrozenIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) {
			set.Wire.WriteTimeout = 2 * time.Second
			set.ClientGrace = -1
		})

		frozen := dial(t, s) // stops reading after it registers
		if err := frozen.Send(&wire.RegisterClient{Client: "frozen"}); err != nil {
			t.Fatal(err)
		}

		if _, err := frozen.Recv(); err != nil {
			t.Fatal(err)
		}
		if err := frozen.SendBatch([]wire.Msg{&wire.SubscribeTopic{Topic: "x", Client: "frozen"}}); err != nil {
			t.Fatal(err)
		}
		eventually(t, s, "the subscription is there", func() bool { return s.loop.Topics().NumSubscribers("x") == 1 })

		c := newClient(t, s, "c")
		large := wire.BytesOpaque(make([]byte, 1<<16))
		for range 600 {
			c.send(&wire.LogEvent{Topic: wire.StringOpaque("x"), Msg: large})
		}
		eventually(t, s, "the frozen client is forgotten", func() bool { return s.loop.Session().Client("frozen") == nil })

		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		w.send(finish(next[*wire.ComputeTask](w)))
		next[*wire.KeyInMemory](c)
	})
}

func TestClient_ReconnectsWithinGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.ClientGrace = time.Minute })
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})

		m := next[*wire.ComputeTask](w)
		_ = c.conn.Close()
		eventually(t, s, "the client is away", func() bool { return s.loop.Session().Client("c").Link() == nil })

		w.send(finish(m))
		eventually(t, s, "the result is there", func() bool { return len(s.loop.Machine().HasWhat("tcp://127.0.0.1:1001")) == 1 })

		back := newClient(t, s, "c")
		back.send(&wire.ClientDesiresKeys{Client: "c", Keys: keysOf("a")})
		if m := next[*wire.KeyInMemory](back); m.Key.String() != "a" {
			t.Fatalf("told of %v", m.Key)
		}
	})
}

func TestClient_RemovedAfterGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.ClientGrace = time.Millisecond })
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		w.send(finish(next[*wire.ComputeTask](w)))
		next[*wire.KeyInMemory](c)
		_ = c.conn.Close()
		next[*wire.FreeKeys](w)
	})
}

// A task's client may still be connected when its worker exits, for example if the task
// was cancelled.
func TestClient_LossWarnsOnlyIfResumable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lockedBuffer
		s := start(t, func(o *Options) {
			withLog(&log)(o)
			o.ClientGrace = time.Hour
		})

		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)

		lose := func(id string) {
			c := dial(t, s)
			if err := c.Send(&wire.RegisterClient{Client: id, Worker: address}); err != nil {
				t.Fatal(err)
			}

			if _, err := c.Recv(); err != nil {
				t.Fatal(err)
			}

			_ = c.Close()
			eventually(t, s, id+" is away", func() bool { return s.loop.Session().Client(id).Link() == nil })
		}
		lose("of-a-running-worker")
		w.send(&wire.WorkerStatusChange{Status: "closing"})
		eventually(t, s, "the worker closes", func() bool { return s.loop.Session().Worker(address).Status == "closing" })

		lose("of-a-closing-worker")
		w.stop()
		eventually(t, s, "the worker has left", func() bool { return s.loop.Session().Worker(address) == nil })

		lose("of-a-worker-that-has-left")
		if text := log.String(); strings.Count(text, "client connection lost") != 1 ||
			!strings.Contains(text, "client=of-a-running-worker") {
			t.Error(text)
		}
	})
}

func TestClose_NotifiesPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		if err := s.Close(ctx); err != nil {
			t.Fatal(err)
		}

		<-s.Done()
		if m := next[*wire.CloseWorker](w); m.Reason != "scheduler-close" {
			t.Errorf("reason %q", m.Reason)
		}

		next[*wire.CloseStream](w)
		next[*wire.CloseStream](c)
		short, cancelShort := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancelShort()

		if nc, err := s.options.Transports.Dial(short, s.Address()); err == nil {
			_ = nc.Close()
			t.Error("a closed scheduler takes connections")
		}
	})
}

// A Dask worker logs an error if a heartbeat fails, and a Dask client reconnects when its stream closes.
func TestClose_ServesDaskWorkersUntilTheyLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := &peer{t: t, s: s, name: "Dask worker", conn: dialAsDask(t, s)}
		if err := w.conn.Send(&wire.RegisterWorker{Address: "tcp://127.0.0.1:1001", Status: "running", NThreads: 1}); err != nil {
			t.Fatal(err)
		}
		w.run()
		synctest.Wait()

		closed := make(chan error, 1)
		go func() { closed <- s.Close(t.Context()) }()

		next[*wire.CloseWorker](w)
		synctest.Wait()
		mustRequest(t, s, "identity")

		late := dial(t, s)
		if err := late.Send(&wire.RegisterClient{Client: "late"}); err != nil {
			t.Fatal(err)
		}
		if in, err := late.Recv(); err == nil {
			t.Errorf("a closing scheduler answered a registration with %v", in.Msgs)
		}

		w.stop()
		synctest.Wait()
		if len(closed) == 0 {
			t.Error("Close still waits after the worker has left")
		}
	})
}

// registeringConn registers over a pipe, so the scheduler's reply blocks until the test
// reads it.
func registeringConn(t *testing.T, s *Scheduler, m wire.Msg) *wire.Conn {
	t.Helper()

	near, far := net.Pipe()
	s.serveConn(far)

	c, err := wire.NewConn(t.Context(), near, wire.Settings{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })

	if err := c.Send(m); err != nil {
		t.Fatal(err)
	}
	return c
}

// Otherwise they would treat the closed connection as a failure and try to reconnect.
func TestClose_NotifiesRegisteringPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.Security.AllowUnauthenticated = true }) // a pipe has no peer credentials
		const address = "tcp://127.0.0.1:1001"
		worker := registeringConn(t, s,
			&wire.RegisterWorker{Address: address, Status: "running", NThreads: 1, Runtimes: []string{"go"}})
		client := registeringConn(t, s, &wire.RegisterClient{Client: "c"})
		eventually(t, s, "both are known", func() bool {
			return s.loop.Session().Worker(address) != nil && s.loop.Session().Client("c") != nil
		})
		closed := make(chan error, 1)
		go func() { closed <- s.Close(t.Context()) }()
		eventually(t, s, "the scheduler says that it closes", func() bool {
			return s.loop.Session().Worker(address).ExpectedExit
		})

		if in, err := worker.Recv(); err != nil || len(in.Msgs) > 0 {
			t.Fatalf("registration of the worker: %v, %v", in, err)
		}
		if in, err := worker.Recv(); err != nil || in.Msgs[0].Op() != (&wire.CloseWorker{}).Op() {
			t.Errorf("the worker heard %v, %v; it should hear that it is to close", in, err)
		}
		if in, err := client.Recv(); err != nil || in.Msgs[0].Op() != (&wire.StreamStart{}).Op() {
			t.Fatalf("registration of the client: %v, %v", in, err)
		}
		if in, err := client.Recv(); err != nil || in.Msgs[0].Op() != (&wire.CloseStream{}).Op() {
			t.Errorf("the client heard %v, %v; it should hear that the stream closes", in, err)
		}
		_, _ = worker.Recv() // end of stream
		if err := <-closed; err != nil {
			t.Error(err)
		}
	})
}

func TestListen_AllAddresses(t *testing.T) {
	useSockets(t)
	dir := t.TempDir()
	s := start(t, func(set *Options) {
		set.Listen = []string{"tcp://127.0.0.1:0", "unix://" + dir + "/s", "memory://"}
	})
	if n := len(s.Addresses()); n != 3 {
		t.Fatalf("%d addresses", n)
	}

	for _, a := range s.Addresses() {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
		m, err := wire.NewRequest("identity")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pool.CallRaw(ctx, a, m); err != nil {
			t.Errorf("%s: %v", a, err)
		}

		_ = pool.Close()
		cancel()
	}
}

func TestListen_InvalidAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		set := s.options
		set.Listen = []string{s.Address()}

		other, err := New(set)
		if err != nil {
			t.Fatal(err)
		}
		if err := other.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "already in use") {
			t.Fatalf("error %v", err)
		}
		<-other.Done()
	})
}

func TestOptions_RequireTransports(t *testing.T) {
	if _, err := New(Options{}); err == nil {
		t.Fatal("no error")
	}
}

func TestIdleTimeout_ClosesScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.IdleTimeout = 300 * time.Millisecond })
		select {
		case <-s.Done():
		case <-time.After(testTimeout):
			t.Fatal("the scheduler that nobody uses has not ended")
		}
	})
}
