package scheduler

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// serveNanny starts a fake nanny that handles only the kill request.
func serveNanny(t *testing.T, s *Scheduler, kill func(d *dataServer) any) string {
	t.Helper()

	l, err := s.options.Transports.Listen(context.Background(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	d := &dataServer{t: t, s: s, l: l}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}

			wg.Go(func() {
				c, err := wire.NewConn(context.Background(), nc, wire.Settings{})
				if err != nil {
					return
				}
				defer func() { _ = c.Close() }()

				for {
					in, err := c.Recv()
					if err != nil || len(in.Msgs) == 0 {
						return
					}
					if in.Msgs[0].Op() != "kill" || c.SendValue(kill(d)) != nil {
						return
					}
				}
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		_ = s.Close(context.Background())
		wg.Wait()
	})
	return l.ContactAddress()
}

// newWorkerWithNanny registers a worker with a nanny. On kill, the nanny registers a new
// worker at the address successor and closes replaced.
func newWorkerWithNanny(t *testing.T, s *Scheduler, address, successor string) (replaced <-chan struct{}) {
	t.Helper()

	var nanny string
	reg := func(address string) *wire.RegisterWorker {
		return &wire.RegisterWorker{
			Address:  address,
			Status:   "running",
			NThreads: 1,
			Nanny:    wire.StringOpaque(nanny),
			Name:     wire.StringOpaque("w-" + nanny),
		}
	}

	var once sync.Once
	joined := make(chan *peer, 1)
	done := make(chan struct{})
	nanny = serveNanny(t, s, func(*dataServer) any {
		once.Do(func() {
			defer close(done)
			_ = (<-joined).conn.Close()
			eventually(t, s, "end of the old worker", func() bool { return s.loop.Session().Worker(address) == nil })
			if successor != "" {
				register(t, s, reg(successor))
			}
		})
		return nil
	})

	old, _ := register(t, s, reg(address))
	joined <- old
	return done
}

func TestRestart_ReplacesWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newWorkerWithNanny(t, s, "tcp://127.0.0.1:1001", "tcp://127.0.0.1:2001")
		newWorkerWithNanny(t, s, "tcp://127.0.0.1:1002", "tcp://127.0.0.1:2002")
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		eventually(t, s, "the task is known", func() bool { return len(s.loop.Machine().Keys()) == 1 })

		mustRequest(t, s, "restart") // the task is forgotten, not rerun
		next[*wire.Restart](c)

		got := mustRequest(t, s, "identity", "n_workers", -1).(map[string]any)["workers"].(map[string]any)
		if len(got) != 2 || got["tcp://127.0.0.1:2001"] == nil || got["tcp://127.0.0.1:2002"] == nil {
			t.Errorf("workers after the restart: %v", got)
		}

		var tasks int
		if err := s.loop.Do(t.Context(), func() { tasks = len(s.loop.Machine().Keys()) }); err != nil || tasks > 0 {
			t.Errorf("%d tasks are left, %v", tasks, err)
		}
	})
}

func TestRestart_WaitsForPluginSetup(t *testing.T) {
	for _, op := range []string{"restart", "restart_workers"} {
		t.Run(op, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, nil)
				killed := make(chan struct{})
				nanny := wire.StringOpaque(serveNanny(t, s, func(*dataServer) any {
					close(killed)
					return nil
				}))
				register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1001", Status: "running", NThreads: 1, Nanny: nanny})

				done := make(chan struct{})
				go func() {
					defer close(done)
					mustRequest(t, s, op)
				}()
				<-killed
				synctest.Wait()

				successor, _ := register(t, s,
					&wire.RegisterWorker{Address: "tcp://127.0.0.1:2001", Status: "init", NThreads: 1, Nanny: nanny})
				synctest.Wait()
				select {
				case <-done:
					t.Fatal("the request returned while the new worker was setting up its plugins")
				default:
				}

				successor.send(&wire.WorkerStatusChange{Status: "running"})
				<-done
			})
		})
	}
}

func TestRestartWorkers_ResultPerWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const back, gone, bare = "tcp://127.0.0.1:1001", "tcp://127.0.0.1:1002", "tcp://127.0.0.1:1003"
		s := start(t, nil)
		newWorkerWithNanny(t, s, back, "tcp://127.0.0.1:2001")
		newWorkerWithNanny(t, s, gone, "")
		newWorker(t, s, bare, 1)
		newWorker(t, s, "tcp://127.0.0.1:1004", 1) // not in the request, so it is kept

		fields := []any{"workers", []string{back, gone, bare}, "timeout", "2 s", "on_error", "return"}
		got := mustRequest(t, s, "restart_workers", fields...).(map[string]any)
		if got[back] != "OK" || got[gone] != "timed out" || got[bare] != "removed" || len(got) != 3 {
			t.Errorf("got %v", got)
		}
	})
}

func TestRestart_ReportsLateWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newWorkerWithNanny(t, s, "tcp://127.0.0.1:1001", "")
		newWorker(t, s, "tcp://127.0.0.1:1003", 1)

		_, err := request(t, s, "restart", "timeout", "1 s")
		for _, want := range []string{"Waited for 2 workers", "2 have not returned", "tcp://127.0.0.1:1001 (nanny",
			"after 1s", "without a nanny", "tcp://127.0.0.1:1003"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v does not say %q", err, want)
			}
		}
	})
}

// A nanny can fail to kill its worker.
func TestRestart_NannyError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		nanny := serveNanny(t, s, func(*dataServer) any { return wire.FailureOf(context.DeadlineExceeded) })
		register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1001",
			Status:   "running",
			NThreads: 1,
			Nanny:    wire.StringOpaque(nanny),
		})

		if _, err := request(t, s, "restart"); err == nil ||
			!strings.Contains(err.Error(), "failed to restart worker tcp://127.0.0.1:1001: kill on "+nanny) {
			t.Errorf("got %v", err)
		}
	})
}

// The scheduler removes a worker that stops sending heartbeats and asks its nanny for a
// replacement.
func TestWorkerTTL_NannyReplacesWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.GDaskWorkerTTL = 300 * time.Millisecond })
		replaced := newWorkerWithNanny(t, s, "tcp://127.0.0.1:1001", "tcp://127.0.0.1:2001")
		select {
		case <-replaced: // the replacement has registered
		case <-time.After(testTimeout):
			t.Fatal("the nanny was not asked")
		}
	})
}

// This holds regardless of what the worker reports before exiting.
func TestRestart_ExitIsExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s := start(t, func(set *Options) { set.State.AllowedFailures = 0 })
		var w *peer
		nanny := serveNanny(t, s, func(*dataServer) any {
			w.send(&wire.WorkerStatusChange{Status: "paused"}, &wire.WorkerStatusChange{Status: "running"}, &wire.LogEvent{
				Topic: wire.StringOpaque("said"),
				Msg:   wire.StringOpaque("all"),
			})
			eventually(t, s, "what it says is heard", func() bool { return len(s.loop.Topics().Events("said")["said"]) == 1 })

			w.stop()
			eventually(t, s, "end of the worker", func() bool { return s.loop.Session().Worker(address) == nil })
			return nil
		})

		w, _ = register(t, s, &wire.RegisterWorker{
			Address:  address,
			Status:   "running",
			NThreads: 1,
			Nanny:    wire.StringOpaque(nanny),
			Runtimes: []string{"go"},
		})

		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
		next[*wire.ComputeTask](w)
		mustRequest(t, s, "restart_workers", "timeout", "1 s", "on_error", "return")

		var x state.TaskInfo
		if err := s.loop.Do(t.Context(), func() { x, _ = s.loop.Machine().Task(wire.StrKey("x")) }); err != nil {
			t.Fatal(err)
		}
		if x.Suspicious != 0 || x.State == state.Erred {
			t.Errorf("x is %v, blamed for %d deaths", x.State, x.Suspicious)
		}
	})
}

func TestRestart_RollingOutlastsTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s := start(t, nil)
		newWorkerWithNanny(t, s, address, "tcp://127.0.0.1:2001")
		task := noop("a")
		task.Runtime = "python"
		newClient(t, s, "c").send(&wire.UpdateGraph{Tasks: []wire.TaskDef{task}, Keys: keysOf("a")})
		synctest.Wait()

		begin := time.Now()
		reply := mustRequest(t, s, "restart_workers", "rolling", true, "timeout", 5.0).(map[string]any)
		waited := time.Since(begin)
		if waited < 5*time.Second || reply[address] != "OK" || reply["gdask_interrupted"] != `{"`+address+`":{"tasks":["a"]}}` {
			t.Errorf("after %v: %v", waited, reply)
		}
	})
}

func TestRestart_RollingLeavesAbsentWorkerInService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		address := servePeer(t, s, func(string) any { return nil })
		w, _ := register(t, s, &wire.RegisterWorker{
			Address: address, Status: "running", NThreads: 1, ServerID: "1", Nanny: wire.StringOpaque("tcp://127.0.0.1:1"),
		})
		_ = w.conn.Close()
		synctest.Wait()

		mustRequest(t, s, "restart_workers", "rolling", true, "timeout", 2.0, "on_error", "return")
		eventually(t, s, "the worker is in service", func() bool { return s.loop.Machine().Duty(address) == state.Running })
	})
}
