// Package tracing exports traces of graphs and tasks to an OpenTelemetry collector using
// OTLP over HTTP.
//
// Spans are built after the fact from worker reports, so the package needs only the OTLP
// message types. It avoids the OpenTelemetry SDK and its exporter, which import gRPC, report
// problems through process-wide handlers that belong to the embedding program, and count a
// sign-in page as a successful export.
//
// A graph's span lasts until none of its tasks are left to run. It has a child span for each attempt,
// which in turn has spans for transfers and disk reads. Tasks that are submitted at different times
// belong to different graphs.
//
// # Environment variables
//
// Each OTEL_EXPORTER_OTLP_* variable has an OTEL_EXPORTER_OTLP_TRACES_* form that takes precedence.
// Times are in milliseconds, and a timeout of 0 means no limit. An empty variable counts as unset. An
// invalid or unsupported value is ignored with a warning, except that an unusable endpoint, certificate
// or key disables tracing.
//
//   - OTEL_EXPORTER_OTLP_ENDPOINT: base URL, to which /v1/traces is added; the TRACES form is the full
//     URL.
//   - OTEL_EXPORTER_OTLP_PROTOCOL (default http/protobuf): grpc disables tracing, unless
//     scheduler.otlp-endpoint is set.
//   - OTEL_EXPORTER_OTLP_HEADERS: request headers, percent-encoded, such as a=1,b=x%20y.
//   - OTEL_EXPORTER_OTLP_COMPRESSION (default none): gzip or none.
//   - OTEL_EXPORTER_OTLP_TIMEOUT (default 10000): timeout of one request.
//   - OTEL_EXPORTER_OTLP_CERTIFICATE (default system CAs): PEM file with the CAs to trust.
//   - OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE, OTEL_EXPORTER_OTLP_CLIENT_KEY: PEM files for mutual TLS,
//     reloaded for each connection.
//   - OTEL_SDK_DISABLED (default false): true disables tracing.
//   - OTEL_TRACES_EXPORTER: none or another exporter disables tracing; otlp makes http://localhost:4318
//     the default endpoint.
//   - OTEL_TRACES_SAMPLER (default parentbased_always_on): always_on, always_off or traceidratio, with
//     or without parentbased_; jaeger_remote and xray are not supported.
//   - OTEL_TRACES_SAMPLER_ARG (default 1): fraction of graphs that traceidratio exports, each with all
//     its spans.
//   - OTEL_SERVICE_NAME (default gdask): the service.name resource attribute.
//   - OTEL_RESOURCE_ATTRIBUTES: resource attributes, in the same format as headers.
//   - OTEL_BSP_SCHEDULE_DELAY (default 1000): how long spans wait for a batch to fill.
//   - OTEL_BSP_MAX_EXPORT_BATCH_SIZE (default 2000): spans per request; a request also holds at most 3
//     MiB of spans.
//   - OTEL_BSP_MAX_QUEUE_SIZE (default 50000): queued spans of tasks, and separately of graphs.
//   - OTEL_BSP_EXPORT_TIMEOUT (default 300000): timeout of one batch, including retries.
//   - OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT, OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT: characters per span
//     attribute; no string exceeds 4096 bytes.
//   - OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT, OTEL_ATTRIBUTE_COUNT_LIMIT (default 128): attributes per span.
//
// The OTEL_BSP_* defaults differ from the OpenTelemetry SDKs' defaults, which would drop most spans of
// a large graph.
//
// # When the collector fails
//
// Exporting never blocks tasks: when the queue is full, new spans are dropped. On shutdown, the
// scheduler spends at most 2 seconds sending the remaining spans. It handles responses as follows:
//
//   - 429, 502, 503, 504, a connection error or a timeout: retries after 1 second, doubling up to 30
//     seconds, with jitter.
//   - One of these statuses with Retry-After: sends nothing for at least that long, up to 1 hour.
//   - Partial success: logs the collector's message and does not retry.
//   - 307 or 308 to the same origin, or to HTTPS on the same host: follows the redirect.
//   - Any other redirect or error, a refused certificate, an HTML page or a body over 4 MiB: drops the
//     batch.
//
// Each kind of failure is logged at most once a minute and on shutdown, with the collector's message
// and the number of dropped spans. Header values and URL credentials are redacted.
package tracing

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/secrets"
)

// Off is the endpoint value that disables tracing, regardless of the environment.
const Off = "none"

// Options configures an Exporter. Use NewOptions to create it.
type Options struct {
	url      *url.URL
	headers  http.Header
	tls      *tls.Config
	gzip     bool
	resource map[string]string // attributes of the scheduler, such as service.name
	ratio    float64           // fraction of the traces to export

	parentBased bool // a graph that continues a trace follows its sampling decision instead of ratio

	requestTimeout time.Duration // for one request
	exportTimeout  time.Duration // for one batch, including retries
	delay          time.Duration // how long spans wait for their batch to fill
	queueSize      int           // in spans
	batchSize      int           // in spans

	attributeCount  int // per span
	attributeLength int // in characters
}

// CheckEndpoint returns an error if endpoint is not a valid collector URL.
func CheckEndpoint(endpoint string) error {
	_, err := parseEndpoint(endpoint)
	return err
}

func parseEndpoint(endpoint string) (*url.URL, error) {
	u, err := url.Parse(endpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("must be the URL of an OTLP/HTTP collector, such as http://localhost:4318, or %s", Off)
	}
	return u, nil
}

// RedactEndpoint returns endpoint without its credentials and query. It also works on
// URLs that cannot be parsed, such as those with a "#" in the password.
func RedactEndpoint(endpoint string) string {
	shown := endpoint
	if i := strings.IndexAny(endpoint, "?#"); i >= 0 {
		shown = endpoint[:i]
		if strings.Contains(endpoint[i:], "@") {
			return secrets.Redacted
		}
	}

	if _, rest, ok := strings.CutLast(shown, "@"); ok {
		if scheme, _, _ := strings.Cut(shown, "://"); scheme == "http" || scheme == "https" {
			return scheme + "://" + rest
		}
		return rest
	}
	return shown
}

// NewOptions builds Options from endpoint and the standard OpenTelemetry environment
// variables, or returns nil if tracing is disabled. If endpoint is empty, it is also taken
// from the environment. Invalid variables cause a warning instead of an error, since they
// may be intended for other programs.
func NewOptions(endpoint string, getenv func(string) string, log hclog.Logger) *Options {
	env := environment{getenv: getenv, log: log}
	u, err := env.endpoint(endpoint)
	var o *Options
	if u != nil {
		o, err = env.options(u)
	}
	if err != nil {
		env.log.Warn("tracing disabled", "error", err)
	}
	return o
}

// endpoint returns the URL to post to, or nil if tracing is disabled.
func (e environment) endpoint(configured string) (*url.URL, error) {
	if configured == Off {
		return nil, nil
	}

	name, endpoint := e.first(exporterVariables("ENDPOINT"))
	exporter := e.exporter()
	switch {
	case configured != "":
		name = "scheduler.otlp-endpoint"
		endpoint = configured
	case endpoint == "" && exporter == "otlp":
		endpoint = "http://localhost:4318"
	case endpoint == "", endpoint == Off:
		return nil, nil
	}

	disabledBy := ""
	if exporter == "none" {
		disabledBy = "OTEL_TRACES_EXPORTER"
	}
	if _, disabled := e.choice([]string{"OTEL_SDK_DISABLED"}, "true", "false"); disabled == "true" {
		disabledBy = "OTEL_SDK_DISABLED"
	}

	if disabledBy != "" {
		if configured == "" {
			return nil, nil
		}
		e.ignore(disabledBy, "scheduler.otlp-endpoint takes precedence; set it to none to disable tracing")
	}

	variable, protocol := e.choice(exporterVariables("PROTOCOL"), "http/protobuf", "http/json", "grpc")
	switch {
	case protocol == "grpc" && configured == "": // the endpoint is a gRPC port
		return nil, fmt.Errorf("%s is grpc, but gdask only supports OTLP over HTTP; set "+
			"scheduler.otlp-endpoint to the collector's HTTP endpoint, or to %s", variable, Off)
	case protocol == "grpc", protocol == "http/json":
		e.ignore(variable, "gdask only supports http/protobuf")
	}

	u, err := parseEndpoint(endpoint)
	if err != nil {
		return nil, fmt.Errorf("invalid %s %q: %w", name, RedactEndpoint(endpoint), err)
	}

	if name != "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" {
		withPath := func(base string) string {
			return strings.TrimSuffix(strings.TrimSuffix(base, "/"), "/v1/traces") + "/v1/traces"
		}
		escaped := u.EscapedPath()
		u.Path = withPath(u.Path)
		u.RawPath = withPath(escaped)
	}

	return u, nil
}

// exporter returns "otlp" if OTEL_TRACES_EXPORTER lists it, "none" if it selects only
// other exporters, and "" if it selects nothing.
func (e environment) exporter() string {
	const name = "OTEL_TRACES_EXPORTER"
	selected := ""
	unsupported := false
	for item := range strings.SplitSeq(strings.ToLower(e.get(name)), ",") {
		item = strings.TrimSpace(item)

		switch item {
		case "":
		case "otlp":
			selected = item
		case "none":
			selected = cmp.Or(selected, item)
		case "zipkin", "jaeger", "console", "logging", "otlp/stdout":
			selected = cmp.Or(selected, "none")
			unsupported = true
		default:
			unsupported = true
		}
	}

	if unsupported {
		e.log.Warn("unsupported trace exporter; gdask only supports otlp and none",
			"variable", name, "value", e.get(name))
	}

	return selected
}

// options reads everything but the endpoint. It returns nil if no trace would be sampled.
// The batch defaults differ from the specification's, which would drop most spans of a
// graph with many short tasks.
func (e environment) options(u *url.URL) (*Options, error) {
	for _, name := range []string{"OTEL_CONFIG_FILE", "OTEL_EXPERIMENTAL_CONFIG_FILE"} {
		if e.get(name) != "" {
			e.ignore(name, "gdask does not read OpenTelemetry configuration files; use environment variables")
		}
	}

	ratio, parentBased := e.sampler()
	if ratio == 0 && !parentBased { // otherwise a caller's trace may still be sampled
		return nil, nil
	}

	config, err := e.tlsConfig(u)
	if err != nil {
		return nil, err
	}

	_, compression := e.choice(exporterVariables("COMPRESSION"), "gzip", "none")
	o := &Options{
		url:            u,
		headers:        e.headers(),
		tls:            config,
		gzip:           compression == "gzip",
		resource:       e.resource(),
		ratio:          ratio,
		parentBased:    parentBased,
		requestTimeout: e.timeout(10_000, exporterVariables("TIMEOUT")...),
		exportTimeout:  e.timeout(300_000, "OTEL_BSP_EXPORT_TIMEOUT"),
		delay:          time.Duration(e.integer(1000, 0, math.MaxInt32, "OTEL_BSP_SCHEDULE_DELAY")) * time.Millisecond,
		queueSize:      e.integer(50_000, 1, math.MaxInt32, "OTEL_BSP_MAX_QUEUE_SIZE"),
		attributeCount: e.integer(128, 0, math.MaxInt32,
			"OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", "OTEL_ATTRIBUTE_COUNT_LIMIT"),
		attributeLength: e.integer(maxString, 0, math.MaxInt32,
			"OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT"),
	}

	o.batchSize = e.integer(min(2000, o.queueSize), 1, o.queueSize, "OTEL_BSP_MAX_EXPORT_BATCH_SIZE")
	return o, nil
}

// sampler returns the fraction of traces to export, and whether a parent span's decision takes precedence.
func (e environment) sampler() (ratio float64, parentBased bool) {
	const argument = "OTEL_TRACES_SAMPLER_ARG"
	ratioSamplers := []string{"traceidratio", "parentbased_traceidratio"}
	_, sampler := e.choice([]string{"OTEL_TRACES_SAMPLER"},
		append(ratioSamplers, "always_on", "parentbased_always_on", "always_off", "parentbased_always_off")...)
	parentBased = sampler == "" || strings.HasPrefix(sampler, "parentbased_")
	if slices.Contains(ratioSamplers, sampler) {
		return e.fraction(argument), parentBased
	}

	if e.get(argument) != "" {
		e.ignore(argument, "it only applies if OTEL_TRACES_SAMPLER is "+strings.Join(ratioSamplers, " or "))
	}

	if strings.HasSuffix(sampler, "always_off") {
		return 0, parentBased
	}
	return 1, parentBased
}
