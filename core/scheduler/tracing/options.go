// Package tracing exports traces of graphs and tasks to an OpenTelemetry collector using
// OTLP over HTTP.
//
// Spans are built after the fact from worker reports, so the package needs only the OTLP
// message types. It avoids the OpenTelemetry SDK, which would make every program that
// runs a cluster larger and slower to start.
package tracing

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
)

// Options configures where traces are sent.
type Options struct {
	URL      string            // empty disables tracing
	Headers  map[string]string // sent with every request
	Resource map[string]string // resource attributes of the scheduler, such as service.name
}

// CheckEndpoint returns an error if endpoint is not a valid collector URL.
func CheckEndpoint(endpoint string) error {
	if u, err := url.Parse(endpoint); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("must be the URL of an OTLP/HTTP collector, such as http://localhost:4318, or %s", Off)
	}
	return nil
}

// Off is the endpoint value that disables tracing, regardless of the environment.
const Off = "none"

// NewOptions builds Options from endpoint and the standard OpenTelemetry environment
// variables. If endpoint is empty, it is also taken from the environment.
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
		return o, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL is grpc, but gdask only supports OTLP over HTTP; set "+
			"scheduler.otlp-endpoint to the collector's HTTP endpoint, or to %s", Off)
	default:
		o.URL = cmp.Or(getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"), withPath(exporter("ENDPOINT")))
	}
	if err := CheckEndpoint(o.URL); err != nil {
		return Options{}, fmt.Errorf("invalid OTEL_EXPORTER_OTLP_ENDPOINT %q: %w", exporter("ENDPOINT"), err)
	}
	o.Headers, o.Resource = pairs(exporter("HEADERS")), pairs(getenv("OTEL_RESOURCE_ATTRIBUTES"))
	o.Resource["service.name"] = cmp.Or(getenv("OTEL_SERVICE_NAME"), o.Resource["service.name"], "gdask")
	return o, nil
}

// pairs parses a list of key-value pairs, such as a=1,b=x%20y.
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
