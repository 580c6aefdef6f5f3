package engine

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
)

// constants is a Prometheus collector that yields a fixed set of metrics.
type constants []prometheus.Metric

func (constants) Describe(chan<- *prometheus.Desc) {}
func (c constants) Collect(out chan<- prometheus.Metric) {
	for _, m := range c {
		out <- m
	}
}

func TestMetrics_MatchPrometheusFormat(t *testing.T) {
	page := newMetricsPage()
	page.gauge("tasks", "Tasks.\nIn each state.", 3, "state", `m"e\m`)
	page.counter("b_total", "", 1e9)
	page.gauge("tasks", "Tasks.\nIn each state.", 0.25, "state", "error")
	page.add(usermetrics.Metric{
		Name:   "a_total",
		Help:   "Hits.",
		Value:  7,
		Labels: map[string]string{"gpu": "0", "cache": "größe"},
	})
	page.add(usermetrics.Metric{Name: "a_total", Help: "Hits.", Value: 8, Labels: map[string]string{"gpu": "1", "cache": "b"}})

	metric := func(name, help string, kind prometheus.ValueType, v float64, labels prometheus.Labels) prometheus.Metric {
		return prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, v)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(constants{
		metric("tasks", "Tasks.\nIn each state.", prometheus.GaugeValue, 3, prometheus.Labels{"state": `m"e\m`}),
		metric("b_total", "", prometheus.CounterValue, 1e9, nil),
		metric("tasks", "Tasks.\nIn each state.", prometheus.GaugeValue, 0.25, prometheus.Labels{"state": "error"}),
		metric("a_total", "Hits.", prometheus.CounterValue, 7, prometheus.Labels{"gpu": "0", "cache": "größe"}),
		metric("a_total", "Hits.", prometheus.CounterValue, 8, prometheus.Labels{"gpu": "1", "cache": "b"}),
	})
	response := func(h http.Handler, accept string) (format, body string) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil)
		r.Header.Set("Accept", accept)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Header().Get("Content-Type"), w.Body.String()
	}
	for _, accept := range []string{"", "text/plain", "application/openmetrics-text;version=1.0.0",
		"application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"} {
		format, got := response(page, accept)
		wantFormat, want := response(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), accept)
		if format != wantFormat || got != want {
			t.Errorf("%s: %s\n%s\nwant %s\n%s", accept, format, got, wantFormat, want)
		}
	}
}
