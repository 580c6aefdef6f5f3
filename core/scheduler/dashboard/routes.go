package dashboard

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/helper/httpserver"
)

// Paths of pages that other pages link to.
const (
	workersPath  = "info/main/workers.html"
	graphPath    = "info/main/graph.html"
	errorsPath   = "info/main/exceptions.html"
	eventsPath   = "info/main/events.html"
	programsPath = "info/main/programs.html"
)

// pageMux is a mux that serves all pages under a path prefix.
type pageMux struct {
	mux    *http.ServeMux
	prefix string // such as "/foo"; may be empty
}

// Handle registers a handler. The pattern must not include the prefix.
func (m *pageMux) Handle(pattern string, h http.Handler) {
	method, path, _ := strings.Cut(pattern, " ")
	m.mux.Handle(method+" "+m.prefix+path, h)
}

// HandleFunc is like Handle but takes a function.
func (m *pageMux) HandleFunc(pattern string, h http.HandlerFunc) { m.Handle(pattern, h) }

// patternOf returns the registered pattern that matches path, or "" if there is none.
func (m *pageMux) patternOf(path string) string {
	_, pattern := m.mux.Handler(&http.Request{Method: http.MethodGet, URL: &url.URL{Path: m.prefix + path}})
	return pattern
}

// builtIn returns the full paths of those pages that the embedding program has not replaced.
func (m *pageMux) builtIn(pages ...string) (paths []string) {
	for _, page := range pages {
		if path := m.prefix + "/" + page; m.patternOf("/"+page) == "GET "+path {
			paths = append(paths, path)
		}
	}
	return paths
}

// redirect redirects to a relative URL. http.Redirect would make the URL absolute, which
// breaks behind a proxy that serves the dashboard under a different path.
func redirect(to string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", to)
		w.WriteHeader(http.StatusFound)
	}
}

// routes returns the dashboard's root handler. It fails if a handler supplied by the
// embedding program is invalid or conflicts with a built-in page.
func (d *Dashboard) routes() (*pageMux, error) {
	mux := &pageMux{mux: http.NewServeMux(), prefix: d.options.Prefix}
	if d.options.Prefix != "" {
		mux.mux.Handle("GET /{$}", redirect(strings.TrimPrefix(d.options.Prefix, "/")+"/status"))
	}

	for path, h := range d.pages() {
		if d.options.Handlers["/"+path] == nil {
			mux.Handle("GET /"+path, h)
		}
	}

	if d.options.API {
		d.addAPIRoutes(mux)
	}

	for path, h := range d.options.Handlers {
		if err := mux.addHandler(path, h); err != nil {
			return nil, err
		}
	}

	return mux, nil
}

// pages returns the built-in pages by their paths.
func (d *Dashboard) pages() map[string]http.Handler {
	jsonIndex := d.htmlPage(func(context.Context, pageRequest) (page, error) {
		return page{template: "json", title: "JSON"}, nil
	})

	pages := map[string]http.Handler{
		"{$}":            redirect("status"),
		"info":           redirect(workersPath),
		"info/{$}":       redirect("main/workers.html"),
		"workers":        redirect(workersPath),
		"exceptions":     redirect(errorsPath),
		"graph":          redirect(graphPath),
		"groups":         redirect(graphPath),
		"system":         redirect("status"),
		"hardware":       redirect("status"),
		"profile-server": redirect("profile?worker=" + schedulerChoice),

		"status":                        d.htmlPage(d.bounded.page("status", "Status")),
		"tasks":                         d.htmlPage(d.bounded.page("stream", "Task stream")),
		"tasks/stream.html":             http.HandlerFunc(d.serveStreamDrawing),
		"profile":                       d.htmlPage(d.profilePage),
		workersPath:                     d.htmlPage(d.workersPage),
		programsPath:                    d.htmlPage(d.programsPage),
		errorsPath:                      d.htmlPage(d.exceptionsPage),
		"info/main/logs.html":           d.htmlPage(d.schedulerLogPage),
		"info/worker/{name}":            d.htmlPage(d.workerPage),
		"info/logs/{name}":              d.htmlPage(d.workerLogPage),
		"info/call-stacks/{name}":       d.htmlPage(d.workerStacksPage),
		"info/task/{name}":              d.htmlPage(d.taskPage),
		"info/call-stack/{name}":        d.htmlPage(d.taskStackPage),
		"proxy/{port}/{host}/{path...}": http.HandlerFunc(d.serveWorkerDashboard),

		"health":  http.HandlerFunc(serveHealth),
		"metrics": d.metricsHandler(),

		"json/{$}":              jsonIndex,
		"json/index.html":       jsonIndex,
		"json/counts.json":      d.jsonPage(func() any { return countsOf(d.loop) }),
		"json/identity.json":    jsonFunc(d.identityJSON),
		"json/status.json":      jsonFunc(func(ctx context.Context, _ *http.Request) (any, error) { return d.Status(ctx) }),
		"json/programs.json":    jsonFunc(d.programsJSON),
		"json/exceptions.json":  jsonFunc(d.failedTasksJSON),
		"sitemap.json":          fixedJSON(message.OrderedMap{{"paths", d.sitemap()}}),
		"individual-plots.json": fixedJSON(panelIndex()),

		graphPath:               d.htmlPage(d.bounded.page("graph", "Graph")),
		eventsPath:              d.htmlPage(d.eventsPage),
		"info/main/tasks.html":  d.htmlPage(d.taskListPage),
		"info/main/search.html": d.htmlPage(d.searchPage),
		"info/kind/{name}":      d.htmlPage(d.prefixPage),
		"info/plugin/{name}":    d.htmlPage(d.pluginPage),
		"info/assets/{name}":    http.HandlerFunc(serveAsset),
		"favicon.ico":           redirect("info/assets/icon.svg"),
		"login":                 http.HandlerFunc(d.serveLogin),
		"ready":                 http.HandlerFunc(d.serveReady),
		"json/history.json":     sinceLast(d.History),
		"json/errors.json":      sinceLast(d.Errors),
		"json/snapshot.json":    jsonFunc(d.snapshotJSON),
		"json/workers.json":     jsonFunc(d.workersJSON),
		"json/graph.json":       jsonFunc(d.live.graphJSON),
		"json/taskstream.json":  jsonFunc(d.taskStreamJSON),
		httpserver.LivePath[1:]: http.HandlerFunc(d.serveLive),
	}

	maps.Copy(pages, d.panelPages())
	for to, paths := range daskPageAliases {
		for path := range strings.FieldsSeq(paths) {
			pages[path] = redirect(to)
		}
	}

	return pages
}

// daskPageAliases maps each page to the equivalent paths in Dask's dashboard, so that
// existing bookmarks keep working.
var daskPageAliases = map[string]string{
	eventsPath:       "events individual-events",
	"status#threads": "individual-fine-performance-metrics",
	"status":         "individual-scheduler-system individual-contention",
	workersPath:      "stealing individual-workers-cpu-timeseries individual-workers-memory-timeseries",
}

// addHandler registers a handler supplied by the embedding program. The prefix is
// stripped from its requests.
func (m *pageMux) addHandler(path string, h http.Handler) (err error) {
	if h == nil || !strings.HasPrefix(path, "/") || strings.Contains(path, " ") {
		return fmt.Errorf("scheduler: invalid Handlers entry %q: need a non-nil handler and a path such as /models/, which "+
			"also matches all paths below it", path)
	}

	defer func() {
		if r := recover(); r != nil { // http.ServeMux panics on invalid patterns
			err = fmt.Errorf("scheduler: cannot register dashboard handler for %s: %v", path, r)
		}
	}()

	m.mux.Handle(m.prefix+path, http.StripPrefix(m.prefix, h))
	if m.patternOf(path) != m.prefix+path {
		return fmt.Errorf("scheduler: dashboard page %s already exists; use a different path in Handlers", path)
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (m *pageMux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Dask's client knows only the dashboard's port, and always links to this path.
	if m.prefix != "" && r.URL.Path == "/status" {
		redirect(strings.TrimPrefix(m.prefix, "/")+"/status")(w, r)
		return
	}

	path, hasPrefix := strings.CutPrefix(r.URL.Path, m.prefix)
	if !hasPrefix && r.URL.Path != "/" {
		msg := fmt.Sprintf("This dashboard is served under %s. Open %s/status.", m.prefix, m.prefix)
		http.Error(w, msg, http.StatusNotFound)
		return
	}

	// Some proxies, such as Jupyter's, unescape the slashes in worker addresses and keys.
	for _, folder := range []string{"worker", "logs", "call-stacks", "task", "call-stack", "kind", "plugin"} {
		if name, ok := strings.CutPrefix(path, "/info/"+folder+"/"); ok && strings.HasSuffix(name, ".html") {
			r = r.Clone(r.Context())
			r.URL.RawPath = m.prefix + "/info/" + folder + "/" + url.PathEscape(name)
		}
	}

	if isReadOnly(r.Context()) && !m.allowsReadOnly(r) {
		rejectReader(w, r)
		return
	}
	m.mux.ServeHTTP(w, r)
}

// sitemap returns the paths that do not contain a worker or task name.
func (d *Dashboard) sitemap() []string {
	paths := strings.Fields(`
		/ /status /tasks /tasks/stream.html /profile /health /metrics /info /info/main/workers.html
		/info/main/graph.html /info/main/tasks.html /info/main/programs.html /info/main/exceptions.html
		/info/main/events.html /info/main/logs.html /info/main/search.html /json/index.html /json/counts.json
		/json/identity.json /json/status.json /json/history.json /json/errors.json /json/programs.json
		/json/exceptions.json /sitemap.json /individual-plots.json`)
	if d.options.API {
		paths = slices.Concat(paths,
			[]string{"/api/v1", "/api/v1/get_workers", "/api/v1/adaptive_target", "/api/v1/check_idle"})
	}

	paths = slices.AppendSeq(paths, maps.Keys(d.options.Handlers))
	for i := range paths {
		paths[i] = d.options.Prefix + paths[i]
	}
	return paths
}
