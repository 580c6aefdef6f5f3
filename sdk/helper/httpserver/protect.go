package httpserver

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/comm"
)

// Protect rejects requests that third-party web pages make through the browser of a user
// who can reach the server.
//
// In a DNS rebinding attack, a site resolves its own name to the server's address so that
// browsers let it read the responses. To prevent this, the Host header must be an IP
// address, localhost, this machine's hostname, or one of hosts. Other requests get an
// error that names key, the configuration key for allowing more hosts.
func Protect(next http.Handler, key string, hosts ...string) http.Handler {
	known := []string{"", "localhost"} // HTTP/1.0 has no Host header
	if name, err := os.Hostname(); err == nil {
		short, _, _ := strings.Cut(name, ".")
		known = append(known, normal(name), normal(short))
	}
	for _, h := range hosts {
		if address, err := comm.ReadAddress(h); err == nil { // users often paste a full URL
			_, h = comm.Split(address, "")
			h, _, _ = strings.Cut(h, "/")
		}
		known = append(known, normal(withoutPort(h)))
	}
	crossOrigin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := normal(withoutPort(r.Host))
		if _, err := netip.ParseAddr(name); err != nil && !slices.Contains(known, name) && !isBehindHTTPSProxy(r) {
			http.Error(w, fmt.Sprintf("Host %q is not allowed. Use the server's IP address, its hostname or localhost. If you "+
				"reach the server by this name through a proxy or DNS alias, add it to %s in the gdask configuration.", name, key), http.StatusForbidden)
			return
		}
		if err := crossOrigin.Check(r); err != nil || isForeignRead(r) {
			http.Error(w, "Cross-origin requests are not allowed. Open the server's URL directly in your browser.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isBehindHTTPSProxy reports whether a browser sent r over HTTPS to a proxy such as
// JupyterHub's. In that case the proxy presented a certificate for the host name, which
// rules out DNS rebinding.
//
// A page can forge the proxy headers, but not the browser headers that indicate HTTPS:
// Sec-Fetch-Site is sent only over HTTPS and to localhost, and WebSocket requests carry
// the page's Origin.
func isBehindHTTPSProxy(r *http.Request) bool {
	h := r.Header
	proxySaysSo := strings.HasPrefix(h.Get("X-Forwarded-Proto"), "https") || h.Get("X-Scheme") == "https" || h.Get("X-Forwarded-Context") != "" ||
		strings.Contains(h.Get("Forwarded"), "proto=https")
	return proxySaysSo && (h.Get("Sec-Fetch-Site") != "" || strings.EqualFold(h.Get("Origin"), "https://"+r.Host))
}

// isForeignRead reports whether r is a cross-origin request. Top-level navigation is
// allowed, since the linking site cannot read the response.
func isForeignRead(r *http.Request) bool {
	h := r.Header
	switch h.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return false
	case "": // not a browser, or a connection that the browser considers insecure
		origin := h.Get("Origin")
		u, err := url.Parse(origin)
		return origin != "" && (err != nil || !strings.EqualFold(u.Host, r.Host))
	}
	return h.Get("Sec-Fetch-Mode") != "navigate" || h.Get("Sec-Fetch-Dest") != "document"
}

// withoutPort returns the host of "host:port", "host" or "[v6]:port".
func withoutPort(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		return name
	}
	return strings.Trim(host, "[]")
}

// normal returns the canonical form of a host name.
func normal(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
