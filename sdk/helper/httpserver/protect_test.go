package httpserver_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/httpserver"
)

func TestProtect_RejectsCrossOrigin(t *testing.T) {
	page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
	protected := httpserver.Protect(page, httpserver.Policy{
		Hosts:      []string{"Cluster.example.", "hub.example", "https://Proxy.example:8443/gdask/"},
		Health:     "/health",
		Monitoring: []string{"/metrics"},
		Frames:     []string{"/panel"},
	})

	const frame = "Sec-Fetch-Site: cross-site; Sec-Fetch-Mode: navigate; Sec-Fetch-Dest: iframe"
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		reason, method, host, path string
		headers                    string // semicolon-separated "Name: value" pairs
		refusal                    string // empty if the request is allowed
	}{
		{reason: "IP address", host: "10.1.2.3:8787"},
		{reason: "IPv6", host: "[::1]:8787"},
		{reason: "IPv6 without port", host: "[::1]"},
		{reason: "localhost", host: "LOCALHOST:8787"},
		{reason: "the machine", host: machine + ":8787"},
		{reason: "configured name", host: "cluster.example:443"},
		{reason: "configured link", host: "proxy.example:8443"},
		{reason: "HTTP/1.0", host: ""},
		{reason: "DNS rebinding to this machine", host: "evil.example:8787", refusal: "cluster.dashboard-hosts"},
		{reason: "name that begins like an own one", host: "localhost.evil.example", refusal: `"localhost.evil.example"`},

		{reason: "HTTPS proxy", host: "jupyter.example", headers: "Sec-Fetch-Site: same-origin; X-Forwarded-Proto: https"},
		{
			reason:  "websocket through Jupyter's proxy",
			host:    "jupyter.example",
			headers: "Origin: https://jupyter.example; X-Forwarded-Context: /proxy/8787",
		},
		{
			reason:  "page that poses as a proxy",
			host:    "evil.example:8787",
			headers: "Origin: http://evil.example:8787; X-Forwarded-Proto: https; X-Forwarded-Context: /",
			refusal: "cluster.dashboard-hosts",
		},
		{reason: "no proxy", host: "evil.example:8787", headers: "Sec-Fetch-Site: same-origin", refusal: "cluster.dashboard-hosts"},
		{
			reason:  "other page through an HTTPS proxy",
			host:    "jupyter.example",
			headers: "Sec-Fetch-Site: cross-site; X-Forwarded-Proto: https",
			refusal: "Cross-origin",
		},

		{
			reason:  "own page",
			host:    "localhost",
			headers: "Sec-Fetch-Site: same-origin; Sec-Fetch-Mode: cors; Origin: http://localhost",
		},
		{
			reason:  "address line of the browser",
			host:    "localhost",
			headers: "Sec-Fetch-Site: none; Sec-Fetch-Mode: navigate; Sec-Fetch-Dest: document",
		},
		{
			reason:  "link on another page",
			host:    "localhost",
			headers: "Sec-Fetch-Site: cross-site; Sec-Fetch-Mode: navigate; Sec-Fetch-Dest: document",
		},
		{
			reason:  "frame in another page",
			host:    "localhost",
			headers: "Sec-Fetch-Site: cross-site; Sec-Fetch-Mode: navigate; Sec-Fetch-Dest: iframe",
			refusal: "Cross-origin",
		},
		{
			reason:  "script of another page",
			host:    "localhost",
			headers: "Sec-Fetch-Site: cross-site; Sec-Fetch-Mode: no-cors; Sec-Fetch-Dest: script",
			refusal: "Cross-origin",
		},
		{
			reason:  "page at another port",
			host:    "localhost:8787",
			headers: "Sec-Fetch-Site: same-site; Sec-Fetch-Mode: cors",
			refusal: "Cross-origin",
		},
		{
			reason:  "other page, seen by Origin alone",
			host:    "10.1.2.3:8787",
			headers: "Origin: http://10.1.2.3:80",
			refusal: "Cross-origin",
		},
		{reason: "hidden origin", host: "10.1.2.3:8787", headers: "Origin: null", refusal: "Cross-origin"},
		{reason: "own page, seen by Origin alone", host: "10.1.2.3:8787", headers: "Origin: http://10.1.2.3:8787"},

		{reason: "frame that may be allowed", host: "localhost", path: "/panel", headers: frame},
		{reason: "frame of a page", host: "localhost", headers: frame, refusal: "cluster.dashboard-frame-origins"},
		{
			reason:  "form that targets a frame",
			method:  http.MethodPost,
			host:    "localhost",
			path:    "/panel",
			headers: frame,
			refusal: "Cross-origin",
		},
		{
			reason:  "fetch of a panel",
			host:    "localhost",
			path:    "/panel",
			headers: "Sec-Fetch-Site: same-site; Sec-Fetch-Mode: cors",
			refusal: "Cross-origin",
		},

		{
			reason:  "Prometheus",
			host:    "Scheduler.team.svc.:8787",
			path:    "/metrics",
			headers: "User-Agent: Prometheus/3.5.0; Accept-Encoding: gzip",
		},
		{reason: "load balancer", host: "gdask.example.org", path: "/health", headers: "User-Agent: Envoy/HC"},
		{reason: "other page under a service name", host: "scheduler.team.svc", refusal: "cluster.dashboard-hosts"},
		{
			reason:  "path below the metrics",
			host:    "scheduler.team.svc",
			path:    "/metrics/../status",
			refusal: "cluster.dashboard-hosts",
		},
		{reason: "metrics under a public name", host: "evil.example", path: "/metrics", refusal: "cluster.dashboard-hosts"},
		{
			reason:  "browser under an internal name",
			host:    "evil.local",
			path:    "/metrics",
			headers: "User-Agent: Mozilla/5.0",
			refusal: "cluster.dashboard-hosts",
		},
		{
			reason:  "page that poses as Prometheus",
			host:    "evil.local",
			path:    "/metrics",
			headers: "User-Agent: Prometheus/3.5.0; Accept-Language: ",
			refusal: "cluster.dashboard-hosts",
		},
		{
			reason:  "page that reads the probe",
			host:    "evil.example",
			path:    "/health",
			headers: "Accept-Language: en",
			refusal: "cluster.dashboard-hosts",
		},

		{reason: "program", method: http.MethodPost, host: "localhost"},
		{
			reason:  "form of another page",
			method:  http.MethodPost,
			host:    "localhost",
			headers: "Sec-Fetch-Site: cross-site; Sec-Fetch-Mode: navigate; Sec-Fetch-Dest: document",
			refusal: "Cross-origin",
		},
		{
			reason:  "form, seen by Origin alone",
			method:  http.MethodPost,
			host:    "localhost",
			headers: "Origin: http://evil.example",
			refusal: "Cross-origin",
		},
	} {
		r := httptest.NewRequestWithContext(t.Context(), c.method, cmp.Or(c.path, "/json/counts.json"), nil)
		r.Host = c.host

		for header := range strings.SplitSeq(c.headers, "; ") {
			if name, value, ok := strings.Cut(header, ": "); ok {
				r.Header.Set(name, value)
			}
		}

		w := httptest.NewRecorder()
		protected.ServeHTTP(w, r)
		if refused := w.Code == http.StatusForbidden; refused != (c.refusal != "") ||
			!strings.Contains(w.Body.String(), c.refusal) {
			t.Errorf("%s: %d %s", c.reason, w.Code, w.Body)
		}
	}
}
