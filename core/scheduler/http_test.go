package scheduler

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
)

// requestPage sends a request with the given headers and returns the status code and body.
func requestPage(t *testing.T, method, address string, headers map[string]string) (int, string) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(`{"n":1}`))
	if err != nil {
		t.Fatal(err)
	}

	for name, value := range headers {
		r.Header.Set(name, value)
	}

	client := httpClient()
	response, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func TestHTTP_ActionsRequireAuth(t *testing.T) {
	useSockets(t)
	s := start(t, func(o *Options) {
		withDashboard(o)
		o.HTTPAPI = true
		o.Security = security.Options{Token: "a token that nobody guesses"}
	})

	ownUser := http.StatusOK
	if !peeruid.IdentifiesTCP() {
		ownUser = http.StatusUnauthorized
	}

	address := strings.TrimSuffix(s.DashboardLink(), "/status") + "/api/v1/retire_workers"
	for _, c := range []struct {
		reason  string
		headers map[string]string
		want    int
	}{
		{"process of this user", nil, ownUser},
		{"somebody by a proxy of this user", map[string]string{"X-Forwarded-For": "10.1.2.3"}, http.StatusUnauthorized},
		{"wrong token", map[string]string{"Authorization": "Bearer guessed"}, http.StatusUnauthorized},
		{"token by a proxy", map[string]string{
			"X-Forwarded-For": "10.1.2.3",
			"Authorization":   "Bearer a token that nobody guesses",
		}, http.StatusOK},
		{"page in the browser of this user", map[string]string{"Origin": "http://evil.example"}, http.StatusForbidden},
	} {
		if code, text := requestPage(t, http.MethodPost, address, c.headers); code != c.want {
			t.Errorf("%s: %d %s, want %d", c.reason, code, text, c.want)
		}
	}
}

func TestDashboard_HTTPS(t *testing.T) {
	useSockets(t) // the kernel identifies the user behind the TLS connection
	certificates, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	s := start(t, func(o *Options) {
		withDashboard(o)
		o.DashboardTLS = security.WebServer{Cert: certificates.Scheduler.Cert, Key: certificates.Scheduler.Key}
	})
	if link := s.DashboardLink(); !strings.HasPrefix(link, "https://") {
		t.Fatalf("the dashboard is at %s", link)
	}
	if code, text := requestPage(t, http.MethodGet, s.DashboardLink(), nil); code != http.StatusOK {
		t.Errorf("%d %s", code, text)
	}
}
