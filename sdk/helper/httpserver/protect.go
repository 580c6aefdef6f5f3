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

// Policy lists the exceptions that [Protect] makes for a server.
type Policy struct {
	// Hosts lists additional host names or URLs under which the server is reached.
	Hosts []string

	// Health is the path of the liveness probe, which reveals nothing. Clients other than
	// browsers may request it under any host name, as load balancers do.
	Health string

	// Monitoring lists the paths that clients other than browsers may also request under
	// internal names, such as Kubernetes service names.
	Monitoring []string

	// Frames lists the paths that other origins may load in a frame. Their responses must
	// name those origins in frame-ancestors, because the request does not identify its origin.
	Frames []string
}

// Protect rejects requests that third-party web pages make through the browser of a user
// who can reach the server.
//
// In a DNS rebinding attack, a site resolves its own name to the server's address so that
// browsers let it read the responses. To prevent this, the Host header must be an IP
// address, localhost, this machine's hostname, or a name that p allows.
func Protect(next http.Handler, p Policy) http.Handler {
	var known []string
	for _, h := range p.Hosts {
		if address, err := comm.ReadAddress(h); err == nil { // users often paste a full URL
			_, h = comm.Split(address, "")
			h, _, _ = strings.Cut(h, "/")
		}
		known = append(known, normal(withoutPort(h)))
	}

	hostname, _ := os.Hostname() // "" matches only requests without a Host header
	internal := newInternalNames(hostname, "/etc/resolv.conf", known)

	// The empty name is allowed because HTTP/1.0 has no Host header.
	known = slices.Concat(known, []string{"", "localhost", normal(hostname), internal.machine})

	isMonitor := func(r *http.Request, name string) bool {
		return !isFromBrowser(r) &&
			(r.URL.Path == p.Health || (slices.Contains(p.Monitoring, r.URL.Path) && internal.contains(name)))
	}

	crossOrigin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := normal(withoutPort(r.Host))
		_, err := netip.ParseAddr(name)
		isIP := err == nil
		if !isIP && !slices.Contains(known, name) && !isBehindHTTPSProxy(r) && !isMonitor(r, name) {
			message := fmt.Sprintf("Host %q is not allowed. Use the server's IP address, its hostname or localhost. "+
				"If you reach the server by this name through a proxy or DNS alias, "+
				"add it to cluster.dashboard-hosts in the gdask configuration.", name)
			http.Error(w, message, http.StatusForbidden)
			return
		}

		refused := crossOrigin.Check(r) != nil
		switch {
		case !refused && (!isForeignRead(r) || (isFrame(r) && slices.Contains(p.Frames, r.URL.Path))):
			next.ServeHTTP(w, r)
		case isFrame(r):
			const message = "Cross-origin frames are not allowed. To show the dashboard's panels in JupyterLab, " +
				"enter the dashboard URL as /proxy/PORT, or add JupyterLab's origin to " +
				"cluster.dashboard-frame-origins in the gdask configuration."
			http.Error(w, message, http.StatusForbidden)
		default:
			http.Error(w, "Cross-origin requests are not allowed. Open the server's URL directly in your browser.",
				http.StatusForbidden)
		}
	})
}

// isFromBrowser reports whether a browser may have sent r. A name alone cannot rule out DNS
// rebinding: NAME.NAMESPACE may also be a public domain, and any machine on the local
// network can answer for a name in .local.
//
// Some browsers let a page replace User-Agent. A page can also set Accept-Language, but it
// cannot remove it: the Fetch standard adds the header to every request that lacks it.
func isFromBrowser(r *http.Request) bool {
	has := func(header string) bool { return r.Header[header] != nil }
	return strings.HasPrefix(r.UserAgent(), "Mozilla/") ||
		slices.ContainsFunc([]string{"Accept-Language", "Origin", "Referer", "Sec-Fetch-Site"}, has)
}

// isFrame reports whether a browser is loading r into an iframe.
func isFrame(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "iframe"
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
	claimsHTTPS := strings.HasPrefix(h.Get("X-Forwarded-Proto"), "https") ||
		h.Get("X-Scheme") == "https" ||
		h.Get("X-Forwarded-Context") != "" ||
		strings.Contains(h.Get("Forwarded"), "proto=https")
	return claimsHTTPS && (h.Get("Sec-Fetch-Site") != "" || strings.EqualFold(h.Get("Origin"), "https://"+r.Host))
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
