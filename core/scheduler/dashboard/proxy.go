package dashboard

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/comm"
)

// workerTransport is the transport for requests to worker dashboards.
var workerTransport = &http.Transport{
	DialContext:           (&net.Dialer{Timeout: pageTimeout}).DialContext,
	ResponseHeaderTimeout: 2 * pageTimeout,
	DisableKeepAlives:     true,
}

// workerDashboard returns the host and port of a worker's own dashboard, or zero values
// if it has none.
func workerDashboard(w *session.Worker) (host string, port int) {
	service, ok := w.Registration.Services.Field("dashboard")
	if !ok {
		return "", 0
	}

	port, _, err := msgp.ReadIntBytes(service.Raw)
	if err != nil {
		return "", 0
	}

	_, address := comm.Split(w.Address, "")
	if host, _, err = net.SplitHostPort(address); err != nil {
		return "", 0
	}
	return host, port
}

// proxyLink returns the path at which a worker's dashboard is proxied, or "" if it has none.
func proxyLink(w *session.Worker) string {
	host, port := workerDashboard(w)
	if port == 0 {
		return ""
	}
	return fmt.Sprintf("proxy/%d/%s/status", port, url.PathEscape(host))
}

// serveWorkerDashboard proxies requests to a worker's dashboard, for browsers that can
// reach only the scheduler.
func (d *Dashboard) serveWorkerDashboard(w http.ResponseWriter, r *http.Request) {
	target := net.JoinHostPort(r.PathValue("host"), r.PathValue("port"))
	known := false
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()

	err := d.loop.Read(ctx, func() {
		for worker := range d.loop.Session().Workers() {
			host, port := workerDashboard(worker)
			known = known || (port != 0 && net.JoinHostPort(host, strconv.Itoa(port)) == target)
		}
	})

	switch {
	case err != nil:
		writeUnavailable(w, err)
		return
	case !known:
		http.Error(w, fmt.Sprintf("no worker dashboard at %s", target), http.StatusNotFound)
		return
	}

	w.Header().Del("Content-Security-Policy") // worker pages load different scripts

	proxy := httputil.ReverseProxy{Transport: workerTransport, Rewrite: func(p *httputil.ProxyRequest) {
		p.Out.URL = &url.URL{Scheme: "http", Host: target, Path: "/" + r.PathValue("path"), RawQuery: p.In.URL.RawQuery}
		p.Out.Host = target
		p.Out.Header.Del("Authorization") // meant for the scheduler
		if p.In.Header.Get("Origin") != "" {
			p.Out.Header.Set("Origin", "http://"+target) // the scheduler already validated the origin
		}
	}}
	proxy.ServeHTTP(w, r)
}
