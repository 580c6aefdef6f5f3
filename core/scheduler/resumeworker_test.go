package scheduler

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// resumableWorker is a fake worker that has been assigned task "a".
type resumableWorker struct {
	*peer
	listener *comm.Listener
	address  string
	client   *peer
	task     *wire.ComputeTask
}

func startResumableWorker(t *testing.T) *resumableWorker {
	t.Helper()
	s := start(t, nil)
	listener, err := s.options.Transports.Listen(t.Context(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })

	w := &resumableWorker{listener: listener, address: listener.ContactAddress(), client: newClient(t, s, "c")}
	w.peer, _ = register(t, s, &wire.RegisterWorker{
		Address: w.address, Status: "running", NThreads: 1, Runtimes: []string{"go"}, ServerID: "1", Stream: "s",
	})

	w.client.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
	w.task = next[*wire.ComputeTask](w.peer)
	return w
}

// resume reconnects as if no message had arrived, and checks the status of the reply.
func (w *resumableWorker) resume(attempt int64, want string) *peer {
	w.t.Helper()
	p := &peer{t: w.t, s: w.s, name: w.name, conn: dial(w.t, w.s)}
	if err := p.conn.Send(&wire.ResumeWorker{Address: w.address, Stream: "s", Attempt: attempt}); err != nil {
		w.t.Fatal(err)
	}

	var reply wire.RegisterWorkerReply
	if err := p.conn.RecvValue(&reply); err != nil || reply.Status != want {
		w.t.Fatalf("got %q, %v; want %q", reply.Status, err, want)
	}
	p.run()
	return p
}

func (w *resumableWorker) disconnect() {
	_ = w.conn.Close()
	synctest.Wait()
}

func TestResumeWorker_ContinuesRun(t *testing.T) {
	for _, noticed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := startResumableWorker(t)
			if noticed {
				w.disconnect()
			}

			p := w.resume(2, "OK")
			w.resume(1, "missing")
			if again := next[*wire.ComputeTask](p); again.RunID != w.task.RunID {
				t.Errorf("got run %d, want %d", again.RunID, w.task.RunID)
			}

			p.send(finish(w.task))
			next[*wire.KeyInMemory](w.client)
		})
	}
}

func TestResumeWorker_RefusedConnectionConfirmsExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startResumableWorker(t)
		_ = w.listener.Close()
		w.disconnect()
		w.resume(1, "missing")
	})
}

func TestResumeWorker_LearnsOfMissedClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startResumableWorker(t)
		w.disconnect()
		mustRequest(t, w.s, "restart_workers", "workers", []string{w.address}, "wait_for_workers", false)
		w.resume(1, "closed")
	})
}

func TestGather_RepeatsInterruptedTransferOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		var requests atomic.Int64
		address := servePeer(t, s, func(string) any {
			requests.Add(1)
			return nil
		})
		w, _ := register(t, s, &wire.RegisterWorker{Address: address, Status: "running", NThreads: 1, Runtimes: []string{"go"}})

		client := newClient(t, s, "c")
		client.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		w.send(finish(next[*wire.ComputeTask](w)))
		next[*wire.KeyInMemory](client)

		mustRequest(t, s, "gather", "keys", []string{"a"})
		if n := requests.Load(); n != 2 {
			t.Errorf("the worker got %d requests, want 2", n)
		}
	})
}

func TestGather_WaitsForAbsentHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startResumableWorker(t)
		w.send(finish(w.task))
		next[*wire.KeyInMemory](w.client)
		w.disconnect()

		begin := time.Now()
		reply := mustRequest(t, w.s, "gather", "keys", []string{"a"})
		if waited := time.Since(begin); waited < w.s.options.WorkerGrace {
			t.Errorf("got %v after %v", reply, waited)
		}
	})
}
