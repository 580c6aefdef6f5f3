package scheduler

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func withDashboard(set *Options) { set.DashboardAddress = "127.0.0.1:0" }

// get fetches a page and returns the status code and body.
func get(t *testing.T, s *Scheduler, path string) (int, string) {
	t.Helper()

	base := strings.TrimSuffix(s.DashboardLink(), "/status")
	client := httpClient()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, base+path, nil)
	if err != nil {
		t.Fatal(err)
	}

	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func TestDashboard_AllPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 2)
		c := newClient(t, s, "c")
		compute(w, c, "inc-1")

		for path, want := range map[string]string{
			"/health":                 "ok",
			"/":                       "<title>gdask status",
			"/status":                 `data-view="status"`,
			"/json/index.html":        "identity.json",
			"/info/main/workers.html": "tcp://127.0.0.1:1001",
			"/info":                   "<h1>Workers",
			"/tasks":                  "<h1>Task stream",
			"/profile":                "<h1>Profile",
			// Paths from Dask's dashboard.
			"/workers":                "<h1>Workers",
			"/system":                 `data-view="status"`,
			"/groups":                 `data-view="graph"`,
			"/events":                 "<h1>Events",
			"/individual-task-stream": "<title>Task Stream",
			"/favicon.ico":            "<svg",
		} {
			if code, body := get(t, s, path); code != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("%s: %d without %q: %s", path, code, want, body)
			}
		}

		if code, _ := get(t, s, "/nowhere"); code != http.StatusNotFound {
			t.Errorf("an unknown page answers %d", code)
		}
	})
}

func TestDashboard_TaskStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 2)
		c := newClient(t, s, "c")
		for i := range 3 {
			k := fmt.Sprint("k-", i)
			c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop(k)}, Keys: keysOf(k)})
			w.send(ran(next[*wire.ComputeTask](w), float64(1000+10*i), float64(1005+10*i)))
			next[*wire.KeyInMemory](c)
		}

		for path, want := range map[string]int{
			"/tasks/stream.html":        3,
			"/tasks/stream.html?runs=2": 2,
			"/tasks/stream.html?runs=x": 3,
		} {
			if _, body := get(t, s, path); strings.Count(body, ": compute, 5s</title>") != want {
				t.Errorf("%s: want %d tasks: %s", path, want, body)
			}
		}
	})
}

// A hung worker keeps its last reported status until it is declared lost.
func TestDashboard_SilentWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) {
			withDashboard(o)
			o.GDaskWorkerTTL = -1
		})

		const address = "tcp://127.0.0.1:1001"
		newWorker(t, s, address, 2)

		for silence, unresponsive := range map[time.Duration]bool{-time.Hour: false, time.Hour: true} {
			if err := s.loop.Do(t.Context(), func() { s.loop.Session().Worker(address).SetLastSeen(time.Now().Add(-silence)) }); err != nil {
				t.Fatal(err)
			}

			var status status.Cluster
			_, body := get(t, s, "/json/status.json")
			if err := json.Unmarshal([]byte(body), &status); err != nil || status.Workers[0].Unresponsive != unresponsive {
				t.Errorf("after %v: %v, %s", silence, err, body)
			}

			_, body = get(t, s, "/info/main/workers.html")
			if strings.Contains(body, "running, unresponsive for 36") != unresponsive {
				t.Errorf("after %v:\n%s", silence, body)
			}
		}
	})
}

func TestDashboard_JSONCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 2)
		c := newClient(t, s, "c")
		compute(w, c, "inc-1")

		var counts map[string]float64
		_, body := get(t, s, "/json/counts.json")
		if err := json.Unmarshal([]byte(body), &counts); err != nil {
			t.Fatal(err)
		}

		for name, want := range map[string]float64{
			"workers": 1,
			"cores":   2,
			"memory":  1,
			"tasks":   1,
			"erred":   0,
			"bytes":   28,
			"clients": 1,
			"hosts":   1,
		} {
			if got, ok := counts[name]; !ok || got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
		}

		for _, name := range []string{"idle", "saturated", "processing", "released", "unrunnable", "waiting", "desired_workers"} {
			if _, ok := counts[name]; !ok {
				t.Errorf("no count %s", name)
			}
		}

		var status status.Cluster
		_, body = get(t, s, "/json/status.json")
		if err := json.Unmarshal([]byte(body), &status); err != nil {
			t.Fatal(err)
		}
		if len(status.Workers) != 1 || status.Workers[0].InMemory != 1 || len(status.Prefixes) != 1 ||
			status.Prefixes[0].Tasks["memory"] != 1 || status.Finished != 1 {
			t.Errorf("status %s", body)
		}

		_, body = get(t, s, "/json/identity.json")
		if !json.Valid([]byte(body)) || !strings.Contains(body, `"dashboard"`) {
			t.Errorf("identity %s", body)
		}
	})
}

func TestDashboard_WaitingDataCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, w, _ := startRunning(t, withDashboard) // y waits for x
		waitingData := func() any {
			var counts map[string]any
			if _, body := get(t, s, "/json/counts.json"); json.Unmarshal([]byte(body), &counts) != nil {
				t.Errorf("counts %s", body)
			}
			return counts["waiting_data"]
		}
		if got := waitingData(); got != 1.0 {
			t.Errorf("%v while y waits", got)
		}

		w.send(finish(&wire.ComputeTask{Key: wire.StrKey("x"), RunID: 1}))
		w.send(finish(next[*wire.ComputeTask](w)))
		eventually(t, s, "y is done", func() bool {
			y, _ := s.loop.Machine().State(wire.StrKey("y"))
			return y == state.Memory
		})
		if got := waitingData(); got != 0.0 {
			t.Errorf("%v after the end of y", got)
		}
	})
}

func TestMetrics_DaskNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 2)
		c := newClient(t, s, "c")
		compute(w, c, "inc-1")

		_, body := get(t, s, "/metrics")
		for _, want := range []string{
			"dask_scheduler_clients 1", `dask_scheduler_workers{state="idle"} 1`, `dask_scheduler_tasks{state="memory"} 1`,
			`dask_scheduler_tasks_output_bytes{task_prefix_name="inc"} 28`, "dask_scheduler_workers_added_total 1",
			"dask_scheduler_loop_saturation_ratio", "dask_scheduler_tick_duration_maximum_seconds",
			"dask_scheduler_desired_workers", "dask_scheduler_tasks_forgotten_total", "dask_scheduler_task_groups",
			`dask_scheduler_tasks_compute_seconds_total{task_prefix_name="inc"}`, "go_goroutines",
		} {
			if !strings.Contains(body, want) {
				t.Errorf("no %q in\n%s", want, body)
			}
		}
	})
}

func TestDashboard_DisabledByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.DashboardAddress = "none" })
		if s.DashboardLink() != "" {
			t.Errorf("link %q", s.DashboardLink())
		}
		if id := mustRequest(t, s, "identity").(map[string]any); len(id["services"].(map[string]any)) != 0 {
			t.Errorf("services %v", id["services"])
		}
	})
}

func TestDashboard_EscapesWorkerNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1001",
			Name:     wire.StringOpaque("<script>alert(1)</script>"),
			Status:   "running",
			NThreads: 1,
		})

		if _, body := get(t, s, "/info/main/workers.html"); strings.Contains(body, "<script>alert") ||
			!strings.Contains(body, "&lt;script&gt;") {
			t.Errorf("page %s", body)
		}
	})
}

func TestMetrics_FailuresAndDeaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("bad-1"), noop("lost-1")}, Keys: keysOf("bad-1", "lost-1")})

		m := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{Key: m.Key, RunID: m.RunID, Status: "error", ExceptionText: "no"})
		next[*wire.TaskErred](c)
		next[*wire.ComputeTask](w)
		_ = w.conn.Close()
		eventually(t, s, "the worker is gone", func() bool { return s.loop.Session().NumWorkers() == 0 })

		_, body := get(t, s, "/metrics")
		for _, want := range []string{
			`dask_scheduler_tasks{state="erred"} 1`, "dask_scheduler_workers_removed_total 1",
			`dask_scheduler_tasks_suspicious_total{task_prefix_name="lost"} 1`,
		} {
			if !strings.Contains(body, want) {
				t.Errorf("no %q in\n%s", want, body)
			}
		}

		var counts map[string]float64
		_, body = get(t, s, "/json/counts.json")
		if json.Unmarshal([]byte(body), &counts) != nil || counts["erred"] != 1 || counts["unrunnable"] != 1 {
			t.Errorf("counts %s", body)
		}
	})
}

// info returns the path of a worker's or task's detail page.
func info(of, name string) string { return "/info/" + of + "/" + url.PathEscape(name) + ".html" }

func TestDashboard_WorkerAndTaskPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, address, w, c := startRunning(t, withDashboard)
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("bad")}, Keys: keysOf("bad")})
		eventually(t, s, "bad is known", func() bool {
			_, known := s.loop.Machine().State(wire.StrKey("bad"))
			return known
		})

		tuple := wire.TupleKey(wire.StrKey("t"), wire.IntKey(1))
		c.send(&wire.UpdateGraph{
			Tasks: []wire.TaskDef{{Key: tuple, RunSpec: wire.StringOpaque("s"), Runtime: "go"}},
			Keys:  []wire.Key{tuple},
		})

		w.send(finish(&wire.ComputeTask{Key: wire.StrKey("x"), RunID: 1}))

		for range 3 {
			m := next[*wire.ComputeTask](w)
			if m.Key == wire.StrKey("bad") {
				w.send(&wire.TaskErred{Key: m.Key, RunID: m.RunID, ExceptionText: "boom & bust", TracebackText: "line 7"})
				next[*wire.TaskErred](c)
			}
		}

		for path, wants := range map[string][]string{
			"/info/main/workers.html":    {address, info("worker", address)},
			"/info/main/exceptions.html": {"boom &amp; bust", "line 7", info("task", "bad"), address},
			"/info/main/logs.html":       {"scheduler started", "INFO"},
			info("worker", address):      {"Processing (", info("task", "x"), info("logs", address), info("call-stacks", address), "In memory (1)"},
			info("task", "x"): {"x is in memory", "processing", "memory", "Dependents (1)",
				info("task", "y"), info("worker", address), info("call-stack", "x")},
			info("task", "bad"):          {"boom &amp; bust", "erred"},
			info("task", "('t', 1)"):     {"Task (&#39;t&#39;, 1)"},
			info("logs", address):        {"<td>INFO</td><td>started</td>"},
			info("call-stacks", address): {"goroutine 7 [running]:\nmain.&lt;work&gt;()", info("task", "x")},
			info("call-stack", "y"):      {"goroutine 7"},
			info("call-stack", "bad"):    {"No call stacks"},
		} {
			code, body := get(t, s, path)
			if code != http.StatusOK {
				t.Errorf("%s: %d %s", path, code, body)
			}

			for _, want := range wants {
				if !strings.Contains(body, strings.TrimPrefix(want, "/")) { // links are relative
					t.Errorf("%s: no %q in\n%s", path, want, body)
				}
			}
		}

		for _, path := range []string{
			info("worker", "tcp://1.2.3.4:5"), info("task", "nowhere"), info("logs", "nowhere"), info("call-stacks", "nowhere"),
			info("call-stack", "nowhere"), "/info/task/x", "/info/main/nothing.html", "/info/nothing.html",
		} {
			if code, body := get(t, s, path); code != http.StatusNotFound {
				t.Errorf("%s: %d %s", path, code, body)
			}
		}
	})
}

// Keys, names and errors are user input and must not be able to inject scripts.
func TestDashboard_EscapesUserStrings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		evil := `<script>alert("1")</script>'"><img src=x onerror=alert(2)>`
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, evil)
		d := noop(evil)
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{d}, Keys: keysOf(evil)})

		m := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{Key: m.Key, RunID: m.RunID, ExceptionText: evil, TracebackText: evil})
		next[*wire.TaskErred](c)

		for _, path := range []string{"/info/main/exceptions.html", "/info/main/logs.html", "/status", info("task", evil), info("call-stack", evil)} {
			code, body := get(t, s, path)
			if code != http.StatusOK || strings.Contains(body, "<script>") || strings.Contains(body, "<img") {
				t.Errorf("%s: %d\n%s", path, code, body)
			}
		}
		if _, body := get(t, s, info("task", evil)); !strings.Contains(body, "&lt;script&gt;") {
			t.Errorf("the key is not shown:\n%s", body)
		}
		if code, body := get(t, s, info("task", "<b>")); code != http.StatusNotFound || strings.Contains(body, "task <b>") ||
			!strings.Contains(body, "no task &lt;b&gt;") || !strings.Contains(body, `href="status"`) {
			t.Errorf("%d %s", code, body)
		}
	})
}

func TestDashboard_Sitemap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		_, body := get(t, s, "/sitemap.json")
		var site struct{ Paths []string }
		if err := json.Unmarshal([]byte(body), &site); err != nil || len(site.Paths) < 10 {
			t.Fatalf("%s, %v", body, err)
		}

		for _, p := range site.Paths {
			if code, _ := get(t, s, p); code != http.StatusOK {
				t.Errorf("%s of the sitemap answers %d", p, code)
			}
		}
		if slices.Contains(site.Paths, "/api/v1") {
			t.Error("the sitemap lists what is off")
		}
		if code, _ := get(t, s, "/api/v1/get_workers"); code != http.StatusNotFound {
			t.Errorf("the API is there without being asked for: %d", code)
		}
	})
}

// post sends a JSON body to path. Setting origin simulates a cross-site request from a browser.
func post(t *testing.T, s *Scheduler, path, body, origin string) (int, string) {
	t.Helper()

	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		strings.TrimSuffix(s.DashboardLink(), "/status")+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if origin != "" {
		req.Header.Set("Origin", origin)
		req.Header.Set("Sec-Fetch-Site", "cross-site")
	}

	client := httpClient()
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()

	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

func TestHTTP_ListsAndRetiresWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) {
			withDashboard(set)
			set.HTTPAPI = true
		})

		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		newWorker(t, s, "tcp://127.0.0.1:1002", 1)

		for path, want := range map[string]string{
			"/api/v1":                 "API V1",
			"/api/v1/get_workers":     `"num_workers":2`,
			"/api/v1/adaptive_target": `{"workers":0}`,
			"/api/v1/check_idle":      `"idle_since":`,
		} {
			if code, body := get(t, s, path); code != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("%s: %d %s", path, code, body)
			}
		}

		if code, body := post(t, s, "/api/v1/retire_workers", `{"n":1}`, "http://evil.example"); code != http.StatusForbidden {
			t.Errorf("from another origin: %d %s", code, body)
		}

		for _, bad := range []string{"", "{}", `{"n":-1}`, "[]"} {
			if code, body := post(t, s, "/api/v1/retire_workers", bad, ""); code != http.StatusBadRequest ||
				!strings.Contains(body, "Error") {
				t.Errorf("%q: %d %s", bad, code, body)
			}
		}

		code, body := post(t, s, "/api/v1/retire_workers", `{"workers":["tcp://127.0.0.1:1001"]}`, "")
		if code != http.StatusOK || !strings.Contains(body, `"tcp://127.0.0.1:1001":{`) {
			t.Errorf("%d %s", code, body)
		}
		w.waitClosed()
	})
}
