package dashboard

import (
	"net/http"
	"strings"

	"github.com/gdask/gdask/sdk/helper/httpserver"
)

// refusal is the response sent to other users on this machine.
const refusal = `Access denied. The dashboard shows task logs and errors, so it is restricted to root and the user who runs this cluster.
If you are that user, the request may have come through a proxy that runs under another account, or gdask may be running in a
user namespace where your user is not mapped. To allow other local users, start gdask with --dashboard-allow-other-users
or set cluster.dashboard-allow-other-users: true in its configuration.
` + refusalAdvice

const refusalAdvice = `With the cluster's token or its read-only token (gdask token --read-only), open /login and enter it as the password.
Programs can send either token in an "Authorization: Bearer TOKEN" header.
/health, /ready and /metrics are available to all users, but /metrics omits names and custom metrics.
`

// refusalWithoutKey replaces refusal on systems that cannot identify local users.
const refusalWithoutKey = `Access denied. This operating system cannot identify local users, so the dashboard requires a key or the token.
If this is your cluster, open the link that "gdask status" prints, or client.dashboard_link in Python. The link changes when the
scheduler restarts. To allow all local users, start gdask with --dashboard-allow-other-users.
` + refusalAdvice

// rejectOtherUsers rejects requests from other local users, except those for the
// monitoring endpoints.
func (d *Dashboard) rejectOtherUsers(pages http.Handler) http.Handler {
	if d.options.OtherUsers {
		return pages
	}

	text := refusal
	if d.linkKey != "" {
		text = refusalWithoutKey
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.Path, d.options.Prefix)
		forAll := (path == "/health" || path == "/metrics" || path == "/ready") && d.options.Handlers[path] == nil
		switch {
		case forAll || d.mayRead(r):
			pages.ServeHTTP(w, r)
		case path == "/login" || strings.Contains(r.Header.Get("Accept"), "text/html"): // a browser
			promptForToken(w, text)
		default:
			write(w, http.StatusForbidden, plainText, []byte(text))
		}
	})
}

// mayRead reports whether the sender of r may view the dashboard's pages.
func (d *Dashboard) mayRead(r *http.Request) bool {
	if d.options.OtherUsers || hasLinkKey(r.Context()) {
		return true
	}
	if token := httpserver.Token(r); isReadOnly(r.Context()) || (token != "" && d.options.Access.CheckToken(token)) {
		return true
	}
	c := httpserver.Conn(r)
	return c != nil && d.options.Access.MayRead(c)
}
