package dashboard

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
)

// Options configures a dashboard.
type Options struct {
	// Address returns the scheduler's contact address.
	Address func() string

	// Started is the time the scheduler was created.
	Started time.Time

	// Version is the gdask version shown in the performance report.
	Version string

	// API enables /api/v1, which lets authenticated callers retire workers.
	API bool

	// Access authenticates requests.
	Access *security.Access

	// OtherUsers allows other users on this machine to view the dashboard.
	OtherUsers bool

	// Hosts lists additional host names that browsers may use to reach the server.
	Hosts []string

	// FrameOrigins lists the origins that may show panels in frames. See [options.CompleteOrigin].
	FrameOrigins []string

	// TLS enables HTTPS.
	TLS security.WebServer

	// Prefix is the path under which all pages are served, such as /foo. See
	// [options.CompletePrefix].
	Prefix string

	// Link is the template for the status page URL. See [options.DashboardServer].
	Link string

	// Handlers holds additional pages, keyed by path.
	Handlers httpserver.Pages
}

// Dashboard is the scheduler's HTTP server.
type Dashboard struct {
	// Listen opens the server's port. Tests may replace it before Start.
	Listen func(ctx context.Context, network, address string) (net.Listener, error)

	loop      *loop.Loop
	requests  Requests
	options   Options
	templates func() (*template.Template, error) // parsed on first use
	live      *live                              // complete snapshots
	bounded   *live                              // the snapshots that the pages use
	linkKey   string                             // see newLinkKey
	server    *http.Server
	serving   sync.WaitGroup

	mu      sync.Mutex
	address *net.TCPAddr // nil if not serving
	https   bool
}

const (
	// bindAttempts is the number of times to try a busy port before falling back to
	// another. The process holding it may be about to exit.
	bindAttempts = 3
	bindInterval = 2 * time.Millisecond

	// shutdownTimeout is how long in-flight requests have to finish when the server closes.
	shutdownTimeout = 2 * time.Second
)

// New returns a dashboard that shows the state of l. It does not serve until Start is called.
func New(l *loop.Loop, requests Requests, o Options) *Dashboard {
	buildid.Self() // before an upgrade can replace the executable

	d := &Dashboard{
		loop:      l,
		requests:  requests,
		options:   o,
		templates: sync.OnceValues(parseTemplates),
		server:    httpserver.New(nil),
		linkKey:   newLinkKey(o),
		Listen:    tcpsocket.Listen,
	}
	d.live = newLive(d, false)
	d.bounded = newLive(d, true)
	return d
}

// Start serves the dashboard at address until Close is called. The address is either
// "host:port" or a bare port, which accepts only local connections. An empty address or
// "none" disables the server.
//
// If the port belongs to one of the given scheduler listeners, the dashboard shares it.
// If it is otherwise in use, the system picks a free port. The context applies only to
// startup.
func (d *Dashboard) Start(ctx context.Context, address string, scheduler ...httpserver.PageListener) error {
	configured := address
	address, err := options.CompleteDashboardAddress(configured)
	if err != nil {
		return fmt.Errorf("scheduler: dashboard address %q: %w", configured, err)
	}
	if address == "" {
		return nil
	}

	certificates, err := d.options.TLS.TLS()
	if err != nil {
		return fmt.Errorf("scheduler: dashboard: %w", err)
	}

	pages, err := d.handler(address) //nolint:contextcheck // all requests share the host name lookup
	if err != nil {
		return err
	}

	pages = d.withLinkKey(pages)
	for _, l := range scheduler {
		if hasPort(address, l.Addr()) {
			return d.share(l, address, pages)
		}
	}

	listener, err := d.listen(ctx, address)
	if err != nil {
		return err
	}

	tcp, ok := listener.Addr().(*net.TCPAddr)
	if !ok {
		err := fmt.Errorf("scheduler: dashboard address %s is not a TCP address", listener.Addr())
		return errors.Join(err, listener.Close())
	}

	d.setAddress(tcp, certificates != nil)
	d.server.Handler = pages
	if certificates != nil {
		listener = tls.NewListener(listener, certificates)
	}

	d.serving.Go(func() {
		if err := d.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			d.loop.Log().Warn("dashboard server failed", "error", err)
		}
	})

	return nil
}

// hasPort reports whether the listener is bound to the port in address. Port 0 never matches.
func hasPort(address string, listener net.Addr) bool {
	_, wanted, _ := net.SplitHostPort(address) // validated by CompleteDashboardAddress
	_, port, err := net.SplitHostPort(listener.String())
	return err == nil && port == wanted
}

// share serves the dashboard on the scheduler's own port.
func (d *Dashboard) share(l httpserver.PageListener, address string, pages http.Handler) error {
	tcp, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		return fmt.Errorf("scheduler: dashboard address %s belongs to a non-TCP listener", address)
	}

	if d.options.TLS.Cert != "" {
		return fmt.Errorf("scheduler: dashboard address %s shares the scheduler's port, so it cannot have its own "+
			"certificate; unset distributed.scheduler.dashboard.tls or use a different port", address)
	}

	d.setAddress(tcp, l.Encrypted())
	l.ServePages(pages)
	return nil
}

func (d *Dashboard) setAddress(a *net.TCPAddr, https bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.address = a
	d.https = https
}

// handler returns the root handler for a server at the given address.
func (d *Dashboard) handler(address string) (http.Handler, error) {
	host, _, _ := net.SplitHostPort(address) // validated by CompleteDashboardAddress
	pages, err := d.routes()
	if err != nil {
		return nil, err
	}

	policy := httpserver.Policy{
		Hosts:      append([]string{host}, d.options.Hosts...),
		Health:     d.options.Prefix + "/health",
		Monitoring: pages.builtIn("ready", "metrics"),
	}
	if len(d.options.FrameOrigins) > 0 {
		policy.Frames = pages.builtIn(panels...)
	}

	handler := withSecurityHeaders(pages)
	handler = d.rejectOtherUsers(handler)
	handler = d.withReadOnlyAccess(handler)
	return httpserver.Protect(handler, policy), nil
}

func (d *Dashboard) listen(ctx context.Context, address string) (net.Listener, error) {
	var inUse error
	for range bindAttempts {
		listener, err := d.Listen(ctx, "tcp", address)
		if err == nil {
			return listener, nil
		}
		inUse = err

		if err := wait.Sleep(ctx, bindInterval); err != nil {
			return nil, err
		}
	}

	host, _, _ := net.SplitHostPort(address) // validated by CompleteDashboardAddress
	listener, err := d.Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, fmt.Errorf("scheduler: dashboard address %s: %w", address, inUse)
	}

	d.loop.Log().Warn("dashboard address already in use, using another port",
		"wanted", address, "used", listener.Addr().String())
	return listener, nil
}

// Close shuts down the server. In-flight requests may finish until ctx is done, for at
// most 2 seconds.
func (d *Dashboard) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	defer d.serving.Wait()

	d.live.close()
	d.bounded.close()
	if err := d.server.Shutdown(ctx); err != nil {
		return d.server.Close()
	}
	return nil
}

// Port returns the server's port, or 0 if it is not serving.
func (d *Dashboard) Port() int {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.address == nil {
		return 0
	}
	return d.address.Port
}

// Link returns the URL of the status page, or "" if the dashboard is not serving. If the
// server listens on all interfaces, the URL uses host, the scheduler's IP address, or
// 127.0.0.1 if host is not an IP address.
func (d *Dashboard) Link(host string) string {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.address == nil {
		return ""
	}

	ip := d.address.IP
	if ip.IsUnspecified() {
		ip = net.ParseIP(host)
		if ip == nil {
			ip = net.IPv4(127, 0, 0, 1)
		}
	}

	s := options.DashboardServer{
		Scheme: "http",
		Host:   ip.String(),
		Port:   strconv.Itoa(d.address.Port),
		Prefix: d.options.Prefix,
	}
	if d.https {
		s.Scheme = "https"
	}
	if strings.Contains(s.Host, ":") {
		s.Host = "[" + s.Host + "]"
	}

	link, err := s.Link(d.options.Link)
	if err != nil { // an environment variable was unset after startup
		d.loop.Log().Warn("failed to build dashboard link", "error", err)
	}
	return link
}
