package dashboard

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/security"
)

// maxAPIBody is the maximum size of a request body, in bytes.
const maxAPIBody = 1 << 20

// addAPIRoutes registers Dask's HTTP API, which is disabled by default. Mutating
// endpoints require authentication.
func (d *Dashboard) addAPIRoutes(mux *pageMux) {
	mux.HandleFunc("GET /api/v1", func(w http.ResponseWriter, _ *http.Request) {
		write(w, http.StatusOK, plainText, []byte("API V1"))
	})

	mux.Handle("GET /api/v1/get_workers", d.jsonPage(func() any { return d.workerList() }))
	mux.Handle("GET /api/v1/adaptive_target", d.jsonPage(func() any {
		return message.OrderedMap{{"workers", d.loop.Machine().AdaptiveTarget(0)}}
	}))

	mux.Handle("GET /api/v1/check_idle", d.jsonPage(func() any {
		return message.OrderedMap{{"idle_since", d.loop.Session().IdleSince()}}
	}))

	mux.HandleFunc("POST /api/v1/remove_program", d.authenticated(d.removeProgram))
	mux.HandleFunc("POST /api/v1/retire_workers", d.authenticated(d.retireWorkers))
}

// authenticated admits requests that carry the cluster token or come from a local process
// of the same user. Cross-site requests from that user's browser have already been
// rejected by [httpserver.Protect].
func (d *Dashboard) authenticated(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		if (hasToken && d.options.Access.CheckToken(token)) || (!hasToken && isOwnUser(r)) {
			next(w, r)
			return
		}

		w.Header().Set("WWW-Authenticate", "Bearer")
		const text = "authentication required: send the cluster token " +
			"in an \"Authorization: Bearer TOKEN\" header; on Linux, local processes of the scheduler's user are exempt"
		writeJSON(w, http.StatusUnauthorized, message.OrderedMap{{"Error", text}})
	}
}

// isOwnUser reports whether the peer runs as the scheduler's user or presented a trusted
// certificate. Proxied requests never qualify, because the original sender is unknown.
func isOwnUser(r *http.Request) bool {
	_, forwarded := httpserver.Forwarded(r)
	c := httpserver.Conn(r)
	return !forwarded && c != nil && security.IsAuthenticated(c)
}

func (d *Dashboard) workerList() message.OrderedMap {
	workers := []any{}
	for _, w := range d.loop.Session().ListWorkers() {
		workers = append(workers, message.OrderedMap{{"name", w.Name}, {"address", w.Address}})
	}
	return message.OrderedMap{{"num_workers", len(workers)}, {"workers", workers}}
}

// retireWorkers expects a body of {"n": 2} or {"workers": [address, ...]}.
func (d *Dashboard) retireWorkers(w http.ResponseWriter, r *http.Request) {
	var body struct {
		N       int      `json:"n"`
		Workers []string `json:"workers"`
	}

	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAPIBody)).Decode(&body)
	if err == nil && (body.N < 0 || (body.N == 0 && body.Workers == nil)) {
		err = errors.New(`expected {"n": count} or {"workers": [address, ...]}`)
	}
	if err != nil {
		writeJSON(w, http.StatusBadRequest, message.OrderedMap{{"Error", err.Error()}})
		return
	}

	response, err := d.requests.RetireWorkers(r.Context(), httpserver.Conn(r), body.N, body.Workers)

	// The server's write timeout may have expired by now, which would lose the response.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(pageTimeout))
	if err != nil {
		writeJSON(w, http.StatusInternalServerError, message.OrderedMap{{"Error", err.Error()}})
		return
	}
	writeJSON(w, http.StatusOK, response)
}
