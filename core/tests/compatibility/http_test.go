//go:build compatible

package compatibility_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// oneWorker configures a cluster with every HTTP endpoint enabled.
const oneWorker = `
cluster:
  {name: compatible, n-workers: 1, threads-per-worker: 1, memory-limit: 256MiB, dashboard-address: "127.0.0.1:0", worker-dashboard-address: "127.0.0.1:0"}
distributed: {scheduler: {http: {routes: [distributed.http.scheduler.api]}}}
`

// requests holds the requests that the released commit serves, in addition to the routes
// that the dashboard lists itself.
var requests = []string{
	"GET /info/", "GET /json/", "GET /workers", "GET /graph", "GET /system", "GET /groups", "GET /exceptions",
	"GET /info/call-stack/none.html", "GET /info/task/none.html", "GET /nothing",
	"GET /api/v1/retire_workers", "POST /api/v1/retire_workers", "POST /api/v1/remove_program",
}

// jsonCommands holds the commands that print JSON about a running cluster.
var jsonCommands = []string{"status", "workers", "explain", "programs", "logs", "scale 1", "adapt --off", "history", "errors"}

// httpAPI lists the endpoints, JSON fields and metric names of a cluster with one worker.
func httpAPI(t *testing.T, tree string, against release) list {
	t.Helper()

	env := privateEnv(t)
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	binary := listingBinary(t, tree)
	writeFile(t, file, oneWorker)

	c := start(t, env, binary, "--config", file, "--port=0")
	address := c.says(t, "Scheduler at:")
	runProgram(t, env, releasedTree(t, against.commit), address) // populates programs and task groups

	dashboard := strings.TrimSuffix(c.says(t, "Dashboard at:"), "/status")
	l := list{}
	rounds := 0
	exceptions := readExceptions(t, against.commit)
	eventually(t, c.ended, func() bool { // some fields appear only after a heartbeat
		l = list{}
		rounds = rounds + 1

		var index struct{ Paths []string }
		if err := json.Unmarshal(get(t, http.MethodGet, dashboard+"/sitemap.json", "sitemap", list{}), &index); err != nil {
			t.Fatal(err)
		}

		for _, path := range index.Paths {
			get(t, http.MethodGet, dashboard+path, "GET "+path, l)
		}

		for _, request := range requests {
			method, path, _ := strings.Cut(request, " ")
			get(t, method, dashboard+path, request, l)
		}

		var identity struct {
			Workers map[string]struct{ Services map[string]int }
		}
		if err := json.Unmarshal(get(t, http.MethodGet, dashboard+"/json/identity.json", "identity", list{}), &identity); err != nil {
			t.Fatal(err)
		}

		for worker, w := range identity.Workers {
			for _, page := range []string{"worker", "logs", "call-stacks"} {
				get(t, http.MethodGet, dashboard+"/info/"+page+"/"+url.PathEscape(worker)+".html",
					"GET /info/"+page+"/ADDRESS.html", l)
			}
			for _, path := range []string{"/health", "/metrics"} {
				get(t, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d%s", w.Services["dashboard"], path), "GET of a worker "+path, l)
			}
		}

		return rounds == 20 || (against.list != nil && len(against.list.broken(l, exceptions)) == 0)
	})

	known := commands(t, tree)
	for _, command := range jsonCommands {
		name, rest, _ := strings.Cut(command, " ")
		if known["gdask "+name] == "" { // added after this release
			continue
		}
		args := append([]string{name, address, "--json"}, strings.Fields(rest)...)
		addJSON(t, run(t, "", env, binary, args...), "gdask "+command+" --json", l)
	}

	return l
}

// get sends a request, records the response in l, and returns the body.
func get(t *testing.T, method, address, name string, l list) []byte {
	t.Helper()

	r, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}

	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}

	contentType, _, _ := strings.Cut(response.Header.Get("Content-Type"), ";")
	l[name] = strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", contentType, " ", response.Header.Get("Location")))

	switch {
	case contentType == "application/json":
		addJSON(t, body, name, l)
	case strings.HasSuffix(address, "/metrics"):
		for _, m := range metric.FindAllStringSubmatch(string(body), -1) {
			l[name+" "+m[1]] = m[2]
		}
	}

	return body
}

var (
	metric = regexp.MustCompile(`(?m)^# TYPE (dask_\S+) (\S+)$`)
	peer   = regexp.MustCompile(`^[a-z]+://`)
)

func addJSON(t *testing.T, text []byte, name string, l list) {
	t.Helper()
	var v any
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatalf("%s: %v in %s", name, err, text)
	}
	addFields(v, name+" ", l)
}

// addFields records the type of every JSON value in l, keyed by path.
func addFields(v any, path string, l list) {
	switch v := v.(type) {
	case map[string]any:
		l[path] = "object"
		for name, below := range v {
			if peer.MatchString(name) {
				name = "ADDRESS"
			}
			addFields(below, path+"."+name, l)
		}
	case []any:
		l[path] = "array"
		if strings.HasSuffix(path, ".reasons") {
			return // the diagnoses depend on timing; the Go API list has their JSON fields
		}
		for _, below := range v {
			addFields(below, path+"[]", l)
		}
	case nil:
		l[path] = "null"
	default:
		l[path] = fmt.Sprintf("%T", v)
	}
}
