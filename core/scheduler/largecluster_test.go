package scheduler

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func TestDashboard_LargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 210
		s := start(t, withDashboard)
		for i := range workers {
			m := &wire.RegisterWorker{
				Address:  fmt.Sprint("tcp://127.0.0.1:", 2000+i),
				Name:     wire.StringOpaque(fmt.Sprint("w", i)),
				Status:   "running",
				NThreads: 1 + i,
				Runtimes: []string{"go"},
			}
			if i%10 == 9 {
				m.Status = "paused"
			}
			register(t, s, m)
		}
		synctest.Wait()

		type snapshot struct {
			Cluster status.Cluster
			Totals  struct{ Workers, Unhealthy int }
		}

		bounded := getJSON[snapshot](t, s, "/json/snapshot.json?bounded=true")
		if c := bounded.Cluster; bounded.Totals.Workers != workers || bounded.Totals.Unhealthy != 21 || len(c.Workers) > 30 ||
			len(c.Reasons) != 3 || !strings.HasSuffix(c.Reasons[2].Text, "(and 18 more like this)") {
			t.Errorf("bounded snapshot: totals %+v, %d workers, reasons %+v", bounded.Totals, len(c.Workers), c.Reasons)
		}
		if c := getJSON[snapshot](t, s, "/json/snapshot.json").Cluster; len(c.Workers) != workers || len(c.Reasons) != 21 {
			t.Errorf("complete snapshot: %d workers, %d reasons", len(c.Workers), len(c.Reasons))
		}

		type workerList struct {
			Matching int
			Workers  []status.Worker
		}

		for query, want := range map[string]string{
			"":                        "210 [w9 w19]",
			"offset=21":               "210 [w0 w1]",
			"offset=1000":             "210 []",
			"sort=threads":            "210 [w209 w208]",
			"sort=name&reverse=true":  "210 [w209 w208]",
			"filter=PAUSED&offset=20": "21 [w209]",
			"filter=w17&offset=1":     "11 [w17 w170]",
		} {
			list := getJSON[workerList](t, s, "/json/workers.json?limit=2&"+query)
			var names []string
			for _, w := range list.Workers {
				names = append(names, w.Name)
			}
			if got := fmt.Sprint(list.Matching, names); got != want {
				t.Errorf("%s: got %s, want %s", query, got, want)
			}
		}

		for _, query := range []string{"sort=age", "limit=-1", "offset=x"} {
			if code, body := get(t, s, "/json/workers.json?"+query); code != http.StatusBadRequest {
				t.Errorf("%s: %d %s", query, code, body)
			}
		}

		for path, want := range map[string]string{
			"/info/main/workers.html":          "The 200 workers that most need attention",
			"/info/main/logs.html?filter=w209": "1 of the latest",
		} {
			if _, body := get(t, s, path); !strings.Contains(body, want) {
				t.Errorf("%s lacks %q", path, want)
			}
		}
	})
}
