package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/wire"
)

// dashboard is the worker's HTTP server. A nil *dashboard means it is disabled.
type dashboard struct {
	server *http.Server
	port   int
	done   chan struct{}
}

// serveDashboard serves /health, /ready and /metrics if a dashboard address is configured.
func (w *Worker) serveDashboard(ctx context.Context) (*dashboard, error) {
	if w.settings.DashboardAddress == "" {
		return nil, nil
	}

	listener, err := tcpsocket.Listen(ctx, "tcp", w.settings.DashboardAddress)
	if err != nil {
		return nil, fmt.Errorf("failed to start dashboard on %s: %w", w.settings.DashboardAddress, err)
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(rw http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(rw, "ok")
	})
	mux.HandleFunc("GET /ready", func(rw http.ResponseWriter, _ *http.Request) {
		if status := w.Status(); status != statusRunning {
			http.Error(rw, "not ready: the worker's status is "+status, http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(rw, "ok")
	})
	mux.HandleFunc("GET /metrics", func(rw http.ResponseWriter, r *http.Request) {
		page := newMetricsPage()
		c := &collector{w}
		c.collect(page)
		if w.mayReadNames(r) {
			c.collectCustom(page)
		}
		page.ServeHTTP(rw, r)
	})

	host, _, _ := net.SplitHostPort(w.settings.DashboardAddress) // already validated by Listen
	policy := httpserver.Policy{
		Hosts:      append([]string{host}, w.settings.DashboardHosts...),
		Health:     "/health",
		Monitoring: []string{"/ready", "/metrics"},
	}

	handler := httpserver.Protect(mux, policy) //nolint:contextcheck // all requests share the host name lookup
	d := &dashboard{server: httpserver.New(handler), done: make(chan struct{})}
	if a, ok := listener.Addr().(*net.TCPAddr); ok {
		d.port = a.Port
	}

	go func() {
		defer close(d.done)
		if err := d.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			w.logs.Error("dashboard server failed", "error", err)
		}
	}()

	return d, nil
}

// mayReadNames reports whether the sender of r could also view the scheduler's dashboard.
func (w *Worker) mayReadNames(r *http.Request) bool {
	access := w.settings.Transports.Access()
	if access.MayRead(httpserver.Conn(r)) {
		return true
	}

	token := httpserver.Token(r)
	return token != "" && (access.CheckReadOnlyToken(token) || access.CheckToken(token))
}

// services returns the registration field that advertises the dashboard port.
func (d *dashboard) services() wire.Opaque {
	if d == nil {
		return mapOpaque(nil)
	}
	return mapOpaque(map[string]any{"dashboard": d.port})
}

func (d *dashboard) close() {
	if d == nil {
		return
	}
	_ = d.server.Close() // aborts in-flight requests
	<-d.done
}
