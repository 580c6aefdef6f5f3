package engine

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// families lists the metrics that Dask exports for a worker with spilling enabled.
var families = []string{
	"dask_worker_tasks", "dask_worker_gc_collection_seconds_total", "dask_worker_threads", "dask_worker_latency_seconds",
	"dask_worker_memory_bytes", "dask_worker_transfer_incoming_bytes", "dask_worker_transfer_incoming_count",
	"dask_worker_transfer_incoming_count_total", "dask_worker_transfer_outgoing_bytes", "dask_worker_transfer_outgoing_count",
	"dask_worker_transfer_outgoing_bytes_total", "dask_worker_transfer_outgoing_count_total", "dask_worker_spill_bytes_total",
	"dask_worker_spill_count_total", "dask_worker_spill_time_seconds_total", "dask_worker_tick_duration_maximum_seconds",
	"dask_worker_tick_count_total",
}

// get requests url under the name of a Kubernetes service.
func get(t *testing.T, url string, want int) string {
	t.Helper()

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "workers.team.svc.cluster.local:8790"

	tr := &http.Transport{}
	defer tr.CloseIdleConnections()

	resp, err := (&http.Client{Transport: tr, Timeout: fakescheduler.Timeout}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != want {
		t.Fatalf("%s: %s, %v", url, resp.Status, err)
	}
	return string(b)
}

func TestDashboard_HealthAndMetrics(t *testing.T) {
	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{
		StartOptions: options.StartOptions{
			NThreads:    3,
			MemoryLimit: 1000,
			Options:     options.Options{DashboardAddress: "127.0.0.1:0", Memory: &options.Memory{Target: 0.6}},
		},
		Execute: taskFuncs{"bad": returns(badSize{}), "big": returns(make([]byte, 1000))}.run,
		Process: fakeProcess(new(atomic.Int64)),
	})
	ss.Send(compute("big"))

	waitFinished(t, ss, "big")
	if r := getData(t, w, "big"); len(r.Data) != 1 {
		t.Fatalf("%+v", r)
	}

	ss.Send(compute("a"), compute("bad"))

	outcomes := 0
	ss.WaitFor("two outcomes", func(m wire.Msg) bool {
		switch m.(type) {
		case *wire.TaskFinished, *wire.TaskErred:
			outcomes++
		}
		return outcomes == 2
	})

	for range 2 { // stats are updated at the end of a batch, after messages are sent
		w.inbox.Do(func(ts *taskState) {})
	}

	base := fmt.Sprint("http://127.0.0.1:", w.dashboard.port)
	get(t, base+"/ready", http.StatusOK)
	w.changeDuty(func(d *duty) { d.draining = true })

	get(t, base+"/ready", http.StatusServiceUnavailable)
	if got := get(t, base+"/health", http.StatusOK); got != "ok" {
		t.Errorf("health %q", got)
	}

	text := get(t, base+"/metrics", http.StatusOK)
	for _, line := range []string{
		"dask_worker_threads 3", "dask_worker_tasks_executed_total 3", "dask_worker_tasks_failed_total 1",
		`dask_worker_tasks{state="memory"} 1`, `dask_worker_tasks{state="disk"} 1`, `dask_worker_tasks{state="error"} 1`,
		`dask_worker_memory_bytes{type="managed"}`, `dask_worker_memory_bytes{type="unmanaged"}`,
		`dask_worker_spill_count_total{activity="disk-write"} 1`, `dask_worker_spill_count_total{activity="disk-read"} 1`,
		`dask_worker_spill_count_total{activity="memory-read"} 0`, `dask_worker_spill_count_total{activity="serialize"} 1`,
		"dask_worker_transfer_outgoing_count_total 1", "dask_worker_transfer_outgoing_bytes_total 1024",
	} {
		if !strings.Contains(text, line) {
			t.Errorf("%q is missing in\n%s", line, text)
		}
	}

	for _, f := range families {
		if !strings.Contains(text, "\n# TYPE "+f+" ") {
			t.Errorf("no metric %s in\n%s", f, text)
		}
	}
}
