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

// Protect refuses requests that web pages of others make, in the browser of somebody who can reach the server.
//
// A foreign site can have its own name resolved to the address of the server, so that browsers let its pages read
// everything (DNS rebinding). So the server answers only requests for IP addresses, localhost, the name of this machine and
// hosts. The answer to others names key, the key of the configuration for more hosts.
func Protect(next http.Handler, key string, hosts ...string) http.Handler {
	known := []string{"", "localhost"} // HTTP/1.0 has no name
	if name, err := os.Hostname(); err == nil {
		short, _, _ := strings.Cut(name, ".")
		known = append(known, normal(name), normal(short))
	}
	for _, h := range hosts {
		if address, err := comm.ReadAddress(h); err == nil { // people copy links
			_, h = comm.Split(address, "")
			h, _, _ = strings.Cut(h, "/")
		}
		known = append(known, normal(withoutPort(h)))
	}
	crossOrigin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := normal(withoutPort(r.Host))
		if _, err := netip.ParseAddr(name); err != nil && !slices.Contains(known, name) && !isBehindHTTPSProxy(r) {
			http.Error(w, fmt.Sprintf("This server does not know the name %q. Use its IP address, localhost or the name of its machine. "+
				"If a proxy or name server has this name for it, add it to %s in the configuration of gdask.", name, key), http.StatusForbidden)
			return
		}
		if err := crossOrigin.Check(r); err != nil || isForeignRead(r) {
			http.Error(w, "Pages of other sites cannot use this server. Open its address in the browser itself.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isBehindHTTPSProxy reports whether a browser has sent a request by HTTPS to a proxy, such as that of JupyterHub. The proxy has
// shown a certificate for the name then, so the name is not one that a foreign site has resolved to this server.
//
// A page can set the headers of proxies itself. It cannot set those by which the browser tells that it uses HTTPS: Sec-Fetch-Site is only sent
// there and to localhost, and websockets have the Origin of their page.
func isBehindHTTPSProxy(r *http.Request) bool {
	h := r.Header
	proxySaysSo := strings.HasPrefix(h.Get("X-Forwarded-Proto"), "https") || h.Get("X-Scheme") == "https" || h.Get("X-Forwarded-Context") != "" ||
		strings.Contains(h.Get("Forwarded"), "proto=https")
	return proxySaysSo && (h.Get("Sec-Fetch-Site") != "" || strings.EqualFold(h.Get("Origin"), "https://"+r.Host))
}

// isForeignRead reports whether a page of another site has asked for something. Links to pages are allowed, since
// the other site cannot read what they lead to.
func isForeignRead(r *http.Request) bool {
	h := r.Header
	switch h.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return false
	case "": // a program, or a browser that does not trust the connection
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

// normal returns the one form that equal host names have.
func normal(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
