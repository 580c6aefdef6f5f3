package scheduler

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/helper/peeruid"
)

var (
	linkPattern = regexp.MustCompile(`(?:<a|rel="\w+") href="([^"]+)"| src="([^"]+)"`)
	basePattern = regexp.MustCompile(`<base href="([^"]+)">`)
)

// followLinks crawls all pages reachable from start and returns their URLs.
func followLinks(t *testing.T, start string) map[string]bool {
	t.Helper()

	seen := map[string]bool{}
	for todo := []string{start}; len(todo) > 0; todo = todo[1:] {
		if seen[todo[0]] {
			continue
		}

		seen[todo[0]] = true
		code, body := requestPage(t, http.MethodGet, todo[0], nil)
		if code != http.StatusOK {
			t.Errorf("%s answers %d", todo[0], code)
		}

		base, err := url.Parse(todo[0])
		if err != nil {
			t.Fatal(err)
		}

		if m := basePattern.FindStringSubmatch(body); m != nil {
			if base, err = base.Parse(m[1]); err != nil {
				t.Fatal(err)
			}
		}

		for _, m := range linkPattern.FindAllStringSubmatch(body, -1) {
			to, err := base.Parse(m[1] + m[2])
			if err != nil {
				t.Fatal(err)
			}
			todo = append(todo, to.String())
		}
	}

	return seen
}

func TestDashboard_URLPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) {
			withDashboard(o)
			o.DashboardAllowOtherUsers = !peeruid.IdentifiesTCP() // keeps the key out of the link
			o.DashboardPrefix = "foo/bar/"
			o.DashboardHandlers = map[string]http.Handler{"/models/": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, "model "+r.URL.Path)
			})}
		})
		newWorker(t, s, "tcp://127.0.0.1:1001", 2)

		link := s.DashboardLink()
		root, ok := strings.CutSuffix(link, "/foo/bar/status")
		if !ok {
			t.Fatalf("the link is %s", link)
		}

		pages := followLinks(t, link)
		for _, want := range []string{"/status", "/metrics", "/info/main/workers.html", "/json/status.json", "/info/worker/tcp:%2F%2F127.0.0.1:1001.html"} {
			if !pages[root+"/foo/bar"+want] {
				t.Errorf("no link leads to %s: %v", want, pages)
			}
		}

		for path, want := range map[string]string{
			"/":                     "gdask status",
			"/status":               "gdask status",
			"/foo/bar":              "gdask status",
			"/foo/bar/health":       "ok",
			"/foo/bar/info":         "<h1>Workers",
			"/foo/bar/json":         "identity.json",
			"/foo/bar/sitemap.json": "/foo/bar/models/",
			"/foo/bar/models/a":     "model /models/a",
		} {
			if code, body := requestPage(t, http.MethodGet, root+path, nil); code != http.StatusOK ||
				!strings.Contains(body, want) {
				t.Errorf("%s: %d %s", path, code, body)
			}
		}

		if code, body := requestPage(t, http.MethodGet, root+"/tasks", nil); code != http.StatusNotFound ||
			!strings.Contains(body, "Open /foo/bar/status") {
			t.Errorf("a page without the prefix answers %d %s", code, body)
		}
		if code, _ := requestPage(t, http.MethodGet, root+"/foo/bar/models/",
			map[string]string{"Origin": "http://evil.example", "Sec-Fetch-Site": "cross-site"}); code != http.StatusForbidden {
			t.Errorf("a page of another site reads those of the program: %d", code)
		}
	})
}

// Proxies such as Jupyter's strip their own path prefix before forwarding a request.
func TestDashboard_PathStrippingProxy(t *testing.T) {
	useSockets(t)
	s := start(t, withDashboard)
	target, err := url.Parse(strings.TrimSuffix(s.DashboardLink(), "/status"))
	if err != nil {
		t.Fatal(err)
	}

	proxy := httptest.NewServer(http.StripPrefix("/proxy/8787", &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{DisableKeepAlives: true},
	}))
	defer proxy.Close()

	for page := range followLinks(t, proxy.URL+"/proxy/8787/") {
		if !strings.HasPrefix(page, proxy.URL+"/proxy/8787/") {
			t.Errorf("a link leads to %s", page)
		}
	}
}

func TestDashboard_LinkTemplate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Setenv("HUB_USER", "ada")
		s := start(t, func(o *Options) {
			withDashboard(o)
			o.DashboardAllowOtherUsers = !peeruid.IdentifiesTCP() // keeps the key out of the link
			o.DashboardPrefix = "/foo"
			o.DashboardLink = "https://hub.example/{HUB_USER}/{scheme}/{host}{prefix}/status"
		})
		if link := s.DashboardLink(); link != "https://hub.example/ada/http/127.0.0.1/foo/status" {
			t.Errorf("link %s", link)
		}
	})
}

func TestDashboard_InvalidOptionsFailStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := map[string]http.Handler{"/info/": http.NotFoundHandler()}
		for want, change := range map[string]func(*Options){
			"environment variable NOBODY_HAS_THIS is not set": func(o *Options) { o.DashboardLink = "http://{NOBODY_HAS_THIS}/" },
			"missing }":                       func(o *Options) { o.DashboardLink = "http://{host/" },
			`invalid dashboard prefix "/a b"`: func(o *Options) { o.DashboardPrefix = "a b" },
			"page /info/ already exists":      func(o *Options) { o.DashboardHandlers = page },
			`did you mean "run_function"?`:    func(o *Options) { o.BlockedHandlers = []string{"run_functoin"} },
			`entry "models"`: func(o *Options) {
				o.DashboardHandlers = map[string]http.Handler{"models": http.NotFoundHandler()}
			},
		} {
			o := testOptions(t)
			withDashboard(&o)
			change(&o)

			s, err := New(o)
			if err == nil {
				err = s.Start(t.Context())
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v; want an error with %q", err, want)
			}
		}
	})
}
