package scheduler

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

func TestIdentity_DaskFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newWorker(t, s, "tcp://127.0.0.1:1001", 3)

		id, _ := mustRequest(t, s, "identity").(map[string]any)
		for _, f := range []string{"type", "id", "address", "services", "started", "n_workers", "total_threads", "total_memory", "workers"} {
			if _, ok := id[f]; !ok {
				t.Errorf("no field %s", f)
			}
		}
		if id["type"] != "Scheduler" || id["address"] != s.Address() || id["total_threads"] != int64(3) {
			t.Errorf("identity %v", id)
		}

		w, _ := id["workers"].(map[string]any)["tcp://127.0.0.1:1001"].(map[string]any)
		for _, f := range []string{"type", "id", "host", "resources", "local_directory", "name", "nthreads", "memory_limit",
			"last_seen", "services", "metrics", "status", "nanny"} {
			if _, ok := w[f]; !ok {
				t.Errorf("no field %s of a worker", f)
			}
		}

		if w["host"] != "127.0.0.1" || w["status"] != "running" || w["memory_limit"] != int64(1<<30) {
			t.Errorf("worker %v", w)
		}

		few, _ := mustRequest(t, s, "identity", "n_workers", 0).(map[string]any)
		if few["n_workers"] != int64(1) || len(few["workers"].(map[string]any)) != 0 {
			t.Errorf("identity of no workers %v", few)
		}

		text, err := s.Identity(t.Context())
		if err != nil || !json.Valid(text) || !strings.Contains(string(text), s.Address()) {
			t.Errorf("scheduler file %s: %v", text, err)
		}
	})
}

func TestRequests_UnknownSuggestsNearest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, err := request(t, s, "whohas")
		var remote *wire.RemoteError
		if !errors.As(err, &remote) || !strings.Contains(remote.ExceptionText, `"who_has"`) ||
			!strings.Contains(remote.ExceptionText, `"whohas"`) {
			t.Fatalf("error %v", err)
		}
	})
}

func TestLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 2)
		c := newClient(t, s, "c")
		compute(w, c, "x-1")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("y-1")}, Keys: keysOf("y-1")})
		next[*wire.ComputeTask](w)

		for _, q := range []struct {
			op     string
			fields []any
			want   string
		}{
			{"who_has", nil, `{"x-1":["` + address + `"],"y-1":[]}`},
			{"who_has", []any{"keys", keysOf("x-1", "z")}, `{"x-1":["` + address + `"],"z":[]}`},
			{"has_what", nil, `{"` + address + `":["x-1"]}`},
			{"has_what", []any{"workers", []string{}}, `{}`},
			{"processing", nil, `{"` + address + `":["y-1"]}`},
			{"ncores", nil, `{"` + address + `":2}`},
			{"ncores_running", []any{"workers", []string{"name of " + address}}, `{"` + address + `":2}`},
			{"nbytes", nil, `{"x":28}`},
			{"nbytes", []any{"summary", false, "keys", keysOf("x-1")}, `{"x-1":28}`},
		} {
			got, err := json.Marshal(mustRequest(t, s, q.op, q.fields...))
			if err != nil || string(got) != q.want {
				t.Errorf("%s %v: %s, want %s", q.op, q.fields, got, q.want)
			}
		}
	})
}

func TestMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		if got := mustRequest(t, s, "get_metadata", "keys", keysOf("cluster-manager-info"), "default", message.OrderedMap{}); len(got.(map[string]any)) != 0 {
			t.Errorf("default %v", got)
		}

		mustRequest(t, s, "set_metadata", "keys", keysOf("a", "b"), "value", 1)
		mustRequest(t, s, "set_metadata", "keys", keysOf("a", "c"), "value", message.OrderedMap{{"d", "deep"}})
		if got := mustRequest(t, s, "get_metadata", "keys", keysOf("a", "c", "d")); got != "deep" {
			t.Errorf("got %v", got)
		}

		got, err := json.Marshal(mustRequest(t, s, "get_metadata", "keys", keysOf("a")))
		if err != nil || string(got) != `{"b":1,"c":{"d":"deep"}}` {
			t.Errorf("got %s", got)
		}

		noDefault := message.OrderedMap{{"__Enum__", true}, {"name", "no_default"}}
		if _, err := request(t, s, "get_metadata", "keys", keysOf("a", "z"), "default", noDefault); err == nil ||
			!strings.Contains(err.Error(), "a/z") {
			t.Errorf("error %v", err)
		}
		if _, err := request(t, s, "get_metadata", "keys", keysOf("a", "b", "z"), "default", 1); err == nil ||
			!strings.Contains(err.Error(), "not a dictionary") {
			t.Errorf("a path into a number: %v", err)
		}
		if _, err := request(t, s, "set_metadata", "keys", keysOf()); err == nil {
			t.Error("an empty path is accepted")
		}
	})
}

func TestMetadata_RemovedWithTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		mustRequest(t, s, "set_metadata", "keys", keysOf("a"), "value", "before the task")
		mustRequest(t, s, "set_metadata", "keys", keysOf("other"), "value", "stays")

		compute(w, c, "a")
		if got := mustRequest(t, s, "get_metadata", "keys", keysOf("a")); got != "before the task" {
			t.Errorf("got %v", got)
		}

		c.send(&wire.ClientReleasesKeys{Client: "c", Keys: keysOf("a")})
		next[*wire.FreeKeys](w)
		if got := mustRequest(t, s, "get_metadata", "keys", keysOf("a"), "default", "none"); got != "none" {
			t.Errorf("the task is forgotten, and has the metadata %v", got)
		}
		if got := mustRequest(t, s, "get_metadata", "keys", keysOf("other")); got != "stays" {
			t.Errorf("got %v", got)
		}
	})
}

func TestDatasets_OutliveClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		compute(w, c, "a")

		flush, err := wire.NewRequest("publish_flush_batched_send", "uid", "u1")
		if err != nil {
			t.Fatal(err)
		}
		c.send(flush)

		put := []any{"names", keysOf("set"), "keys", []any{keysOf("a")}, "data", []any{"the data"}, "override", false, "client", "c"}
		mustRequest(t, s, "publish_put", append(put, "uid", "u1")...)
		if _, err := request(t, s, "publish_put", put...); err == nil || !strings.Contains(err.Error(), "already exists") {
			t.Errorf("error %v", err)
		}

		c.send(&wire.ClientReleasesKeys{Client: "c", Keys: keysOf("a")})
		got, err := json.Marshal(mustRequest(t, s, "publish_get", "names", keysOf("set", "other")))
		if err != nil || string(got) != `[{"data":"the data","keys":["a"]},null]` {
			t.Errorf("got %s", got)
		}
		if got := mustRequest(t, s, "publish_list").([]any); !slices.Equal(got, []any{"set"}) {
			t.Errorf("list %v", got)
		}

		mustRequest(t, s, "publish_delete", "names", keysOf("set"))
		next[*wire.FreeKeys](w)
	})
}

func TestSubscribe_Events(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		c := newClient(t, s, "c")
		c.send(&wire.SubscribeTopic{Topic: "x", Client: "c"})
		eventually(t, s, "subscribed", func() bool { return s.loop.Topics().NumSubscribers("x") == 1 })

		mustRequest(t, s, "log_event", "topic", []string{"x", "y"}, "msg", message.OrderedMap{{"n", 5}})
		e := next[*wire.Event](c)
		pair, _ := decode(t, e.Event).([]any)
		if e.Topic != "x" || len(pair) != 2 || pair[1].(map[string]any)["n"] != int64(5) {
			t.Fatalf("event %v %v", e.Topic, pair)
		}
		if got := mustRequest(t, s, "events", "topic", "y").([]any); len(got) != 1 {
			t.Errorf("events %v", got)
		}

		all := mustRequest(t, s, "events").(map[string]any)
		if all["all"] == nil || all["x"] == nil {
			t.Errorf("events %v", all)
		}

		c.send(&wire.UnsubscribeTopic{Topic: "x", Client: "c"})
		eventually(t, s, "unsubscribed", func() bool { return s.loop.Topics().NumSubscribers("x") == 0 })
	})
}

func TestSubscribe_WorkerStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		conn := dial(t, s)
		m, err := wire.NewRequest("subscribe_worker_status")
		if err != nil {
			t.Fatal(err)
		}
		if err := conn.Send(m); err != nil {
			t.Fatal(err)
		}

		in, err := conn.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if id := decode(t, in.Raw).(map[string]any); id["n_workers"] != int64(0) {
			t.Fatalf("identity %v", id)
		}

		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)
		if in, err = conn.Recv(); err != nil {
			t.Fatal(err)
		}

		added := decode(t, in.Raw).([]any)[0].([]any)
		ident := added[1].(map[string]any)["workers"].(map[string]any)[address].(map[string]any)
		if added[0] != "add" || ident["metrics"] != nil || ident["nthreads"] != int64(1) {
			t.Fatalf("told %v", added)
		}

		_ = w.conn.Close()
		if in, err = conn.Recv(); err != nil {
			t.Fatal(err)
		}
		if removed := decode(t, in.Raw).([]any)[0].([]any); removed[0] != "remove" || removed[1] != address {
			t.Fatalf("told %v", removed)
		}
		_ = conn.Close()
	})
}

func TestRequests_UnregisterRetryAndRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})

		m := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{Key: m.Key, RunID: m.RunID, Status: "error", ExceptionText: "once"})
		next[*wire.TaskErred](c)
		mustRequest(t, s, "retry", "keys", keysOf("a"), "client", "c")
		w.send(finish(next[*wire.ComputeTask](w)))
		next[*wire.KeyInMemory](c)
		mustRequest(t, s, "restart", "wait_for_workers", false)
		next[*wire.Restart](c)
		next[*wire.CloseWorker](w) // no nanny to restart it

		newWorker(t, s, address, 1)
		if got := mustRequest(t, s, "unregister", "address", address); got != "OK" {
			t.Errorf("unregister: %v", got)
		}
		if got := mustRequest(t, s, "unregister", "address", address); got != "already-removed" {
			t.Errorf("unregister again: %v", got)
		}
	})
}

func TestRequests_SimpleResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		if v := mustRequest(t, s, "versions").(map[string]any); v["host"] == nil || v["packages"] == nil {
			t.Errorf("versions %v", v)
		}
		if v := mustRequest(t, s, "register_nanny", "address", "x").(map[string]any); v["status"] != "OK" {
			t.Errorf("register_nanny %v", v)
		}

		lines, _ := mustRequest(t, s, "get_logs").([]any)
		if len(lines) == 0 || !strings.Contains(lines[0].([]any)[1].(string), "scheduler started") {
			t.Errorf("logs %v", lines)
		}
	})
}

func TestTerminate_ClosesScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		if _, err := request(t, s, "terminate", "gdask_scheduler", "other"); err == nil {
			t.Error("obeyed a request for a nanny")
		}

		mustRequest(t, s, "terminate")
		<-s.Done()
	})
}

// The nanny may have exited, and its port may now belong to another cluster.
func TestTerminate_NamesSenderToNannies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		senders := make(chan string, 1)
		nanny := serveMessages(t, s, func(m wire.Msg) any {
			sender, _ := m.(*wire.UnknownMsg).Map.Field("gdask_scheduler")
			senders <- sender.Text()
			return "OK"
		})

		mustRequest(t, s, "register_nanny", "address", nanny, hook.WorkerField, "w")
		id := mustRequest(t, s, "identity").(map[string]any)["id"]
		mustRequest(t, s, "terminate")
		if sender := <-senders; sender != id {
			t.Errorf("the sender is %q, want %q", sender, id)
		}
		<-s.Done()
	})
}

// A client may scatter an empty collection, in which case the fields are empty or missing.
func TestUpdateData_NoKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		mustRequest(t, s, "update_data", "who_has", message.OrderedMap{}, "nbytes", message.OrderedMap{}, "client", "c")
		mustRequest(t, s, "update_data")
		if _, err := request(t, s, "update_data", "who_has", 3); err == nil {
			t.Error("a number is no map")
		}
	})
}
