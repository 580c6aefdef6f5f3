package dashboard

import (
	"encoding/json"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/httpserver"
)

func TestPanels_AllHaveViews(t *testing.T) {
	d, _ := newDashboard(t)
	d.options.Prefix = "/below"
	d.options.OtherUsers = true

	send := serverWithToken(t, d)
	var plots map[string]string
	if err := json.Unmarshal(send(http.MethodGet, "/individual-plots.json").Body.Bytes(), &plots); err != nil {
		t.Fatal(err)
	}

	for title, path := range map[string]string{ // the extension's default layout
		"Individual Task Stream":    "/individual-task-stream",
		"Individual Workers Memory": "/individual-workers-memory",
		"Individual Progress":       "/individual-progress",
	} {
		if plots[title] != path {
			t.Errorf("%s is not at %s in %v", title, path, plots)
		}
	}

	script, err := os.ReadFile("ui/src/singlepanels.tsx")
	if err != nil {
		t.Fatal(err)
	}

	for _, path := range plots {
		name := strings.TrimPrefix(path, "/individual-")
		if w := send(http.MethodGet, path); w.Code != http.StatusOK ||
			!strings.Contains(w.Body.String(), `<main data-panel="`+name+`"></main>`) {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
		if !regexp.MustCompile(`(?m)^  "?` + name + `"?[:,]`).Match(script) {
			t.Errorf("the script has no view %s", name)
		}
	}
}

func TestPanels_FrameOrigins(t *testing.T) {
	frame := []string{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "iframe"}
	for _, origins := range []string{"", " http://localhost:8888 https://hub.example.org"} {
		d, _ := newDashboard(t)
		d.options.Prefix = "/below"
		d.options.OtherUsers = true
		d.options.FrameOrigins = strings.Fields(origins)
		d.options.Handlers = httpserver.Pages{"/individual-cpu": http.NotFoundHandler()}

		send := serverWithToken(t, d)
		h := send(http.MethodGet, "/individual-progress").Header()
		if !strings.HasSuffix(h.Get("Content-Security-Policy"), "; frame-ancestors 'self'"+origins) ||
			h.Get("X-Frame-Options") != "" {
			t.Errorf("with origins %q: %v", origins, h)
		}

		for path, allowed := range map[string]bool{
			"/individual-progress": origins != "",
			"/individual-cpu":      false,
			"/status":              false,
			"/profile":             false,
			"/json/status.json":    false,
			"/metrics":             false,
		} {
			if w := send(http.MethodGet, path, frame...); (w.Code != http.StatusForbidden) != allowed {
				t.Errorf("frame of %s with origins %q: %d", path, origins, w.Code)
			}
		}

		if w := send(http.MethodGet, "/json/snapshot.json", "Origin", "http://localhost:8888"); w.Code != http.StatusForbidden {
			t.Errorf("read with origins %q: %d", origins, w.Code)
		}
	}
}
