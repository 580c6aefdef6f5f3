package tracing

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state"
)

func TestTheEndpointComesFromTheOptionOrTheEnvironment(t *testing.T) {
	const otlp = "OTEL_EXPORTER_OTLP_"
	for _, test := range []struct{ endpoint, env, want string }{
		{"", "", " "},
		{"http://a:4318/", otlp + "ENDPOINT=http://b", "http://a:4318/v1/traces gdask"},
		{"http://a/v1/traces", "OTEL_SERVICE_NAME=etl", "http://a/v1/traces etl"},
		{"", otlp + "ENDPOINT=http://b OTEL_RESOURCE_ATTRIBUTES=service.name=etl", "http://b/v1/traces etl"},
		{"", otlp + "ENDPOINT=http://b " + otlp + "TRACES_ENDPOINT=https://c/spans", "https://c/spans gdask"},
		{"none", otlp + "ENDPOINT=http://b", " "},
		{"", otlp + "ENDPOINT=http://b OTEL_TRACES_EXPORTER=none", " "},
		{"", otlp + "ENDPOINT=http://b OTEL_SDK_DISABLED=TRUE", " "},
		{"", otlp + "ENDPOINT=http://b " + otlp + "PROTOCOL=grpc", "gdask only supports OTLP over HTTP"},
		{"", otlp + "ENDPOINT=b:4318", "such as http://localhost:4318"},
	} {
		env := map[string]string{}
		for pair := range strings.FieldsSeq(test.env) {
			name, value, _ := strings.Cut(pair, "=")
			env[name] = value
		}
		o, err := NewOptions(test.endpoint, func(name string) string { return env[name] })
		if got := o.URL + " " + o.Resource["service.name"]; err == nil && got != test.want ||
			err != nil && (o.URL != "" || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%+v: %q, %v", test, got, err)
		}
	}
}

func TestACollectorThatTakesNothingCostsBoundedMemory(t *testing.T) {
	for code, kept := range map[int]int{http.StatusServiceUnavailable: maxQueued, http.StatusBadRequest: 0} {
		collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		var log bytes.Buffer
		e := NewExporter(Options{URL: collector.URL}, hclog.New(&hclog.LoggerOptions{Output: &log}))
		e.Add(nil, make([]state.RunSpan, max(kept+7, 7)))
		e.runs[0].Kind = "not UTF-8: \xff"
		e.flush(t.Context())
		e.flush(t.Context())
		collector.Close()
		if len(e.runs) != kept || strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), fmt.Sprint(code)) ||
			kept > 0 && !strings.Contains(log.String(), "dropped=7") {
			t.Errorf("%d: %d spans are kept; log: %s", code, len(e.runs), &log)
		}
	}
}
