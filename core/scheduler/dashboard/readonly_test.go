package dashboard

import (
	"encoding/base64"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/security"
)

const clusterToken = "the-token-of-this-test"

// serverWithToken returns a function that sends a request from a peer that the dashboard
// cannot identify. The header holds alternating names and values.
func serverWithToken(t *testing.T, d *Dashboard) func(method, path string, header ...string) *httptest.ResponseRecorder {
	t.Helper()

	d.options.Access = security.Options{Token: clusterToken}.Access()
	h, err := d.handler("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	return func(method, path string, header ...string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), method, "http://127.0.0.1"+d.options.Prefix+path, nil)
		for pair := range slices.Chunk(header, 2) {
			r.Header.Set(pair[0], pair[1])
		}
		h.ServeHTTP(w, r)
		return w
	}
}

func TestReadOnlyToken_AllowedRoutes(t *testing.T) {
	for _, options := range []Options{{}, {Prefix: "/below", OtherUsers: true}} {
		d, _ := newDashboard(t)
		added := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s was served", r.URL) })
		d.options.Prefix = options.Prefix
		d.options.OtherUsers = options.OtherUsers
		d.options.API = true
		d.options.Handlers = httpserver.Pages{"/models/": added, "/json/taskstream.json": added}

		send := serverWithToken(t, d)
		check := func(method, route string, allowed bool) {
			t.Helper()

			path := "/" + regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.TrimSuffix(route, "{$}"), "x.html")
			w := send(method, path, "Authorization", "Bearer "+security.ReadOnlyToken(clusterToken))
			refused := w.Code == http.StatusForbidden &&
				strings.Contains(w.Body.String(), path+" is not allowed: the token is read-only")
			if refused == allowed || w.Code == http.StatusUnauthorized {
				t.Errorf("%s %s: %d %.200s", method, path, w.Code, w.Body)
			}
		}

		routes := slices.Concat(slices.Collect(maps.Keys(d.pages())),
			strings.Fields("api/v1 api/v1/get_workers api/v1/adaptive_target api/v1/check_idle"))
		for _, route := range routes {
			check(http.MethodGet, route, slices.Contains(readOnlyPages, route) && d.options.Handlers["/"+route] == nil)
		}

		for route := range strings.FieldsSeq("profile proxy/1/host/status info/call-stack/{name} info/call-stacks/{name} info/plugin/{name} models/a") {
			check(http.MethodGet, route, false)
		}

		for route := range strings.FieldsSeq("api/v1/retire_workers api/v1/remove_program models/a") {
			check(http.MethodPost, route, false)
		}

		for _, route := range readOnlyPages {
			if !slices.Contains(routes, route) {
				t.Errorf("there is no route %s", route)
			}
		}
	}
}

func TestLogin_EitherToken(t *testing.T) {
	d, _ := newDashboard(t)
	send := serverWithToken(t, d)
	browse := func(path, password string) *httptest.ResponseRecorder {
		return send(http.MethodGet, path,
			"Accept", "text/html", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(":"+password)))
	}
	for _, invalid := range []string{"", "another token", security.ReadOnlyToken("another token")} {
		for _, path := range []string{"/status", "/login"} {
			if w := browse(path, invalid); w.Code != http.StatusUnauthorized ||
				!strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic ") {
				t.Errorf("%s with %q: %d %v", path, invalid, w.Code, w.Header())
			}
		}
	}

	for token, linksProfile := range map[string]bool{clusterToken: true, security.ReadOnlyToken(clusterToken): false} {
		if w := browse("/login", token); w.Header().Get("Location") != "status" {
			t.Errorf("login with %s: %d %v", token, w.Code, w.Header())
		}
		if w := browse("/status", token); w.Code != http.StatusOK ||
			strings.Contains(w.Body.String(), `<a href="profile"`) != linksProfile {
			t.Errorf("status with %s: %d %s", token, w.Code, w.Body)
		}
	}
}
