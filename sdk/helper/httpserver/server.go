// Package httpserver provides the behavior shared by a cluster's HTTP servers: timeouts,
// and protection against third-party web pages open in a browser on the same machine or
// network.
package httpserver

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/waitingconns"
)

// PageListener is a listener for a protocol whose connections start with an HTTP request.
// It can serve regular HTTP on the same port.
type PageListener interface {
	net.Listener

	// ServePages sets the handler for requests that do not open a protocol connection.
	ServePages(pages http.Handler)

	// Encrypted reports whether connections use TLS, in which case browsers must use https.
	Encrypted() bool
}

// LivePath is the path suffix of the WebSocket that delivers live updates to web pages.
// Requests for it do not open a protocol connection.
const LivePath = "/json/live"

// Pages maps paths to handlers. A path such as /models/ also matches everything below it.
type Pages = map[string]http.Handler

// maxConns limits a server's open connections, not counting WebSockets. When it is
// exceeded, the server closes the connection that has been idle, or on its current
// request, the longest.
const maxConns = 500

// New returns a server that closes slow and idle connections, and evicts the oldest when
// too many are open.
func New(handler http.Handler) *http.Server {
	open := &waitingconns.Conns{Max: maxConns}
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       60 * time.Second,
		MaxHeaderBytes:    64 << 10,
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateHijacked || state == http.StateClosed {
				open.Remove(c)
			} else {
				open.Add(c) // including active ones, whose peer may never read the response
			}
		},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, c)
		},
	}
}

type connKey struct{}

// Conn returns the connection that r arrived on, or nil if the server was not created by New.
func Conn(r *http.Request) net.Conn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	return c
}

// Forwarded reports whether r was forwarded by a proxy, and on behalf of which peer. Not
// all proxies identify themselves.
func Forwarded(r *http.Request) (peer string, forwarded bool) {
	h := r.Header
	peer = cmp.Or(h.Get("X-Forwarded-For"), h.Get("X-Real-Ip"), h.Get("Forwarded"))
	forwarded = peer != "" || h.Get("Via") != "" || h.Get("X-Forwarded-Host") != ""
	return cmp.Or(peer, "unknown peer"), forwarded
}

// Token returns the token of a request: a bearer token, or the password that a
// browser asked for. Browsers send that password only to this host and port, whereas
// they would send a cookie to other users' servers on the same host too.
func Token(r *http.Request) string {
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return token
	}
	_, password, _ := r.BasicAuth()
	return strings.TrimSpace(password)
}
