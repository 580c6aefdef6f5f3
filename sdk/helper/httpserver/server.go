// Package httpserver has what the HTTP servers of a cluster have in common: time limits, and protection from
// web pages of others that are open in a browser on this machine or in its network.
package httpserver

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"time"

	"github.com/gdask/gdask/sdk/helper/waitingconns"
)

// PageListener is a listener of a protocol whose connections begin as requests of HTTP. It can serve
// pages at the same port.
type PageListener interface {
	net.Listener
	// ServePages says what answers requests that open no connection of the protocol.
	ServePages(pages http.Handler)
	// Encrypted reports whether the connections have TLS, so that browsers must use https.
	Encrypted() bool
}

// LivePath ends the address of the websocket by which pages get their updates. It opens no connection of a protocol.
const LivePath = "/json/live"

// Pages are handlers by path, such as /models/, which stands for all paths below it, too.
type Pages = map[string]http.Handler

// maxConns is how many connections of a server may be open, without websockets. One more closes the connection whose
// last request, or whose wait for one, began first.
const maxConns = 500

// New returns a server that ends connections which are slow or silent for long, or while there are many others.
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
				open.Add(c) // also those with a request: their peers may not read the answer
			}
		},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
}

type connKey struct{}

// Conn returns the connection of a request to a server that New has made, and nil for other requests.
func Conn(r *http.Request) net.Conn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	return c
}

// Forwarded reports whether a proxy has forwarded a request, and for whom. Some proxies do not say so.
func Forwarded(r *http.Request) (peer string, forwarded bool) {
	h := r.Header
	peer = cmp.Or(h.Get("X-Forwarded-For"), h.Get("X-Real-Ip"), h.Get("Forwarded"))
	return cmp.Or(peer, "somebody"), peer != "" || h.Get("Via") != "" || h.Get("X-Forwarded-Host") != ""
}
