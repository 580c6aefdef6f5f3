// Package tracing sends traces of graphs and tasks to an OpenTelemetry collector, by OTLP over HTTP.
//
// Spans are made after the fact, from what workers report. So it needs only the messages of OTLP, and not the SDK, which would
// make every program with a cluster larger and slower to start.
package tracing

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
)

// Options say where traces go.
type Options struct {
	URL      string            // "" is nowhere
	Headers  map[string]string // of each request
	Resource map[string]string // attributes of the scheduler, such as service.name
}

// CheckEndpoint returns an error unless a text is the address of a collector.
func CheckEndpoint(endpoint string) error {
	if u, err := url.Parse(endpoint); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("give the address of a collector that takes OTLP over HTTP, such as http://localhost:4318, or %s", Off)
	}
	return nil
}

// Off is the endpoint that stands for no traces, whatever the environment says.
const Off = "none"

// NewOptions completes an endpoint by OpenTelemetry's variables of the environment. They also name one if it is "".
func NewOptions(endpoint string, getenv func(string) string) (o Options, err error) {
	exporter := func(name string) string {
		return cmp.Or(getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	withPath := func(base string) string {
		return strings.TrimSuffix(strings.TrimSuffix(base, "/"), "/v1/traces") + "/v1/traces"
	}
	switch wanted := getenv("OTEL_TRACES_EXPORTER"); {
	case endpoint == Off:
		return o, nil
	case endpoint != "":
		o.URL = withPath(endpoint)
	case exporter("ENDPOINT") == "", strings.EqualFold(getenv("OTEL_SDK_DISABLED"), "true"), wanted != "" && !strings.Contains(wanted, "otlp"):
		return o, nil
	case exporter("PROTOCOL") == "grpc":
		return o, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL is grpc, but gdask sends OTLP over HTTP; set scheduler.otlp-endpoint to that port of the collector, or to %s", Off)
	default:
		o.URL = cmp.Or(getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"), withPath(exporter("ENDPOINT")))
	}
	if err := CheckEndpoint(o.URL); err != nil {
		return Options{}, fmt.Errorf("OTEL_EXPORTER_OTLP_ENDPOINT is %q; %w", exporter("ENDPOINT"), err)
	}
	o.Headers, o.Resource = pairs(exporter("HEADERS")), pairs(getenv("OTEL_RESOURCE_ATTRIBUTES"))
	o.Resource["service.name"] = cmp.Or(getenv("OTEL_SERVICE_NAME"), o.Resource["service.name"], "gdask")
	return o, nil
}

// pairs reads a text such as a=1,b=x%20y.
func pairs(text string) map[string]string {
	all := map[string]string{}
	for pair := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(pair, "=")
		if decoded, err := url.PathUnescape(strings.TrimSpace(value)); ok && err == nil {
			all[strings.TrimSpace(name)] = decoded
		}
	}
	return all
}
