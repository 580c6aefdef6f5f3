package scheduler

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/wire"
)

// at returns the value at path in nested maps.
func at(t *testing.T, v any, path ...string) any {
	t.Helper()

	for _, name := range path {
		m, ok := v.(map[string]any)
		if !ok || m[name] == nil {
			t.Fatalf("nothing at %q of %v", path, v)
		}
		v = m[name]
	}
	return v
}

// startRunning starts a scheduler with one worker that serves requests and is running x.
// Task y depends on x.
func startRunning(t *testing.T, change func(*Options)) (s *Scheduler, address string, w, c *peer) {
	t.Helper()

	s = start(t, change)
	d, w := serveData(t, s, nil)
	c = newClient(t, s, "c")
	c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x"), noop("y", "x")}, Keys: keysOf("y")})
	next[*wire.ComputeTask](w)
	return s, d.l.ContactAddress(), w, c
}

func TestCallStack_QueriesAssignedWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, address, _, _ := startRunning(t, shortTimeouts)
		idle, _ := listenFrozen(t, s)
		newWorker(t, s, idle, 1) // idle, so it is never queried

		for name, fields := range map[string][]any{"x": {"keys", keysOf("x")}, "what y waits for": {"keys", keysOf("y")}} {
			got := mustRequest(t, s, "call_stack", fields...)
			if fmt.Sprint(at(t, got, address, "x")) != "[goroutine 7 [running]:\nmain.<work>()]" ||
				len(got.(map[string]any)) != 1 {
				t.Errorf("%s: %v", name, got)
			}
		}

		if got := mustRequest(t, s, "call_stack"); len(got.(map[string]any)) != 1 {
			t.Errorf("all: %v", got)
		}
		if _, err := request(t, s, "call_stack", "keys", keysOf("nowhere")); err == nil ||
			!strings.Contains(err.Error(), "no task nowhere") {
			t.Error(err)
		}
	})
}

func TestCallStack_FrozenWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortTimeouts)
		address, _ := listenFrozen(t, s)
		w := newWorker(t, s, address, 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
		next[*wire.ComputeTask](w)

		got := mustRequest(t, s, "call_stack", "keys", keysOf("x"))
		if text := fmt.Sprint(at(t, got, address, "x")); !strings.Contains(text, "did not respond") {
			t.Error(text)
		}
	})
}

func TestDump_DaskFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, address, _, _ := startRunning(t, shortTimeouts)
		silent, _ := listenFrozen(t, s)
		newWorker(t, s, silent, 1)

		digests, err := wire.AppendValue(nil,
			message.OrderedMap{{"digests", message.KeyMap{{wire.TupleKey(wire.StrKey("execute"), wire.StrKey("x")), 1.5}}}})
		if err != nil {
			t.Fatal(err)
		}
		s.loop.Post(func() { s.loop.Session().Worker(address).Metrics.Raw = digests })

		got := mustRequest(t, s, "get_cluster_state", "exclude", []string{"run_spec", "nbytes"})
		if v := at(t, got, "scheduler", "tasks", "x", "state"); v != "processing" {
			t.Errorf("x is %v", v)
		}
		if v := at(t, got, "scheduler", "tasks", "y").(map[string]any); v["nbytes"] != nil ||
			fmt.Sprint(v["waiting_on"]) != "[x]" {
			t.Errorf("y is %v", v)
		}
		if v := at(t, got, "scheduler", "workers", address, "metrics", "digests"); fmt.Sprint(v) != "map[('execute', 'x'):1.5]" {
			t.Errorf("metrics %v", v)
		}
		if log := at(t, got, "scheduler", "transition_log").([]any); len(log) != 3 || len(log[0].([]any)) != 6 {
			t.Errorf("log %v", log)
		}
		if v := at(t, got, "scheduler", "workers", address, "processing"); fmt.Sprint(v) != "[x]" {
			t.Errorf("processing %v", v)
		}

		if v := at(t, got, "workers", address, "config"); fmt.Sprint(v) != "map[plain:5 tls-token:<redacted>]" {
			t.Errorf("config %v", v)
		}
		if v, ok := at(t, got, "workers", silent).(string); !ok || !strings.Contains(v, "no response to dump_state") {
			t.Errorf("the silent worker: %v", v)
		}

		for _, path := range []string{"clients", "task_groups", "events", "extensions", "logs", "transition_counter", "address", "id", "type"} {
			at(t, got, "scheduler", path)
		}

		at(t, got, "versions", "scheduler", "packages", "gdask")
		if v := at(t, got, "versions", "workers"); len(v.(map[string]any)) != 1 {
			t.Errorf("versions %v", v)
		}

		less := mustRequest(t, s, "get_cluster_state", "exclude", []string{"tasks", "events"})
		if own := at(t, less, "scheduler").(map[string]any); own["tasks"] != nil || own["events"] != nil {
			t.Errorf("what was excluded is there: %v", own)
		}
	})
}

func TestDump_AllowedPathsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s, _, _, _ := startRunning(t, func(set *Options) { set.DumpDirectory = dir })
		for url, want := range map[string]string{
			"../out":        "write to",
			"s3://bucket/x": "only files under",
			"/etc/x":        "write to",
		} {
			if _, err := request(t, s, "dump_cluster_state_to_url", "url", url, "format", "msgpack"); err == nil ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", url, err)
			}
		}

		mustRequest(t, s, "dump_cluster_state_to_url", "url", "file://"+filepath.Join(dir, "one"),
			"format", "msgpack", "exclude", []string{})

		f, err := os.Open(filepath.Join(dir, "one.msgpack.gz"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }()

		z, err := gzip.NewReader(f)
		if err != nil {
			t.Fatal(err)
		}

		raw, err := io.ReadAll(z)
		if err != nil {
			t.Fatal(err)
		}

		v, err := dump.Decode(raw)
		if err != nil || at(t, v, "scheduler", "tasks", "x", "state") != "processing" {
			t.Errorf("%v, %v", v, err)
		}
		if _, err := request(t, s, "dump_cluster_state_to_url", "url", "a", "format", "xml"); err == nil ||
			!strings.Contains(err.Error(), `"xml"`) {
			t.Error(err)
		}

		closed := start(t, nil)
		if _, err := request(t, closed, "dump_cluster_state_to_url", "url", filepath.Join(dir, "two")); err == nil ||
			!strings.Contains(err.Error(), "scheduler.dump-directory") {
			t.Error(err)
		}
	})
}

// ran returns a reply to compute-task with the given start and stop times.
func ran(m *wire.ComputeTask, begin, end float64) *wire.TaskFinished {
	f := finish(m)
	f.Type = wire.Opaque{Raw: msgp.AppendBytes(nil, []byte("a class"))}
	f.Metadata = wire.Opaque{Raw: msgp.AppendMapHeader(nil, 0)}
	f.StartStops = []wire.StartStop{
		{Action: "transfer", Start: begin - 1, Stop: begin, Source: "tcp://1.2.3.4:5"},
		{Action: "compute", Start: begin, Stop: end},
	}
	return f
}

func TestTaskStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		if v := mustRequest(t, s, "get_task_stream", "start", 0, "stop", 0); len(v.([]any)) != 0 {
			t.Errorf("primed: %v", v)
		}

		for i := range 4 {
			k := fmt.Sprint("k-", i)
			c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop(k)}, Keys: keysOf(k)})
			w.send(ran(next[*wire.ComputeTask](w), float64(1000+10*i), float64(1005+10*i)))
			next[*wire.KeyInMemory](c)
		}

		for name, q := range map[string]struct {
			fields []any
			want   string
		}{
			"all":             {nil, "k-0 k-1 k-2 k-3"},
			"from":            {[]any{"start", 1015}, "k-1 k-2 k-3"},
			"until":           {[]any{"stop", 1025}, "k-0 k-1"},
			"between":         {[]any{"start", 1010, "stop", 1035}, "k-1 k-2"},
			"the last ones":   {[]any{"count", 2}, "k-2 k-3"},
			"the first after": {[]any{"start", 1010, "count", 2}, "k-1 k-2"},
			"before":          {[]any{"stop", 1035, "count", 1}, "k-2"},
			"by number":       {[]any{"start_index", 3}, "k-3"},
			"long ago":        {[]any{"start", "5 s"}, ""},
		} {
			var keys []string
			for _, r := range mustRequest(t, s, "get_task_stream", q.fields...).([]any) {
				keys = append(keys, r.(map[string]any)["key"].(string))
			}
			if got := strings.Join(keys, " "); got != q.want {
				t.Errorf("%s: %s, want %s", name, got, q.want)
			}
		}

		first := mustRequest(t, s, "get_task_stream", "start", nil).([]any)[0].(map[string]any)
		if first["worker"] != "tcp://127.0.0.1:1001" || first["status"] != "OK" || first["thread"] != int64(1) ||
			first["type"] != "YSBjbGFzcw==" || fmt.Sprint(first["metadata"]) != "map[]" ||
			fmt.Sprint(first["startstops"]) != "[map[action:transfer source:tcp://1.2.3.4:5 start:999 stop:1000] map[action:compute start:1000 stop:1005]]" {
			t.Errorf("%v", first)
		}
		if n := mustRequest(t, s, "get_task_stream_index"); n != int64(4) {
			t.Errorf("index %v", n)
		}
		if _, err := request(t, s, "get_task_stream", "start", "yesterday"); err == nil ||
			!strings.Contains(err.Error(), "start") {
			t.Error(err)
		}
	})
}

func TestPerformanceReport_SelfContained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 2)
		c := newClient(t, s, "c")
		mustRequest(t, s, "get_task_stream", "start", 0, "stop", 0)

		startTime := message.UnixNow()
		for i, k := range []string{"inc-1", "<b>bold</b>-2", "dec-3"} {
			c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop(k)}, Keys: keysOf(k)})

			m := next[*wire.ComputeTask](w)
			if k == "dec-3" {
				w.send(&wire.TaskErred{
					Key:           m.Key,
					RunID:         m.RunID,
					ExceptionText: "boom",
					StartStops:    []wire.StartStop{{Action: "compute", Start: startTime, Stop: startTime + 3}},
				})

				next[*wire.TaskErred](c)
				continue
			}

			w.send(ran(m, startTime+float64(i), startTime+float64(i)+2))
			next[*wire.KeyInMemory](c)
		}

		html, _ := mustRequest(t, s, "performance_report", "start", startTime-60, "last_count", 0, "code", "x = <script>", "mode", nil).(string)
		for _, want := range []string{
			"3 task runs (<span class=\"bad\">1 failed</span>)", "Compute time</th><td>7s", "Transfer time</th><td>2s", `"code":"most-time"`,
			"dec: 1 failure", "<rect x=", "inc-1: compute, 2s",
			"x = &lt;script&gt;", "&lt;b&gt;bold&lt;/b&gt;", "scheduler started", "tcp://127.0.0.1:1001", "all workers",
		} {
			if !strings.Contains(html, want) {
				t.Errorf("no %q in\n%s", want, html)
			}
		}

		for _, not := range []string{"x = <script", "<b>bold", " src=", " href=", "@import", "url("} {
			if strings.Contains(html, not) {
				t.Errorf("%q in the report", not)
			}
		}
	})
}

func TestLogs_NewestFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.LogLength = 3 })
		for i := range 5 {
			s.log.Info("line", "n", i)
		}

		rows := mustRequest(t, s, "get_logs", "n", 2).([]any)
		if len(rows) != 2 || !strings.HasSuffix(fmt.Sprint(rows[0]), " - gdask.scheduler - INFO - line n=4]") {
			t.Errorf("%v", rows)
		}

		all := mustRequest(t, s, "logs", "n", nil, "timestamps", true).([]any)
		if len(all) != 3 || !strings.Contains(fmt.Sprint(all[2]), "n=2") {
			t.Errorf("%v", all)
		}
		if at, ok := all[0].([]any)[0].(float64); !ok || int64(at) != time.Now().Unix() {
			t.Errorf("%v", all[0])
		}
		if later := mustRequest(t, s, "get_logs", "start", message.UnixNow()+100).([]any); len(later) != 0 {
			t.Errorf("%v", later)
		}
	})
}

func TestTasks_ReportsStuckAndSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.State.Watchdog = 10 * time.Millisecond })
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.SubscribeTopic{Topic: "watchdog", Client: "c"},
			&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
		next[*wire.ComputeTask](w) // the worker now goes silent and sends no heartbeats

		e := next[*wire.Event](c)
		pair, _ := decode(t, e.Event).([]any)
		if msg := pair[1].(map[string]any); msg["action"] != "stuck-task" || msg["key"] != "x" ||
			msg["worker"] != "tcp://127.0.0.1:1001" ||
			!strings.Contains(msg["reason"].(string), "no heartbeat") ||
			!strings.Contains(msg["story"].(string), "waiting>processing") {
			t.Errorf("%v", msg)
		}

		found := false
		for _, line := range s.log.Newest(0) {
			found = found || (line.Level == "WARNING" && strings.Contains(line.Text, "task is not making progress key=x"))
		}
		if !found {
			t.Error("nothing in the log")
		}
	})
}

func TestExplain_FailedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortTimeouts)
		address, _ := listenFrozen(t, s) // never responds to state requests
		w := newWorker(t, s, address, 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x"), noop("y", "x")}, Keys: keysOf("y")})

		run := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{
			Key:           run.Key,
			RunID:         run.RunID,
			Status:        "error",
			Exception:     wire.StringOpaque("boom"),
			ExceptionText: "boom",
		})

		if e := next[*wire.TaskErred](c); e.Key != keysOf("y")[0] {
			t.Fatalf("%v erred", e.Key)
		}

		rows, _ := at(t, mustRequest(t, s, "get_cluster_state", "exclude", []string{"tasks"}), "scheduler", "erred_tasks").([]any)
		if len(rows) != 1 {
			t.Fatalf("%v", rows)
		}
		if row, _ := rows[0].(map[string]any); row["key"] != "x" || row["exception_text"] != "boom" {
			t.Errorf("%v", row)
		}
		if k := mustRequest(t, s, "get_error_cause", "keys", keysOf("nobody", "y")); k != "x" {
			t.Errorf("blames %v", k)
		}
		if k := mustRequest(t, s, "get_error_cause", "keys", keysOf("nobody")); k != nil {
			t.Errorf("blames %v", k)
		}
		if spec := mustRequest(t, s, "get_runspec", "key", keysOf("x")[0]); spec == nil {
			t.Error("no run spec")
		}

		if _, err := request(t, s, "get_runspec", "key", keysOf("nobody")[0]); err == nil ||
			!strings.Contains(err.Error(), "unknown task nobody") {
			t.Errorf("run spec of nobody: %v", err)
		}
	})
}

// reasons returns the reasons why keys are not running.
func reasons(t *testing.T, s *Scheduler, keys ...string) map[string][]any {
	t.Helper()
	out := map[string][]any{}
	for k, v := range mustRequest(t, s, "explain", "keys", keysOf(keys...)).(map[string]any) {
		out[k], _ = v.([]any)
	}
	return out
}

func TestExplain_PendingTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x"), noop("y", "x")}, Keys: keysOf("y")})
		next[*wire.ComputeTask](w)

		got := reasons(t, s, "x", "y", "z", "x")
		for k, want := range map[string][]string{
			"x": {"x is processing on tcp://127.0.0.1:1001 (since "},
			"y": {"y is waiting (since ", "x is processing on tcp://127.0.0.1:1001 (since "},
			"z": {"z is unknown"},
		} {
			if len(got[k]) != len(want) {
				t.Errorf("%s: %q", k, got[k])
				continue
			}

			for i := range want {
				if !strings.HasPrefix(fmt.Sprint(got[k][i]), want[i]) {
					t.Errorf("%s: %q, want %q", k, got[k][i], want[i])
				}
			}
		}

		if len(got) != 3 {
			t.Errorf("answers for %d keys", len(got))
		}
		if n := len(reasons(t, s)); n != 0 {
			t.Errorf("%d answers for no keys", n)
		}

		many := make([]string, 100+1)
		for i := range many {
			many[i] = fmt.Sprint("k-", i)
		}
		if _, err := request(t, s, "explain", "keys", keysOf(many...)); err == nil ||
			!strings.Contains(err.Error(), "the limit is 100") {
			t.Errorf("error %v", err)
		}
	})
}

func TestRestrictions_SetByClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.State.FailFast = false })
		one, two := "tcp://127.0.0.1:1001", "tcp://127.0.0.1:1002"
		w1, w2 := newWorker(t, s, one, 1), newWorker(t, s, two, 1)
		c := newClient(t, s, "c")
		x, y, z := noop("x"), noop("y"), noop("z")
		x.Workers = []string{"nobody"}
		y.Workers = []string{"nobody"}
		z.Resources = wire.Resources{"GPU": 1}
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{x, y, z}, Keys: keysOf("x", "y", "z")})
		eventually(t, s, "tasks known", func() bool { return len(s.loop.Machine().Keys()) == 3 })

		mustRequest(t, s, "set_restrictions", "worker", message.OrderedMap{{"x", []string{two}}})
		m := next[*wire.ComputeTask](w2)
		if m.Key != wire.StrKey("x") {
			t.Errorf("%v is to be run", m.Key)
		}

		mustRequest(t, s, "set_restrictions", "worker", message.OrderedMap{{"y", one}})
		if m := next[*wire.ComputeTask](w1); m.Key != wire.StrKey("y") {
			t.Errorf("%v is to be run", m.Key)
		}

		w2.send(finish(m))
		if got := mustRequest(t, s, "set_resources", "worker", two, "resources", message.OrderedMap{{"GPU", 1}}); got != "OK" {
			t.Errorf("answer %v", got)
		}
		if m := next[*wire.ComputeTask](w2); m.Key != wire.StrKey("z") {
			t.Errorf("%v is to be run", m.Key)
		}

		id := mustRequest(t, s, "identity").(map[string]any)["workers"].(map[string]any)[two].(map[string]any)
		if r, _ := id["resources"].(map[string]any); fmt.Sprint(r["GPU"]) != "1" {
			t.Errorf("resources shown: %v", id["resources"])
		}

		for want, bad := range map[string]struct {
			op     string
			fields []any
		}{
			"unknown key unknown": {"set_restrictions", []any{"worker", message.OrderedMap{{"unknown", nil}}}},
			"field worker":        {"set_restrictions", []any{"worker", 3}},
			`no worker "nobody"`:  {"set_resources", []any{"worker", "nobody", "resources", message.OrderedMap{}}},
			"field resources":     {"set_resources", []any{"worker", two, "resources", 3}},
			"non-negative":        {"set_resources", []any{"worker", two, "resources", message.OrderedMap{{"GPU", -1}}}},
		} {
			if _, err := request(t, s, bad.op, bad.fields...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v, want %q", err, want)
			}
		}
	})
}
