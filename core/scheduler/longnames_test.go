package scheduler

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

func TestLongNames_KeysTruncatedButFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lockedBuffer
		s := start(t, func(o *Options) {
			withDashboard(o)
			withLog(&log)(o)
		})

		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		long := strings.Repeat("k", 100_000)
		done := wire.StrKey(long + "done")
		failed := wire.TupleKey(wire.StrKey(long), wire.IntKey(0))
		running := wire.StrKey(long + "runs")
		waiting := wire.StrKey(long + "waits")
		compute(w, c, done.String())
		failAll(w, c, []wire.Key{failed}, func(int) string { return strings.Repeat("e ", 50_000) })

		waits := noop(waiting.String())
		waits.Dependencies = []wire.Key{running}
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop(running.String()), waits}, Keys: []wire.Key{waiting}})
		next[*wire.ComputeTask](w)

		isShort := func(what, text string) {
			t.Helper()
			if at := strings.Index(text, long[:1001]); at >= 0 {
				t.Errorf("%s has a whole key after %q", what, text[max(at-200, 0):at])
			}
		}

		paths := []string{"/metrics", "/status", "/json/exceptions.json", "/info/main/exceptions.html", info("worker", "tcp://127.0.0.1:1001")}
		for key, want := range map[wire.Key]string{
			done:    "is in memory",
			failed:  "erred",
			running: "is processing",
			waiting: "is waiting",
		} {
			paths = append(paths, info("task", key.Short()))
			for _, typed := range []string{key.String(), key.Short()} {
				reason := strings.Join(strings.Split(fmt.Sprint(mustRequest(t, s, "explain", "keys", []string{typed})), typed+":"), "")
				isShort("explain", reason)
				if !strings.Contains(reason, key.Short()+" "+want) || len(reason) > 20_000 {
					t.Errorf("explain: got %.3000s, want %q", reason, want)
				}
			}
		}

		for _, path := range paths {
			code, body := get(t, s, path)
			isShort(fmt.Sprintf("%.40s", path), body)
			if code != http.StatusOK {
				t.Errorf("%.40s: %d", path, code)
			}
		}

		isShort("the log", log.String())
		eventually(t, s, "each key has its own prefix", func() bool { return len(s.loop.Machine().Prefixes()) == 4 })
		if _, body := get(t, s, "/json/exceptions.json"); !strings.Contains(body, fmt.Sprint(" ", 100_000-32<<10, " bytes omitted")) {
			t.Errorf("the error does not state how much was omitted: %s", strings.ReplaceAll(body, "e ", ""))
		}

		// Comparing a mistyped key with the known ones must not take quadratic time.
		if reason := fmt.Sprint(mustRequest(t, s, "explain", "keys", []string{long + "dome"})); !strings.Contains(reason, "is unknown") {
			t.Errorf("%.3000s", reason)
		}
	})
}

func TestLongNames_PeersRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		long := strings.Repeat("n", 1001)
		const want = "has 1001 bytes, but the limit is 1000"
		for _, m := range []*wire.RegisterWorker{
			{Address: long},
			{Address: "tcp://127.0.0.1:1001", Name: wire.StringOpaque(long)},
			{Address: "tcp://127.0.0.1:1001", Resources: wire.Resources{long: 1}},
		} {
			if _, reply := register(t, s, m); reply["status"] != "error" ||
				!strings.Contains(fmt.Sprint(reply["message"]), want) {
				t.Errorf("got %v", reply)
			}
		}

		conn := dial(t, s)
		if err := conn.Send(&wire.RegisterClient{Client: long}); err != nil {
			t.Fatal(err)
		}
		if in, err := conn.Recv(); err != nil || !strings.Contains(in.Msgs[0].(*wire.StreamStart).Error, want) {
			t.Errorf("got %v, %v", in, err)
		}
	})
}
