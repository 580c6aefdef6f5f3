package scheduler

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

func TestReady_RequiresWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		check := func(path string, want int) {
			t.Helper()
			if code, body := get(t, s, path); code != want {
				t.Errorf("%s: %d %s", path, code, body)
			}
		}
		check("/ready", http.StatusServiceUnavailable)
		check("/ready?workers=0", http.StatusOK)

		newWorker(t, s, firstWorker, 1)
		check("/ready", http.StatusOK)
		check("/ready?workers=2", http.StatusServiceUnavailable)
		check("/ready?workers=all", http.StatusBadRequest)
	})
}

func TestTracing_OneTracePerGraph(t *testing.T) {
	useSockets(t)

	spans := make(chan *tracepb.Span, 100)
	busy := make(chan struct{}, 1)
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case busy <- struct{}{}: // force a retry of the first request
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		default:
		}

		var data tracepb.TracesData
		body, _ := io.ReadAll(r.Body)
		if err := proto.Unmarshal(body, &data); err != nil || r.URL.Path != "/v1/traces" || r.Header.Get("X-Key") != "a b" {
			t.Errorf("%s with %v: %v", r.URL, r.Header, err)
			return
		}

		for _, s := range data.GetResourceSpans()[0].GetScopeSpans()[0].GetSpans() {
			spans <- s
		}
	}))
	t.Cleanup(collector.Close)

	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-key=a%20b")
	startWithFinishedJob(t, func(o *Options) { o.OTLPEndpoint = collector.URL })

	var all []*tracepb.Span
	names := map[string]string{} // keyed by ID
	for len(all) == 0 || all[len(all)-1].GetName() != "graph sum" {
		s := <-spans
		all = append(all, s)
		names[string(s.GetSpanId())] = s.GetName()
	}

	var got []string
	for _, s := range all {
		got = append(got, strings.TrimSpace(names[string(s.GetParentSpanId())]+">"+s.GetName()+" "+s.GetStatus().GetMessage()))
		if string(s.GetTraceId()) != string(all[0].GetTraceId()) || s.GetStartTimeUnixNano() > s.GetEndTimeUnixNano() {
			t.Errorf("%v", s)
		}
	}

	const want = "graph sum>load, load>transfer, load>compute, graph sum>sum no luck, password=<redacted>, graph sum>sum, sum>transfer, sum>compute, >graph sum"
	if text := strings.Join(got, ", "); text != want || len(names) != len(all) {
		t.Errorf("got  %s\nwant %s", text, want)
	}
}

func TestMonitoring_ServiceNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.DashboardAddress, set.DashboardPrefix = "127.0.0.1:0", "/below" })
		client := httpClient()
		for host := range strings.FieldsSeq("scheduler scheduler.default:8787 scheduler.prod.svc scheduler-0.scheduler.prod.svc.cluster.local.:8787") {
			for path, open := range map[string]bool{
				"health":           true,
				"ready?workers=0":  true,
				"metrics":          true,
				"status":           false,
				"json/status.json": false,
			} {
				for agent, allowed := range map[string]bool{"Prometheus/3.5.0": open, "Mozilla/5.0": false} {
					req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
						strings.TrimSuffix(s.DashboardLink(), "status")+path, nil)
					if err != nil {
						t.Fatal(err)
					}

					req.Host = host
					req.Header.Set("User-Agent", agent)

					resp, err := client.Do(req)
					if err != nil {
						t.Fatal(err)
					}

					_ = resp.Body.Close()
					if (resp.StatusCode == http.StatusOK) != allowed {
						t.Errorf("%s from %s under %s: %s", path, agent, host, resp.Status)
					}
				}
			}
		}
	})
}

// A stat panel with a range query keeps showing the last value that it got.
func TestGrafana_NoDataWithoutScheduler(t *testing.T) {
	var grafana struct {
		Panels []struct {
			Type, Title string
			Targets     []struct {
				Expr    string
				Instant bool
			}
		}
	}

	text, err := os.ReadFile("../../examples/grafana/gdask.json")
	if err != nil || json.Unmarshal(text, &grafana) != nil || len(grafana.Panels) == 0 {
		t.Fatal("no panels: ", err)
	}

	for _, panel := range grafana.Panels {
		for _, target := range panel.Targets {
			outlives := strings.Contains(target.Expr, "rate(") && !strings.Contains(target.Expr, " and on () ")
			if strings.Contains(target.Expr, "vector(") || (panel.Type == "stat" && (!target.Instant || outlives)) {
				t.Errorf("%s has a value while the scheduler is down: %+v", panel.Title, target)
			}
		}
	}
}

func TestGrafana_MetricsExist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text, err := os.ReadFile("../../examples/grafana/gdask.json")
		if err != nil || !json.Valid(text) {
			t.Fatal("no JSON: ", err)
		}

		_, metrics := get(t, startWithFinishedJob(t, withDashboard), "/metrics")
		names := regexp.MustCompile(`g?dask_scheduler_\w+`).FindAllString(string(text), -1)
		for _, name := range names {
			if !strings.Contains(metrics, "# TYPE "+name+" ") {
				t.Errorf("there is no metric %s", name)
			}
		}

		if len(names) < 10 {
			t.Errorf("it has only %v", names)
		}
	})
}
