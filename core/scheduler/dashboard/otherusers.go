package dashboard

import (
	"net/http"
	"strings"

	"github.com/gdask/gdask/sdk/helper/httpserver"
)

// refusal is the response sent to other users on this machine.
const refusal = `These pages are for the user who runs this cluster, and for root, since they show what tasks log and what their errors say.

Are you that user? Then something with an account of its own has asked for you, such as a proxy, or gdask runs in a user
namespace that does not know you. Open the pages for other users of this machine: start gdask with --dashboard-allow-other-users,
or set cluster.dashboard-allow-other-users: true in its configuration.
Programs can send the token of the cluster instead, in the header "Authorization: Bearer TOKEN".

/health, /ready and /metrics are for everybody.
`

// withoutOtherUsers rejects requests from other local users, except those for the
// monitoring endpoints.
func (d *Dashboard) withoutOtherUsers(pages http.Handler) http.Handler {
	if d.options.OtherUsers {
		return pages
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.Path, d.options.Prefix)
		forAll := path == "/health" || path == "/metrics" || path == "/ready" && d.options.Handlers[path] == nil
		if !forAll && !d.mayRead(r) {
			write(w, http.StatusForbidden, plainText, []byte(refusal))
			return
		}
		pages.ServeHTTP(w, r)
	})
}

func (d *Dashboard) mayRead(r *http.Request) bool {
	token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if hasToken && d.options.Access.CheckToken(token) {
		return true
	}
	c := httpserver.Conn(r)
	return c != nil && d.options.Access.MayRead(c)
}
