package scheduler

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

// joinLazily registers a worker that announces Python before starting it.
func joinLazily(t *testing.T, s *Scheduler, address string, extra message.OrderedMap) *peer {
	t.Helper()

	encoded, err := wire.OpaqueOf(extra)
	if err != nil {
		t.Fatal(err)
	}

	w, _ := register(t, s, &wire.RegisterWorker{
		Address:  address,
		Status:   "running",
		NThreads: 1,
		Runtimes: []string{"go", "python", "sql"},
		Python:   true,
		Extra:    encoded,
	})
	return w
}

// joinWithoutPython registers a worker that withdraws Python at its first request.
func joinWithoutPython(t *testing.T, s *Scheduler) string {
	t.Helper()

	var address atomic.Value
	address.Store(servePeer(t, s, func(string) any {
		if _, err := request(t, s, "worker_runtime", "address", address.Load(), "runtime", "python", "error", "no python3"); err != nil {
			t.Error(err)
		}
		return wire.FailureOf(errors.New("no python3"))
	}))

	joinLazily(t, s, address.Load().(string), nil)
	return address.Load().(string)
}

// requestAsDask sends a request as a Python client.
func requestAsDask(t *testing.T, s *Scheduler, op string, fields ...any) (map[string]any, error) {
	t.Helper()

	m, err := wire.NewRequest(op, append(fields, "reply", true)...)
	if err != nil {
		t.Fatal(err)
	}

	raw, err := dialAsDask(t, s).CallRaw(m)
	if err != nil {
		return nil, err
	}

	response, _ := decode(t, raw).(map[string]any)
	return response, nil
}

func TestRuntimes_Request(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		joinLazily(t, s, "tcp://127.0.0.1:1", message.OrderedMap{{"gdask_runtime_schemas", message.OrderedMap{{"sql", "{}"}}}})
		if _, err := s.PoolLoads(t.Context(), []state.WorkerPool{{Maximum: 1, Runtimes: map[string]string{"shell": "true"}}}); err != nil {
			t.Fatal(err)
		}

		entry := func(schema string, workers int64) any { return map[string]any{"schema": schema, "workers": workers} }
		want := map[string]any{"complete": true, "runtimes": map[string]any{
			"go":     entry("", 1),
			"python": entry("", 1),
			"sql":    entry("{}", 1),
			"shell":  entry("true", 0),
		}}
		if got := mustRequest(t, s, "runtimes"); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestRuntimes_NoPythonIfProgramsBanned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.Programs.Senders = "nobody" })
		joinLazily(t, s, "tcp://127.0.0.1:1", message.OrderedMap{})
		entry := map[string]any{"schema": "", "workers": int64(1)}
		want := map[string]any{"complete": false, "runtimes": map[string]any{"go": entry, "sql": entry}}
		if got := mustRequest(t, s, "runtimes"); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestRuntimes_WithdrawalLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.UnsupportedTasks = "fail" })
		const address = "tcp://127.0.0.1:1"
		w := joinLazily(t, s, address, nil)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{
			Keys:  keysOf("x"),
			Tasks: []wire.TaskDef{{Key: wire.StrKey("x"), RunSpec: wire.StringOpaque("pickle")}},
		})
		next[*wire.ComputeTask](w)

		for _, from := range []string{address, address, "tcp://127.0.0.1:2"} {
			mustRequest(t, s, "worker_runtime", "address", from, "runtime", "python", "error", "no python3")
		}
		if text := next[*wire.TaskErred](c).ExceptionText; !strings.Contains(text, "no python3") ||
			!strings.Contains(text, "gdask restart") {
			t.Errorf("the task failed with %s", text)
		}
		if lines := slices.DeleteFunc(s.log.Newest(0), func(l logs.Line) bool { return !strings.HasPrefix(l.Text, "worker could not start") }); len(lines) != 1 {
			t.Errorf("the log has %v", lines)
		}

		status := mustRequest(t, s, "status").(string)
		if !strings.Contains(status, `"runtime_problem":"python: no python3"`) || !strings.Contains(status, "runtime-problem") {
			t.Errorf("the status is %s", status)
		}
	})
}

func TestRuntimes_BroadcastSkipsWithdrawnWorkers(t *testing.T) {
	for op, fields := range map[string][]any{
		"broadcast":              {"msg", message.OrderedMap{{"op", "run"}, {"function", []byte("pickle")}}},
		"register_worker_plugin": {"name", "p", "plugin", []byte("pickle")},
	} {
		t.Run(op, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, nil)
				joinWithoutPython(t, s)

				for range 2 { // during and after the withdrawal
					if _, err := requestAsDask(t, s, op, fields...); err == nil ||
						!strings.Contains(err.Error(), "could not start it: no python3") {
						t.Errorf("without Python: %v", err)
					}
				}

				joinWithoutPython(t, s)
				able := servePeer(t, s, func(string) any { return map[string]any{"status": "OK"} })

				joinLazily(t, s, able, nil)
				if got, err := requestAsDask(t, s, op, fields...); err != nil || len(got) != 1 || got[able] == nil {
					t.Errorf("with one able worker: %v, %v", got, err)
				}
				if got, err := requestAsDask(t, s, "ncores_running"); err != nil || len(got) != 1 || got[able] == nil {
					t.Errorf("Python data would go to %v, %v", got, err)
				}
			})
		})
	}
}

func TestRuntimes_LateStartCompletesRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const address = "tcp://127.0.0.1:1"
		joinLazily(t, s, address, message.OrderedMap{{wire.WorkerClass, "mine"}})

		c := &peer{t: t, s: s, name: "Dask client", conn: dialAsDask(t, s)}
		if err := c.conn.Send(&wire.RegisterClient{Client: "c", Versions: packages(t, "2026.1.0", "3.12")}); err != nil {
			t.Fatal(err)
		}

		c.run()
		if warning := next[*wire.StreamStart](c).Warning; warning != "" {
			t.Errorf("before Python has started: %s", warning)
		}

		mustRequest(t, s, "worker_runtime", "address", address, "runtime", "python", "versions", packages(t, "2026.1.0", "3.13"),
			"extra", message.OrderedMap{{"gpu", "A100"}})
		if e := next[*wire.Event](c); e.Topic != "warn" || !strings.Contains(string(e.Event.Raw), "the workers have 3.13") {
			t.Errorf("the client got %s: %s", e.Topic, e.Event.Raw)
		}

		identity := mustRequest(t, s, "identity").(map[string]any)
		w := identity["workers"].(map[string]any)[address].(map[string]any)
		if w["gpu"] != "A100" || w[wire.WorkerClass] != "mine" || !reflect.DeepEqual(identity["gdask_python"], []any{"3.13"}) {
			t.Errorf("the identity is %v", identity)
		}

		joinLazily(t, s, "tcp://127.0.0.1:2", nil)
		mustRequest(t, s, "worker_runtime", "address", "tcp://127.0.0.1:2", "runtime", "python", "versions", packages(t, "2020.1.0", "3.12"))
		eventually(t, s, "an unsupported release withdraws Python", func() bool {
			return !s.loop.Session().Worker("tcp://127.0.0.1:2").Runs("python")
		})
	})
}

// Admin.ForwardLogging registers a Python plugin, also in clusters that are used only from Go.
func TestRuntimes_LogForwardingStartsNoPython(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		requests := make(chan string, 10)
		address := servePeer(t, s, func(op string) any {
			requests <- op
			return map[string]any{"status": "OK"}
		})

		expect := func(when string, n int) {
			t.Helper()
			if len(requests) != n {
				t.Errorf("%s, the worker got %d requests, want %d", when, len(requests), n)
			}
			for len(requests) > 0 {
				<-requests
			}
		}

		joinLazily(t, s, address, nil)
		add := []any{"name", "forward-logging-<root>", "plugin", []byte("pickle")}
		mustRequest(t, s, "register_worker_plugin", add...)
		mustRequest(t, s, "unregister_worker_plugin", add[:2]...)
		mustRequest(t, s, "register_worker_plugin", add...)
		expect("before Python has started", 3) // only the Go plugin

		_, reply := register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1",
			Status:   "running",
			Runtimes: []string{"go", "python"},
			Python:   true,
		})
		if plugins, _ := reply["gdask_python"].(map[string]any); len(plugins) > 0 {
			t.Errorf("a new worker got the Python plugins %v", plugins)
		}

		for range 2 {
			mustRequest(t, s, "worker_runtime", "address", address,
				"runtime", "python", "versions", packages(t, "2026.1.0", "3.12"))
		}
		expect("when Python started", 1)
	})
}

func TestRuntimes_SubmitFromPython(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := joinLazily(t, s, "tcp://127.0.0.1:1", nil)
		c := &peer{t: t, s: s, name: "Dask client", conn: dialAsDask(t, s)}
		if err := c.conn.Send(&wire.RegisterClient{Client: "c"}); err != nil {
			t.Fatal(err)
		}
		c.run()

		key := wire.StrKey("query")
		c.send(&wire.UpdateGraph{
			Keys:  []wire.Key{key},
			Tasks: []wire.TaskDef{{Key: key, RunSpec: wire.StringOpaque("select 1"), Runtime: "sql", Timeout: 3}},
		})

		run := next[*wire.ComputeTask](w)
		if run.Runtime != "sql" || run.Timeout != 3 || run.RunSpec.Text() != "select 1" {
			t.Errorf("the worker got %+v", run)
		}

		w.send(&wire.TaskErred{Key: key, RunID: run.RunID, ExceptionText: "no such table"})
		if e := next[*wire.TaskErred](c); e.Exception.Text() != "no such table" {
			t.Errorf("the client got %+v", e)
		}
	})
}
