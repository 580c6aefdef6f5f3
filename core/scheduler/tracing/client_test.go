package tracing

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/trace/v1"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/core/scheduler/state"
)

func encoded(m proto.Message) string {
	body, _ := proto.Marshal(m)
	return string(body)
}

func partialSuccess(rejected int64, message string) string {
	partial := &collectorpb.ExportTracePartialSuccess{RejectedSpans: rejected, ErrorMessage: message}
	return encoded(&collectorpb.ExportTraceServiceResponse{PartialSuccess: partial})
}

// respond returns a handler with a fixed response. The headers are pairs of name and value.
func respond(code int, body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", protobufType)
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.WriteHeader(code)
		io.WriteString(w, body)
	}
}

// exportOnce exports three spans, without timeouts that a loaded machine could exceed.
func exportOnce(t *testing.T, endpoint string, env ...string) *bytes.Buffer {
	t.Helper()

	o, log, output := configure(endpoint, append(env, otlp+"TIMEOUT=0")...)
	if o == nil {
		t.Fatal(output)
	}

	e := NewExporter(o, "v1", log)
	defer e.client.http.CloseIdleConnections()

	e.Add(nil, make([]state.RunSpan, 3))
	e.flush(t.Context(), nil)
	return output
}

func TestClient_PermanentErrors(t *testing.T) {
	var bomb bytes.Buffer
	w := gzip.NewWriter(&bomb)
	w.Write(make([]byte, 2*maxResponseSize))
	w.Close()

	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("followed a redirect to another origin")
	}))
	defer other.Close()

	for name, test := range map[string]struct {
		handler  http.HandlerFunc
		requests int32
		warning  string
	}{
		"success":         {respond(200, ""), 1, ""},
		"no content":      {respond(204, ""), 1, ""},
		"JSON success":    {respond(200, `{"partialSuccess":{},"x":1}`, "Content-Type", "application/json"), 1, ""},
		"partial success": {respond(200, partialSuccess(2, "too old")), 1, `error="too old" dropped=2`},
		"JSON partial":    {respond(200, `{"partialSuccess":{"rejectedSpans":"1"}}`, "Content-Type", "application/json"), 1, "dropped=1"},
		"warning":         {respond(200, partialSuccess(0, "deprecated")), 1, "error=deprecated dropped=0"},
		"HTML":            {respond(200, "", "Content-Type", "text/html; charset=utf-8"), 1, "instead of an OTLP response"},
		"mislabeled HTML": {respond(200, "<html>Sign in</html>"), 1, "instead of an OTLP response"},
		"incomplete":      {respond(200, "", "Content-Length", "10"), 1, "incomplete body"},
		"status":          {respond(400, encoded(&statuspb.Status{Message: "bad\n\x1b[2Jspan"})), 1, `x1b[2Jspan" dropped=3`},
		"quoted secrets":  {respond(401, "hunter2-h, hunter2-p, hunter2-q", "Content-Type", "text/plain"), 1, "<redacted>, <redacted>, <redacted>"},
		"500":             {respond(500, "", "Retry-After", "1"), 1, "500 Internal Server Error"},
		"408":             {respond(408, ""), 1, "408"},
		"too large":       {respond(503, bomb.String(), "Content-Encoding", "gzip"), 1, "larger than 4 MiB"},
		"302":             {respond(302, "", "Location", "/login?session=hunter2"), 1, `redirect to \"/login\"`},
		"307":             {respond(307, "", "Location", "/moved"), 2, ""},
		"307 elsewhere":   {respond(307, "", "Location", other.URL), 1, "redirect to"},
		"308 loop":        {respond(308, "", "Location", "/v1/traces"), 1 + maxRedirects, "redirect to"},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				_, password, _ := r.BasicAuth()
				if len(readSpans(t, r)) != 3 || r.Method != http.MethodPost || password != "hunter2-p" ||
					r.Header.Get("X-Key") != "Key hunter2-h" ||
					r.UserAgent() != "gdask-OTLP-Exporter-Go/v1" || r.Header.Get("Content-Encoding") != "gzip" {
					t.Errorf("%s with %v", r.Method, r.Header)
				}

				if r.URL.Path != "/moved" {
					test.handler(w, r)
				}
			}))
			defer collector.Close()

			endpoint := strings.Replace(collector.URL, "//", "//me:hunter2-p@", 1) + "?k=hunter2-q"
			log := exportOnce(t, endpoint, otlp+"HEADERS=x-key=Key%20hunter2-h", otlp+"COMPRESSION=GZIP")
			if requests.Load() != test.requests {
				t.Errorf("%d requests, want %d", requests.Load(), test.requests)
			}

			if test.warning == "" {
				checkLog(t, log)
			} else {
				checkLog(t, log, test.warning)
			}
		})
	}
}

func TestClient_TransientConnectionErrors(t *testing.T) {
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer collector.Close()

	o, _, _ := configure(collector.URL + "?k=hunter2")
	if out := newClient(o, "v1").post(t.Context(), nil); !out.retry || strings.Contains(out.message, "hunter2") {
		t.Errorf("%+v", out)
	}
}

func TestClient_MutualTLS(t *testing.T) {
	dir := t.TempDir()
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{
		NotAfter:    time.Now().Add(time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}

	der, _ := x509.CreateCertificate(rand.Reader, template, template, public, private)
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}

	key, _ := x509.MarshalPKCS8PrivateKey(private)
	var spans atomic.Int32
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		spans.Add(int32(len(readSpans(t, r))))
	}))

	// With TLS 1.2, the client learns during the handshake that it was refused.
	collector.TLS = &tls.Config{
		ClientAuth: tls.RequireAndVerifyClientCert,
		ClientCAs:  x509.NewCertPool(),
		MaxVersion: tls.VersionTLS12,
	}

	collector.TLS.ClientCAs.AddCert(certificate)
	collector.EnableHTTP2 = true
	collector.StartTLS()
	defer collector.Close()

	authority := otlp + "TRACES_CERTIFICATE=" + write("ca.pem", "CERTIFICATE", collector.Certificate().Raw)
	checkLog(t, exportOnce(t, collector.URL), "failed to verify certificate")
	checkLog(t, exportOnce(t, collector.URL, authority), "remote error: tls")
	checkLog(t, exportOnce(t, collector.URL, authority, otlp+"CERTIFICATE=overridden.pem",
		otlp+"CLIENT_CERTIFICATE="+write("client.pem", "CERTIFICATE", der),
		otlp+"CLIENT_KEY="+write("key.pem", "PRIVATE KEY", key)))
	if spans.Load() != 3 {
		t.Errorf("the collector received %d spans, want 3", spans.Load())
	}
}

func FuzzResponse(f *testing.F) {
	f.Add(200, protobufType, "", partialSuccess(1, "no"))
	f.Add(429, "application/json", "60", `{"message":"slow down"}`)
	f.Add(503, "text/plain", "Fri, 31 Dec 9999 23:59:59 GMT", "a\nb\xff")

	f.Fuzz(func(t *testing.T, code int, contentType, header, body string) {
		out := readResponse(&http.Response{
			StatusCode: code,
			Body:       io.NopCloser(strings.NewReader(body)),
			Header:     http.Header{"Content-Type": {contentType}, "Retry-After": {header}, "Location": {header}},
		})

		shown := printable(out.message)
		if (out.accepted && (code/100 != 2 || out.retry)) || (!out.accepted && shown == "") || out.rejected < 0 ||
			out.retryAfter < 0 || out.retryAfter > maxRetryAfter || !utf8.ValidString(shown) ||
			strings.ContainsAny(shown, "\n\r\x1b") {
			t.Errorf("%+v", out)
		}
		if short := truncate(body, 8); len(short) > 8 || !utf8.ValidString(short) {
			t.Errorf("truncated to %q", short)
		}
	})
}
