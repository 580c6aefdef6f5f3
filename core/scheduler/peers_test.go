package scheduler

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// shortTimeouts sets short timeouts for worker and nanny requests. Use it in a synctest
// bubble, where a responsive peer cannot miss them.
func shortTimeouts(set *Options) {
	set.RequestTimeout = time.Second
	set.ConnectTimeout = time.Second
}

// listenFrozen starts a listener that accepts connections but never responds. Each
// connection is signaled on taken.
func listenFrozen(t *testing.T, s *Scheduler) (address string, taken <-chan struct{}) {
	t.Helper()

	l, err := s.options.Transports.Listen(t.Context(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	var held []net.Conn
	note := make(chan struct{}, 100)
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			held = append(held, nc)
			note <- struct{}{}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
		for _, nc := range held {
			_ = nc.Close()
		}
	})
	return l.ContactAddress(), note
}

// A broadcast has no timeout because it may start long-running work. It waits until the
// hung worker is removed, then returns the other responses.
func TestBroadcast_FrozenWorkerRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		address, taken := listenFrozen(t, s)
		frozen := newWorker(t, s, address, 1)
		d, _ := serveData(t, s, nil)

		var out map[string]any
		done := make(chan struct{})
		go func() {
			defer close(done)
			v, err := request(t, s, "broadcast", "msg", message.OrderedMap{{"op", "echo"}, {"text", "hi"}}, "on_error", "return")
			if err != nil {
				t.Error(err)
			}
			out, _ = v.(map[string]any)
		}()

		<-taken
		_ = frozen.conn.Close()

		<-done
		if other, _ := out[d.l.ContactAddress()].(map[string]any); len(out) != 2 || other["text"] != "hi" {
			t.Fatalf("broadcast %v", out)
		}

		shown, _ := out[address].(string) // bytes are base64-encoded
		if text, err := base64.StdEncoding.DecodeString(shown); err != nil ||
			!strings.HasPrefix(string(text), "cdistributed.comm.core\nCommClosedError\n") {
			t.Errorf("instead of the frozen worker's answer %q: %v", text, err)
		}
	})
}

// A hung nanny must not block a restart forever.
func TestRestart_FrozenNanny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortTimeouts)
		address, _ := listenFrozen(t, s)
		register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1001",
			Status:   "running",
			NThreads: 1,
			Nanny:    wire.StringOpaque(address),
		})

		if _, err := request(t, s, "restart"); err == nil || !strings.Contains(err.Error(), address) {
			t.Errorf("error %v does not name the nanny at %s", err, address)
		}
	})
}

func TestBroadcast_NamedWorkersAndHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d1, _ := serveData(t, s, nil)
		d2, _ := serveData(t, s, nil)
		echo := message.OrderedMap{{"op", "echo"}}
		for name, c := range map[string]struct {
			fields []any
			want   int
		}{
			"by address":        {[]any{"workers", []string{d1.l.ContactAddress()}}, 1},
			"by name":           {[]any{"workers", []string{"name of " + d2.l.ContactAddress()}}, 1},
			"by host":           {[]any{"hosts", []string{"127.0.0.1"}}, 2},
			"twice":             {[]any{"hosts", []string{"127.0.0.1"}, "workers", []string{d1.l.ContactAddress()}}, 2},
			"nobody":            {[]any{"workers", []string{"nobody"}}, 0},
			"an empty list":     {[]any{"workers", []string{}}, 0},
			"nannies":           {[]any{"nanny", true}, 0},
			"nannies of a host": {[]any{"hosts", []string{"127.0.0.1"}, "nanny", true}, 0},
		} {
			out, _ := mustRequest(t, s, "broadcast", append(c.fields, "msg", echo)...).(map[string]any)
			if len(out) != c.want {
				t.Errorf("%s: %d answers, want %d", name, len(out), c.want)
			}
		}

		_, err := request(t, s, "proxy", "msg", echo, "worker", "nobody")
		if e, ok := errors.AsType[*wire.RemoteError](err); !ok || !strings.Contains(err.Error(), `no worker "nobody"`) ||
			!strings.Contains(string(e.Exception.Raw), "cbuiltins\nOSError\n") { // or the client's actor hangs
			t.Errorf("error %v", err)
		}
	})
}

func TestLogs_FromWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortTimeouts)
		address, _ := listenFrozen(t, s)
		newWorker(t, s, address, 1)
		d, _ := serveData(t, s, nil)
		out, _ := mustRequest(t, s, "worker_logs", "n", 3).(map[string]any)
		if lines, _ := out[d.l.ContactAddress()].([]any); len(out) != 1 || len(lines) != 1 {
			t.Errorf("logs %v; those of the workers that answer", out)
		}
	})
}

// The scheduler keeps running after a malformed request.
func TestRequests_Malformed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newWorker(t, s, "tcp://127.0.0.1:1001", 1)

		for _, c := range []struct {
			op     string
			fields []any
			want   string
		}{
			{"broadcast", []any{"msg", 5}, "field msg"},
			{"broadcast", []any{"msg", message.OrderedMap{{"no", "op"}}}, "missing the op field"},
			{"broadcast", []any{"msg", message.OrderedMap{{"op", "x"}}, "workers", message.OrderedMap{}}, "workers"},
			{"broadcast", []any{"msg", message.OrderedMap{{"op", "x"}}, "hosts", message.OrderedMap{}}, "hosts"},
			{"proxy", []any{"msg", "x"}, "field msg"},
			{"retry", []any{"keys", []any{nil}}, "keys"},
			{"get_story", []any{"keys_or_stimuli", message.OrderedMap{}}, "keys_or_stimuli"},
			{"add_keys", []any{"keys", message.OrderedMap{}}, "keys"},
			{"who_has", []any{"keys", []any{nil}}, "keys"},
			{"worker_logs", []any{"workers", message.OrderedMap{}}, "workers"},
			{"retire_workers", []any{"workers", message.OrderedMap{}}, "workers"},
		} {
			_, err := request(t, s, c.op, c.fields...)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s %v: error %v, want %q", c.op, c.fields, err, c.want)
			}
		}

		if n := mustRequest(t, s, "ncores").(map[string]any); len(n) != 1 {
			t.Errorf("ncores %v", n)
		}
	})
}

// Subsequent messages are still processed.
func TestStream_IgnoresUnknownMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		odd, err := wire.NewRequest("no-such-thing", "x", 1)
		if err != nil {
			t.Fatal(err)
		}

		broken, err := wire.NewRequest("update-data", "who_has", 5)
		if err != nil {
			t.Fatal(err)
		}

		w.send(odd, &wire.KeepAlive{})
		c.send(odd, broken)
		compute(w, c, "x-1")

		for _, want := range []string{"ignoring unknown message from worker", "ignoring unknown message from client", "invalid message from client"} {
			found := false
			for _, line := range s.log.Newest(0) {
				found = found || (line.Level == "WARNING" && strings.Contains(line.Text, want))
			}
			if !found {
				t.Errorf("no warning %q", want)
			}
		}
	})
}

// Other connections are unaffected.
func TestPeer_WrongProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")

		for _, text := range []string{"GET / HTTP/1.1\r\n\r\n", "\x00", strings.Repeat("\xff", 100)} {
			nc, err := dialTCP(t.Context(), "tcp", strings.TrimPrefix(s.Address(), "tcp://"))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := nc.Write([]byte(text)); err != nil {
				t.Error(err)
			}
			_ = nc.Close()
		}

		compute(w, c, "x-1")
	})
}

func TestStream_WorkerMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a"), noop("b")}, Keys: keysOf("a", "b")})

		a := next[*wire.ComputeTask](w)
		w.send(&wire.LongRunning{Key: a.Key, RunID: a.RunID, ComputeDuration: 1})
		b := next[*wire.ComputeTask](w) // the freed thread gets the next task

		w.send(&wire.Reschedule{Key: a.Key})
		if m := next[*wire.FreeKeys](w); m.Keys[0] != a.Key {
			t.Errorf("free %v", m.Keys)
		}

		w.send(finish(b), finish(next[*wire.ComputeTask](w)))
		next[*wire.KeyInMemory](c)
		next[*wire.KeyInMemory](c)

		other := newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		other.send(&wire.RequestRefreshWhoHas{Keys: []wire.Key{b.Key}})
		if m := next[*wire.RefreshWhoHas](other); len(m.WhoHas) != 1 || m.WhoHas[0].Addresses[0] != address {
			t.Errorf("who has %v", m.WhoHas)
		}

		w.send(&wire.ReleaseWorkerData{Key: b.Key})
		if m := next[*wire.LostData](c); m.Key != b.Key {
			t.Errorf("lost %v", m.Key)
		}

		w.send(&wire.WorkerStatusChange{Status: "paused"})
		eventually(t, s, "the worker is paused", func() bool {
			i, _ := s.loop.Machine().Worker(address)
			return i.Status == "paused"
		})

		w.send(&wire.CloseStream{})
		eventually(t, s, "the worker is gone", func() bool { return s.loop.Session().Worker(address) == nil })
	})
}

func TestRegisterWorker_RequiresAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		if _, reply := register(t, s, &wire.RegisterWorker{NThreads: 1}); reply["status"] != "error" ||
			!strings.Contains(reply["message"].(string), "address") {
			t.Errorf("reply %v", reply)
		}
	})
}

// The supervisor of a worker process reports how it exited. That appears in the client's
// error and in the task failure log.
func TestKilledWorker_ReportsExitCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.State.AllowedFailures = 0 })
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		next[*wire.ComputeTask](w)
		s.WorkerExited(state.WorkerExit{Address: "tcp://127.0.0.1:1001", Signal: "SIGSEGV", LastLog: []string{"core dumped"}})
		_ = w.conn.Close()

		m := next[*wire.TaskErred](c)
		for _, want := range []string{"KilledWorker", "terminated by signal SIGSEGV", "core dumped"} {
			if !strings.Contains(m.ExceptionText, want) {
				t.Errorf("%q does not say %q", m.ExceptionText, want)
			}
		}

		eventually(t, s, "the error is logged", func() bool { return s.loop.Session().NumWorkers() == 0 })
		if logged := fmt.Sprint(mustRequest(t, s, "get_logs")); !strings.Contains(logged, "1 worker died while processing task a") {
			t.Errorf("the log does not tell operators which task killed the worker: %s", logged)
		}
	})
}

// A hung worker with an open connection simulates a lost machine.
func TestTasks_RescheduledOnMachineLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		lost := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		next[*wire.ComputeTask](lost)
		other := newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		s.RemoveWorker("tcp://127.0.0.1:1001")

		s.RemoveWorker("tcp://127.0.0.1:1001") // already removed
		if m := next[*wire.ComputeTask](other); m.Key != wire.StrKey("a") {
			t.Errorf("got %s", m.Key)
		}
	})
}

// spec is a run spec that an in-process client passes by reference.
type spec struct{ err error }

func (s spec) Encode() (wire.Opaque, error) { return wire.StringOpaque("encoded"), s.err }

func TestRunSpec_EncodedForOtherProcesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 3)
		c := newClient(t, s, "c")
		eventually(t, s, "the client is known", func() bool { return s.loop.Session().Client("c") != nil })

		for key, ref := range map[string]any{"good": spec{}, "bad": spec{context.DeadlineExceeded}, "odd": 5} {
			d := noop(key)
			d.RunSpec = wire.Opaque{Ref: ref}
			err := s.loop.Do(t.Context(), func() {
				s.loop.Apply(state.UpdateGraph{Client: "c", Tasks: []wire.TaskDef{d}, Keys: keysOf(key)})
			})
			if err != nil {
				t.Fatal(err)
			}

			if key == "good" {
				if m := next[*wire.ComputeTask](w); m.RunSpec.Text() != "encoded" {
					t.Errorf("spec %q", m.RunSpec.Text())
				}
				continue
			}

			want := map[string]string{"bad": "deadline exceeded", "odd": "run spec of type int"}[key]
			if m := next[*wire.TaskErred](c); m.Key.String() != key || !strings.Contains(m.ExceptionText, want) ||
				!strings.Contains(m.ExceptionText, "cannot send task "+key+" to worker tcp://127.0.0.1:1001") {
				t.Errorf("%s: %q", key, m.ExceptionText)
			}
		}
	})
}

func TestLookups_SelectedWorkersAndKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const one, two = "tcp://127.0.0.1:1001", "tcp://127.0.0.1:1002"
		w := newWorker(t, s, one, 1)
		c := newClient(t, s, "c")
		compute(w, c, "x-1")

		var story [][]any
		body, err := json.Marshal(mustRequest(t, s, "get_story", "keys_or_stimuli", keysOf("x-1")))
		if err == nil {
			err = json.Unmarshal(body, &story)
		}
		if err != nil || len(story) != 3 || story[2][0] != "x-1" || story[2][1] != "processing" || story[2][2] != "memory" {
			t.Errorf("story %s: %v", body, err)
		}

		newWorker(t, s, two, 1)
		if got := mustRequest(t, s, "add_keys", "keys", keysOf("x-1"), "worker", two); got != "OK" {
			t.Errorf("add_keys %v", got)
		}
		if got := mustRequest(t, s, "update_data", "who_has", message.OrderedMap{{"d", []string{two}}},
			"nbytes", message.OrderedMap{{"d", 9}}, "client", "c"); got != nil {
			t.Errorf("update_data %v", got)
		}

		held := mustRequest(t, s, "who_has").(map[string]any)
		if len(held["x-1"].([]any)) != 2 || len(held["d"].([]any)) != 1 {
			t.Errorf("who_has %v", held)
		}
		if got, want := mustRequest(t, s, "has_what", "workers", []string{one, "tcp://gone:1"}),
			map[string]any{one: []any{"x-1"}, "tcp://gone:1": []any{}}; !reflect.DeepEqual(got, want) {
			t.Errorf("has_what %v, want %v", got, want)
		}
		if got := mustRequest(t, s, "missing_workers"); got != nil {
			t.Errorf("missing_workers %v", got)
		}

		m, err := wire.NewRequest("update-data", "who_has", message.OrderedMap{{"e", []string{two}}},
			"nbytes", message.OrderedMap{{"e", 9}})
		if err != nil {
			t.Fatal(err)
		}

		c.send(m) // repeat over the client's stream
		eventually(t, s, "e is there", func() bool { return len(s.loop.Machine().HasWhat(two)) == 3 })

		eventually(t, s, "the scheduler notices that it is idle", func() bool { return s.loop.Session().IdleSince() != nil })
		if since, ok := mustRequest(t, s, "check_idle").(float64); !ok || int64(since) < s.info.Started.Unix() {
			t.Errorf("check_idle %v", since)
		}
	})
}

func TestRetire_ByCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		busy := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		next[*wire.ComputeTask](busy)
		newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		newWorker(t, s, "tcp://127.0.0.1:1003", 1)

		out, _ := mustRequest(t, s, "retire_workers", "n", 1).(map[string]any)
		if len(out) != 1 || out["tcp://127.0.0.1:1001"] != nil {
			t.Errorf("retired %v; the first one is busy", out)
		}

		out, _ = mustRequest(t, s, "retire_workers", "names", []string{"name of tcp://127.0.0.1:1003"}).(map[string]any)
		if len(out) != 1 {
			t.Errorf("retired %v", out)
		}
	})
}

// A path with a million keys would create a tree too deep to read back.
func TestMetadata_PathLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		path := make([]string, 65)
		if _, err := request(t, s, "set_metadata", "keys", path, "value", 1); err == nil ||
			!strings.Contains(err.Error(), "between 1 and 64") {
			t.Errorf("got %v", err)
		}

		mustRequest(t, s, "set_metadata", "keys", path[1:], "value", 1)
		if got := mustRequest(t, s, "get_metadata", "keys", path[1:]); got != int64(1) {
			t.Errorf("got %v", got)
		}
	})
}

// A request to a hung nanny is cancelled when the caller disconnects.
func TestBroadcast_CallerDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		address, taken := listenFrozen(t, s)
		register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1001",
			Status:   "running",
			NThreads: 1,
			Nanny:    wire.StringOpaque(address),
		})

		c := dial(t, s)
		m, err := wire.NewRequest("broadcast", "msg", message.OrderedMap{{"op", "echo"}}, "nanny", true, "reply", true)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Send(m); err != nil {
			t.Fatal(err)
		}

		<-taken
		count := func() int {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.conns)
		}
		if n := count(); n != 2 {
			t.Fatalf("%d connections", n)
		}

		_ = c.Close()
		eventually(t, s, "only the worker's connection is left", func() bool { return count() == 1 })
	})
}

// newLossyWorker starts a fake worker that closes the connection when asked to run a
// function. It returns the address and a counter of those requests.
func newLossyWorker(t *testing.T, s *Scheduler) (string, *atomic.Int32) {
	t.Helper()

	runs := new(atomic.Int32)
	address := servePeer(t, s, func(op string) any {
		if op == "run" {
			runs.Add(1)
			return nil
		}
		return "pong"
	})
	return address, runs
}

// If the connection closes before the response arrives, the function may already have run.
func TestBroadcast_NoRetryAfterLostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		address, runs := newLossyWorker(t, s)
		newWorker(t, s, address, 1)

		for _, op := range []string{"ping", "run"} { // ping leaves an open connection in the pool
			mustRequest(t, s, "broadcast", "msg", message.OrderedMap{{"op", op}}, "on_error", "ignore")
		}
		if n := runs.Load(); n != 1 {
			t.Errorf("it was asked %d times", n)
		}
	})
}
