package scheduler

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// overWebsockets configures a scheduler to listen on ws or wss, with fresh certificates.
func overWebsockets(t *testing.T, scheme string) func(*Options) {
	t.Helper()

	transports, err := comm.NewSet(websocket.WS(), websocket.WSS(), comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	certificates, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}
	certificates.RequireEncryption = scheme == "wss"

	return func(o *Options) {
		o.Transports = transports
		o.Security = certificates
		o.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the test's peers have no token
		o.Listen = []string{scheme + "://127.0.0.1:0"}
	}
}

func TestDashboard_SharedPort(t *testing.T) {
	useSockets(t)

	for _, scheme := range []string{"ws", "wss"} {
		s := start(t, overWebsockets(t, scheme))
		_, hostPort := comm.Split(s.Address(), "")
		if err := s.info.Dashboard.Start(t.Context(), hostPort, s.pageListeners()...); err != nil {
			t.Fatal(err)
		}

		web := strings.Replace(scheme, "ws", "http", 1) + "://" + hostPort
		if link := s.DashboardLink(); link != web+"/status" {
			t.Fatalf("the dashboard of %s is at %s", s.Address(), link)
		}

		target, err := url.Parse(web)
		if err != nil {
			t.Fatal(err)
		}

		proxy := httptest.NewServer(&httputil.ReverseProxy{
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
			// The proxy has no client certificate.
			Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
		})
		defer proxy.Close()

		if code, text := requestPage(t, http.MethodGet, proxy.URL+"/json/counts.json", nil); code != http.StatusOK ||
			!strings.Contains(text, `"workers":0`) {
			t.Errorf("%s: page: %d %s", scheme, code, text)
		}
		if err := dial(t, s).Call(&wire.UnknownMsg{Name: "identity"}, new(wire.Opaque)); err != nil {
			t.Errorf("%s: request to the scheduler: %v", scheme, err)
		}

		nc, err := websocket.WS().Dial(t.Context(), strings.TrimPrefix(proxy.URL, "http://"))
		if scheme == "wss" {
			if err == nil || !strings.Contains(err.Error(), "A cluster certificate is required") {
				t.Errorf("a proxy without a certificate has connected: %v", err)
			}
			continue
		}

		if err != nil {
			t.Fatal(err)
		}

		c, err := wire.NewConn(t.Context(), nc, s.options.Wire)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Call(&wire.UnknownMsg{Name: "identity"}, new(wire.Opaque)); err != nil {
			t.Errorf("request through the proxy: %v", err)
		}
		_ = c.Close()
	}
}
