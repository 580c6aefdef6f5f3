package tracing

import (
	"bytes"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

const otlp = "OTEL_EXPORTER_OTLP_"

// configure calls NewOptions with an environment of NAME=VALUE strings.
func configure(endpoint string, variables ...string) (*Options, hclog.Logger, *bytes.Buffer) {
	env := map[string]string{}
	for _, pair := range variables {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}

	var output bytes.Buffer
	log := hclog.New(&hclog.LoggerOptions{Output: &output, DisableTime: true})
	return NewOptions(endpoint, func(name string) string { return env[name] }, log), log, &output
}

// checkLog checks that the log has one line for each of want, and no secret.
func checkLog(t *testing.T, log *bytes.Buffer, want ...string) {
	t.Helper()

	lines := strings.FieldsFunc(log.String(), func(r rune) bool { return r == '\n' })
	ok := len(lines) == len(want) && !strings.Contains(log.String(), "hunter2")
	for i := 0; ok && i < len(want); i++ {
		ok = strings.Contains(lines[i], want[i])
	}
	if !ok {
		t.Errorf("want the lines %q, got:\n%s", want, log)
	}
}

func TestOptions_Endpoint(t *testing.T) {
	const b = otlp + "ENDPOINT=http://b "
	for _, test := range []struct{ endpoint, env, want, warning string }{
		{"", "", "", ""},
		{"http://a:4318/", b, "http://a:4318/v1/traces", ""},
		{"http://a/v1/traces", "", "http://a/v1/traces", ""},
		{"http://a/x%2Fy/?k=v", "", "http://a/x%2Fy/v1/traces?k=v", ""},
		{"", b + otlp + "TRACES_ENDPOINT=", "http://b/v1/traces", ""},
		{"", b + otlp + "TRACES_ENDPOINT=https://c/spans/", "https://c/spans/", ""},
		{"", "OTEL_TRACES_EXPORTER=OTLP", "http://localhost:4318/v1/traces", ""},
		{"none", b, "", ""},
		{"", b + "OTEL_TRACES_EXPORTER=none", "", ""},
		{"", b + "OTEL_TRACES_EXPORTER=zipkin", "", "zipkin"},
		{"", b + "OTEL_TRACES_EXPORTER=console,otlp", "http://b/v1/traces", "console"},
		{"", b + "OTEL_TRACES_EXPORTER=otpl", "http://b/v1/traces", "otpl"},
		{"", b + "OTEL_SDK_DISABLED=TRUE", "", ""},
		{"", b + "OTEL_SDK_DISABLED=1", "http://b/v1/traces", "OTEL_SDK_DISABLED"},
		{"http://a", "OTEL_SDK_DISABLED=true", "http://a/v1/traces", "takes precedence"},
		{"http://a", "OTEL_TRACES_SAMPLER=always_off", "", ""},
		{"http://a", "OTEL_TRACES_SAMPLER=ParentBased_Always_Off", "http://a/v1/traces", ""},
		{"", b + "OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=0", "", ""},
		{"", b + otlp + "PROTOCOL=gRPC", "", "gdask only supports OTLP over HTTP"},
		{"", b + otlp + "PROTOCOL=grpc " + otlp + "TRACES_PROTOCOL=http/protobuf", "http://b/v1/traces", ""},
		{"http://a", otlp + "PROTOCOL=grpc", "http://a/v1/traces", "only supports http/protobuf"},
		{"", otlp + "ENDPOINT=b:4318", "", "such as http://localhost:4318"},
		{"", b + otlp + "TRACES_ENDPOINT=me:hunter2@c:4318", "", `TRACES_ENDPOINT \"c:4318\"`},
		{"", otlp + "ENDPOINT=http://me:hunter2#x@c", "", "invalid " + otlp + "ENDPOINT"},
		{"", otlp + "ENDPOINT=c/?key=hunter2", "", "invalid " + otlp + "ENDPOINT"},
		{"https://a", otlp + "CERTIFICATE=options.go", "", "contains no PEM certificate"},
		{"https://a", otlp + "CERTIFICATE=.", "", "not a regular file"},
		{"https://a", otlp + "CLIENT_KEY=options.go", "", "must be set together"},
		{"https://a", otlp + "CLIENT_KEY=hunter2 " + otlp + "CLIENT_CERTIFICATE=options.go", "", "CLIENT_KEY must be the path of a PEM file"},
	} {
		t.Run(test.endpoint+" "+test.env, func(t *testing.T) {
			o, _, log := configure(test.endpoint, strings.Fields(test.env)...)
			if (o == nil) != (test.want == "") || (o != nil && o.url.String() != test.want) {
				t.Errorf("got %+v, want the URL %q", o, test.want)
			}

			if test.warning == "" {
				checkLog(t, log)
			} else {
				checkLog(t, log, test.warning)
			}
		})
	}
}

func describe(o *Options) string {
	return fmt.Sprint(o.headers, o.gzip, o.resource, o.ratio, o.requestTimeout, o.exportTimeout,
		o.delay, o.queueSize, o.batchSize,
		o.attributeCount, o.attributeLength)
}

func TestOptions_InvalidEnvVarWarnsOnce(t *testing.T) {
	const sampler = "OTEL_TRACES_SAMPLER=traceidratio "
	defaults, _, _ := configure("http://a")
	for _, env := range []string{
		otlp + "COMPRESSION=zstd", otlp + "TIMEOUT=10s", otlp + "TRACES_TIMEOUT=-1", otlp + "TIMEOUT=99999999999999999999", otlp + "PROTOCOL=http/json",
		otlp + "PROTOCOL=thrift", otlp + "HEADERS=hunter2", otlp + "HEADERS=Authorization:hunter2==", otlp + "HEADERS=a=hunter2%0A", otlp + "HEADERS=a=hunter2%",
		otlp + "HEADERS=content-encoding=br", otlp + "CERTIFICATE=ca.pem", "OTEL_RESOURCE_ATTRIBUTES=a=1,b", "OTEL_CONFIG_FILE=otel.yaml",
		"OTEL_TRACES_SAMPLER=jaeger_remote", "OTEL_TRACES_SAMPLER_ARG=0.5", sampler + "OTEL_TRACES_SAMPLER_ARG=NaN", sampler + "OTEL_TRACES_SAMPLER_ARG=1.5",
		"OTEL_BSP_MAX_QUEUE_SIZE=0", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=50001", "OTEL_BSP_SCHEDULE_DELAY=0.5", "OTEL_ATTRIBUTE_COUNT_LIMIT=-1",
	} {
		t.Run(env, func(t *testing.T) {
			o, _, log := configure("http://a", strings.Fields(env)...)
			if describe(o) != describe(defaults) {
				t.Errorf("got  %s\nwant %s", describe(o), describe(defaults))
			}
			name, _, _ := strings.Cut(strings.TrimPrefix(env, sampler), "=")
			checkLog(t, log, name)
		})
	}
}

func TestOptions_EnvVarPrecedence(t *testing.T) {
	o, _, log := configure("http://a",
		otlp+"HEADERS=a=1", otlp+"TRACES_HEADERS= b = x%20y+z= ,", otlp+"COMPRESSION=gzip", otlp+"TRACES_COMPRESSION=none",
		otlp+"TIMEOUT=250", otlp+"TRACES_TIMEOUT=soon",
		"OTEL_BSP_EXPORT_TIMEOUT=0", "OTEL_BSP_SCHEDULE_DELAY=0", "OTEL_BSP_MAX_QUEUE_SIZE=7",
		"OTEL_RESOURCE_ATTRIBUTES=service.name=a,k%2C=v", "OTEL_SERVICE_NAME=etl", "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.25",
		"OTEL_ATTRIBUTE_COUNT_LIMIT=3", "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT=9", "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT=5")

	const want = "map[B:[x y+z=]] false map[k,:v service.name:etl] 0.25 250ms 596h31m23.647s 0s 7 7 3 5"
	if describe(o) != want {
		t.Errorf("got  %s\nwant %s", describe(o), want)
	}
	checkLog(t, log, "TRACES_TIMEOUT")
}

func FuzzEnvironment(f *testing.F) {
	for _, seed := range []string{"a=1,b=x%20y", "http://u:p@h/x?k=v", "0.5", "gzip", "%", ",=,"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, value string) {
		got := map[string]string{}
		want := map[string]string{"k" + value: value}
		escaped := strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
		invalid := parsePairs("k"+escaped+"="+escaped, func(k, v string) bool {
			got[k] = v
			return true
		})
		if len(invalid) > 0 || !maps.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}

		for _, endpoint := range []string{"http://me:" + value + "hunter2@host", "http://me:hunter2" + value + "@host", "http://host?hunter2" + value} {
			if shown := RedactEndpoint(endpoint); strings.Contains(shown, "hunter2") {
				t.Errorf("%q is shown as %q", endpoint, shown)
			}
		}

		for _, endpoint := range []string{"", "http://a"} {
			log := hclog.NewNullLogger()
			if o := NewOptions(endpoint, func(name string) string {
				if strings.Contains(name, "CERTIFICATE") || strings.Contains(name, "KEY") {
					return "" // do not open arbitrary files
				}
				return value
			}, log); o != nil {
				if !(o.ratio > 0 && o.ratio <= 1) || o.batchSize < 1 || o.batchSize > o.queueSize || o.requestTimeout <= 0 {
					t.Error(describe(o))
				}
				NewExporter(o, value, log)
			}
		}
	})
}
