package scheduler

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/wire"
)

// Invalid metrics from one worker must not break the others.
func TestMetrics_FromWorkerClasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		const a, b = "tcp://127.0.0.1:1001", "tcp://127.0.0.1:1002"
		newWorker(t, s, a, 1)
		newWorker(t, s, b, 1)

		hits := usermetrics.Metric{
			Name:   "hits_total",
			Help:   "Hits of the cache.",
			Value:  7,
			Labels: map[string]string{"gpu": "0"},
		}

		other := hits
		other.Help = "another text, of a newer class"
		other.Labels = nil

		heartbeat := func(values any) *wire.HeartbeatWorker {
			return &wire.HeartbeatWorker{
				Address: a,
				Metrics: wire.Metrics{Memory: 1, Extra: map[string]any{usermetrics.Field: values}},
			}
		}

		fromB := heartbeat(append(usermetrics.Encode([]usermetrics.Metric{other, other, {Name: "dask_scheduler_clients"}, {Name: "go_goroutines"}}), 7, "x"))
		fromB.Address = b
		pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
		defer func() { _ = pool.Close() }()

		for _, m := range []*wire.HeartbeatWorker{heartbeat(usermetrics.Encode([]usermetrics.Metric{hits})), fromB} {
			if err := pool.Call(t.Context(), s.Address(), m, &wire.HeartbeatReply{}); err != nil {
				t.Fatal(err)
			}
		}

		_, body := get(t, s, "/metrics")
		for _, want := range []string{`hits_total{gpu="0",worker="name of ` + a + `"} 7`,
			`hits_total{worker="name of ` + b + `"} 7`, "# TYPE hits_total counter", "dask_scheduler_clients 0"} {
			if strings.Count(body, "\n"+want+"\n") != 1 {
				t.Errorf("not once %q in\n%s", want, body)
			}
		}
	})
}
