package dashboard

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/security"
)

// readOnlyPages lists the built-in routes that the read-only token may GET. All other
// routes are refused.
//
// A route belongs here only if it has no side effect and shows no user data. For example,
// profiles start sampling, call stacks show arguments, and the pages of plugins, programs
// and workers can do anything.
var readOnlyPages = slices.Concat(
	strings.Fields(`{$} status tasks tasks/stream.html health ready metrics login favicon.ico sitemap.json individual-plots.json
		info info/{$} info/assets/{name} info/worker/{name} info/logs/{name} info/task/{name} info/kind/{name}
		info/main/logs.html info/main/tasks.html info/main/search.html
		json/{$} json/index.html json/counts.json json/identity.json json/status.json json/programs.json json/exceptions.json
		json/history.json json/errors.json json/snapshot.json json/taskstream.json json/graph.json json/workers.json
		api/v1 api/v1/get_workers api/v1/adaptive_target api/v1/check_idle
		workers exceptions graph groups system hardware`),
	[]string{workersPath, graphPath, errorsPath, eventsPath, programsPath, httpserver.LivePath[1:]},
	strings.Fields(strings.Join(slices.Collect(maps.Values(daskPageAliases)), " ")), // redirects
	panels, // empty until their script has read the data from another route
)

type readOnlyKey struct{}

// asReadOnly marks a request as made with the read-only token.
func asReadOnly(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), readOnlyKey{}, true))
}

// isReadOnly reports whether ctx belongs to a request with the read-only token.
func isReadOnly(ctx context.Context) bool { return ctx.Value(readOnlyKey{}) != nil }

// allowsReadOnly reports whether the read-only token may use the route that matches r.
// Handlers of the embedding program never qualify, even if they replace a built-in page,
// because their patterns have no method.
func (m *pageMux) allowsReadOnly(r *http.Request) bool {
	_, pattern := m.mux.Handler(r)
	path, builtIn := strings.CutPrefix(pattern, "GET "+m.prefix+"/")

	// An empty pattern means that the response is "not found".
	return pattern == "" || pattern == "GET /{$}" || (builtIn && slices.Contains(readOnlyPages, path))
}

func rejectReader(w http.ResponseWriter, r *http.Request) {
	text := fmt.Sprintf("%s %s is not allowed: the token is read-only. Use the cluster's full token.\n",
		r.Method, r.URL.Path)
	write(w, http.StatusForbidden, plainText, []byte(text))
}

// promptForToken makes a browser prompt for the token and repeat the request.
func promptForToken(w http.ResponseWriter, text string) {
	w.Header().Set("WWW-Authenticate", `Basic realm="gdask: enter the token as the password", charset="UTF-8"`)
	write(w, http.StatusUnauthorized, plainText, []byte(text))
}

// serveLogin prompts for a token even if the browser has access without one.
func (d *Dashboard) serveLogin(w http.ResponseWriter, r *http.Request) {
	if token := httpserver.Token(r); isReadOnly(r.Context()) || (token != "" && d.options.Access.CheckToken(token)) {
		redirect("status")(w, r)
		return
	}
	promptForToken(w, "Enter the cluster's token or its read-only token as the password. The user name is ignored.\n")
}

// withReadOnlyAccess restricts the requests that present a read-only token, whoever sends them.
func (d *Dashboard) withReadOnlyAccess(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch token := httpserver.Token(r); {
		case !security.IsReadOnlyToken(token):
			pages.ServeHTTP(w, r)
		case d.options.Access.CheckReadOnlyToken(token):
			pages.ServeHTTP(w, asReadOnly(r))
		default:
			promptForToken(w, "This is not the cluster's read-only token. "+
				"Ask the cluster's owner for the output of `gdask token --read-only`.\n")
		}
	})
}
