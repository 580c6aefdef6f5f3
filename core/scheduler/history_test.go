package scheduler

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const firstWorker = "tcp://127.0.0.1:1001"

// startWithFinishedJob returns a scheduler whose only client ran load-1 and its dependent sum-1,
// then disconnected. sum-1 failed once. No dashboard page has been requested yet.
func startWithFinishedJob(t *testing.T, change func(*Options)) *Scheduler {
	t.Helper()

	s := start(t, change)
	w := newWorker(t, s, firstWorker, 1)
	c := newClient(t, s, "prog")
	sum := noop("sum-1", "load-1")
	sum.Retries = 1
	c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("load-1"), sum}, Keys: keysOf("sum-1")})

	now := message.UnixNow()
	w.send(ran(next[*wire.ComputeTask](w), now-3, now-1))
	m := next[*wire.ComputeTask](w)
	w.send(&wire.TaskErred{Key: m.Key, RunID: m.RunID, ExceptionText: "no luck, password=secret1"})
	w.send(ran(next[*wire.ComputeTask](w), now-1, now))
	next[*wire.KeyInMemory](c)
	c.send(&wire.CloseClient{})
	eventually(t, s, "the client has left", func() bool { return s.loop.Session().Client("prog") == nil })
	return s
}

func getJSON[T any](t *testing.T, s *Scheduler, path string) (v T) {
	t.Helper()
	if code, body := get(t, s, path); code != http.StatusOK || json.Unmarshal([]byte(body), &v) != nil {
		t.Fatalf("%s: %d %s", path, code, body)
	}
	return v
}

func TestHistory_LateClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startWithFinishedJob(t, withDashboard)
		h := getJSON[status.History](t, s, "/json/history.json")
		if len(h.Kinds) != 2 || h.Kinds[0].Name != "load" || h.Kinds[0].Runs.ComputeSeconds != 2 ||
			h.Kinds[1].Runs.Failed != 1 || len(h.Minutes) == 0 ||
			h.Events[0].Type != status.WorkerJoined {
			t.Errorf("%+v", h)
		}

		e := getJSON[status.Errors](t, s, "/json/errors.json?last=1h")
		if len(e.Groups) != 1 || !e.Groups[0].Latest[0].Retried ||
			strings.Contains(e.Groups[0].Error+e.Groups[0].Latest[0].Message, "secret1") {
			t.Errorf("%+v", e)
		}
		if c := getJSON[status.Cluster](t, s, "/json/status.json"); c.Prefixes[0].Name != "load" ||
			c.Prefixes[0].Runs.LongestSeconds != 2 || len(c.Reasons) == 0 {
			t.Errorf("%+v", c)
		}

		for path, wants := range map[string][]string{
			"/status":                    {`<li><a href="info/kind/load.html">load</a> tasks take the most time`},
			info("kind", "sum"):          {"1 failure", "no luck", "info/kind/load.html", "Runs by minute"},
			info("task", "sum-1"):        {"was forgotten", "1 (retried)", "succeeded"},
			info("worker", firstWorker):  {"info/kind/load.html", "joined with 1 thread"},
			"/info/main/events.html":     {"joined with 1 thread"},
			"/info/main/exceptions.html": {"1 retried", "(disconnected)"},
		} {
			code, body := get(t, s, path)
			for _, want := range wants {
				if code != http.StatusOK || !strings.Contains(body, want) || strings.Contains(body, "secret1") {
					t.Errorf("%s: %d, no %q in\n%s", path, code, want, body)
				}
			}
		}

		if code, body := get(t, s, "/json/history.json?last=soon"); code != http.StatusBadRequest ||
			!strings.Contains(body, "such as 10m") {
			t.Errorf("%d %s", code, body)
		}
	})
}

func TestHistory_Search(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startWithFinishedJob(t, withDashboard)
		c := newClient(t, s, "nightly-report")
		part := wire.TupleKey(wire.StrKey("read-1a2b"), wire.IntKey(0))
		c.send(&wire.UpdateGraph{
			Tasks: []wire.TaskDef{{Key: part, RunSpec: wire.StringOpaque("s"), Runtime: "go"}},
			Keys:  []wire.Key{part},
		})

		eventually(t, s, "the task is known", func() bool {
			_, known := s.loop.Machine().State(part)
			return known
		})

		for text, want := range map[string]string{
			// Exact matches.
			"('read-1a2b', 0)": "is processing on",
			"load-1":           "<h1>Task load-1",
			"SUM":              "<h1>Task prefix sum",
			firstWorker:        "<h1>Worker ",
			"1a2b":             "(&#39;read-1a2b&#39;, 0)</a>",
			"oa":               "info/kind/load.html",
			":1001":            "<h2>Workers",
			"nightly":          "<h2>Programs",
			"nowhere":          "No results",
		} {
			if code, body := get(t, s, "/info/main/search.html?q="+url.QueryEscape(text)); code != http.StatusOK ||
				!strings.Contains(body, want) {
				t.Errorf("%s: %d, no %q in\n%s", text, code, want, body)
			}
		}

		if _, body := get(t, s, "/info/main/tasks.html?state=processing&kind=read"); !strings.Contains(body, "is processing on") {
			t.Error(body)
		}
	})
}

func TestHistory_RetiredWorkerPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startWithFinishedJob(t, withDashboard)
		newClient(t, s, "operator")
		mustRequest(t, s, "retire_workers", "workers", []string{firstWorker}, "stimulus_id", "operator")
		mustRequest(t, s, "restart", "client", "operator")

		var got []string
		for _, e := range getJSON[status.History](t, s, "/json/history.json").Events {
			who, _, _ := strings.Cut(e.By, ", ")
			if e.By == "" || strings.HasSuffix(e.By, "this machine") {
				got = append(got, strings.TrimSpace(string(e.Type)+" "+who))
			}
		}

		if text := strings.Join(got, ", "); text != "worker-joined, retired operator, worker-left, restarted operator" {
			t.Error(text)
		}

		// Jupyter's proxy unescapes slashes.
		if code, body := get(t, s, "/info/worker/"+firstWorker+".html"); code != http.StatusOK ||
			!strings.Contains(body, "is no longer connected") || !strings.Contains(body, `<base href="./../../">`) {
			t.Errorf("%d %s", code, body)
		}
	})
}
