package scheduler

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// lockedBuffer is a log buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// withLog sends the scheduler's log to the given writer, at the default level.
func withLog(to io.Writer) func(*Options) {
	return func(o *Options) {
		o.Logger = hclog.New(&hclog.LoggerOptions{Output: to, Level: hclog.Warn})
		// Fake peers send no heartbeats.
		o.GDaskWorkerTTL = -1
		o.ClientTTL = -1
	}
}

// failAll submits tasks and fails each of them.
func failAll(w, c *peer, keys []wire.Key, text func(i int) string) {
	tasks := make([]wire.TaskDef, len(keys))
	for i, k := range keys {
		tasks[i] = wire.TaskDef{Key: k, RunSpec: wire.StringOpaque("s"), Runtime: "go"}
	}
	c.send(&wire.UpdateGraph{Tasks: tasks, Keys: keys})

	for i := range keys {
		m := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{Key: m.Key, RunID: m.RunID, ExceptionText: text(i), TracebackText: "line 7"})
	}

	for range keys {
		next[*wire.TaskErred](c)
	}
}

func TestFailures_OutliveProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)
		c := newClient(t, s, "prog")
		part := wire.TupleKey(wire.StrKey("read-1a2b"), wire.IntKey(0))
		failAll(w, c, []wire.Key{wire.StrKey("bad-1"), part}, func(i int) string {
			return fmt.Sprintf("bad input %d: password=secret1", i)
		})
		c.send(&wire.CloseClient{})
		eventually(t, s, "the client has left", func() bool { return s.loop.Session().Client("prog") == nil })

		var list status.FailedTasks
		if _, body := get(t, s, "/json/exceptions.json"); json.Unmarshal([]byte(body), &list) != nil || len(list.Tasks) != 2 {
			t.Fatal(body)
		}
		for _, f := range list.Tasks {
			if f.Client != "prog" || f.ClientConnected || !f.Forgotten || f.Workers[0] != address || f.Time.IsZero() ||
				!strings.HasPrefix(f.Error, "bad input") || strings.Contains(f.Error, "secret1") || f.Traceback != "line 7" {
				t.Errorf("%+v", f)
			}
		}
		for path, wants := range map[string][]string{
			"/info/main/exceptions.html":     {"bad-1", "(&#39;read-1a2b&#39;, 0)", "submitted by prog (disconnected)", "bad input 0", "line 7", address},
			info("task", "bad-1"):            {"its program exited", "line 7"},
			info("task", "('read-1a2b', 0)"): {"its program exited", "line 7"},
		} {
			code, body := get(t, s, path)
			for _, want := range wants {
				if code != http.StatusOK || !strings.Contains(body, want) {
					t.Errorf("%s: %d, no %q in\n%s", path, code, want, body)
				}
			}
		}
		for _, key := range []string{"bad-1", "('read-1a2b', 0)"} {
			reason := fmt.Sprint(mustRequest(t, s, "explain", "keys", []string{key}))
			if !strings.Contains(reason, key+" failed at ") || !strings.Contains(reason, "with: bad input") ||
				!strings.Contains(reason, "its program exited (client prog)") {
				t.Error(reason)
			}
		}
	})
}

func TestFailures_GroupedInLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lockedBuffer
		s := start(t, withLog(&log))
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 4)
		c := newClient(t, s, "prog")

		keys := make([]wire.Key, 300)
		for i := range keys {
			keys[i] = wire.StrKey(fmt.Sprint("load-", i))
		}

		failAll(w, c, keys, func(i int) string { return fmt.Sprintf("no file %d\nsecond line", i) })
		if text := log.String(); !strings.Contains(text, "task failed: key=load-") ||
			!strings.Contains(text, "client=prog worker=tcp://127.0.0.1:1001 error=\"no file") {
			t.Errorf("the first failure is not logged at once: %s", text)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}

		count := 1
		for _, m := range regexp.MustCompile(`more tasks failed: count=(\d+)`).FindAllStringSubmatch(log.String(), -1) {
			n, _ := strconv.Atoi(m[1])
			count += n
		}
		if lines := strings.Count(log.String(), "failed"); count != len(keys) || lines > 12 {
			t.Errorf("%d lines tell of %d failures:\n%s", lines, count, log.String())
		}
	})
}

func TestFailures_CountUnexpectedWorkerExits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		const address = "tcp://127.0.0.1:1001"
		for i := range 2 {
			w := newWorker(t, s, address, 1)
			if i == 0 {
				_ = w.conn.Close()
				eventually(t, s, "the worker is gone", func() bool { return s.loop.Session().Worker(address) == nil })
				mustRequest(t, s, "worker_exited", "address", address, "pid", 5, "code", 3,
					"last_log", []string{"out of luck"}, "reason", "exit")
			}
		}

		const counted = `gdask_scheduler_worker_exits_total{reason="exited"} 1`
		if _, body := get(t, s, "/metrics"); !strings.Contains(body, counted) || !strings.Contains(body, `{reason="frozen"} 0`) {
			t.Errorf("no %s in\n%s", counted, body)
		}
		if _, body := get(t, s, "/info/main/workers.html"); !strings.Contains(body, "Unexpected worker exits (1)") ||
			!strings.Contains(body, "exit code 3") {
			t.Error(body)
		}
	})
}

// Monitoring tools run commands constantly.
func TestFailures_CommandsDoNotFloodLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		for _, id := range []string{"Client-command-1a2b", "Client-load-1a2b"} {
			c := newClient(t, s, id)
			c.send(&wire.CloseClient{})
			eventually(t, s, "the client has left", func() bool { return s.loop.Session().Client(id) == nil })
		}

		lines := strings.Join(s.Logs(), "\n")
		if strings.Contains(lines, "Client-command") || strings.Count(lines, "Client-load") != 2 {
			t.Error(lines)
		}
	})
}
