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
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
)

// Options of a dashboard.
type Options struct {
	// Address returns the scheduler's contact address.
	Address func() string
	// Started is when the scheduler was created.
	Started time.Time
	// Version of gdask, for the performance report.
	Version string
	// API serves /api/v1, where those who are authenticated can retire workers.
	API bool
	// Access says who is authenticated.
	Access *security.Access
	// OtherUsers has the pages served to other users of this machine, too.
	OtherUsers bool
	// Hosts are names by which browsers may ask for the server, besides those that it knows itself.
	Hosts []string
	// TLS makes the server one of HTTPS.
	TLS security.WebServer
	// Prefix is the path below which all pages are, such as /foo; see [options.CompletePrefix].
	Prefix string
	// Link is the template for the address of the status page; see [options.DashboardServer].
	Link string
	// Handlers are more pages, by path.
	Handlers httpserver.Pages
}

// Dashboard is the scheduler's HTTP server.
type Dashboard struct {
	loop      *loop.Loop
	requests  Requests
	options   Options
	templates func() (*template.Template, error) // parsed at the first use
	live      *live
	server    *http.Server
	serving   sync.WaitGroup

	mu      sync.Mutex
	address *net.TCPAddr // nil when there is no server
	https   bool
}

const (
	// bindAttempts is how often a port that is in use is tried before another one is
	// chosen. Its last owner may be about to end.
	bindAttempts = 3
	bindInterval = 2 * time.Millisecond
	// shutdownTimeout is the time for requests to finish when the server closes.
	shutdownTimeout = 2 * time.Second
)

// New returns a dashboard that shows the state of l. It serves pages after Start.
func New(l *loop.Loop, requests Requests, o Options) *Dashboard {
	d := &Dashboard{
		loop: l, requests: requests, options: o, templates: sync.OnceValues(parseTemplates),
		server: httpserver.New(nil),
	}
	d.live = newLive(d)
	return d
}

// Start serves the pages at address until Close. An address is "host:port", or a port
// alone for connections from this machine only. With an empty address or "none" there
// is no server. When the port is in use, the system chooses another one; but if it is that of one
// of the scheduler's listeners, which can serve pages, they share it. ctx bounds
// only the start.
func (d *Dashboard) Start(ctx context.Context, address string, scheduler ...httpserver.PageListener) error {
	given := address
	address, err := options.CompleteDashboardAddress(given)
	if err != nil {
		return fmt.Errorf("scheduler: dashboard address %q: %w", given, err)
	}
	if address == "" {
		return nil
	}
	certificates, err := d.options.TLS.TLS()
	if err != nil {
		return fmt.Errorf("scheduler: dashboard: %w", err)
	}
	pages, err := d.handler(address)
	if err != nil {
		return err
	}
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
		return errors.Join(fmt.Errorf("scheduler: dashboard address %s is not a TCP address", listener.Addr()), listener.Close())
	}
	d.setAddress(tcp, certificates != nil)
	d.server.Handler = pages
	if certificates != nil {
		listener = tls.NewListener(listener, certificates)
	}
	d.serving.Go(func() {
		if err := d.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			d.loop.Log.Warn("the dashboard's server ended", "error", err)
		}
	})
	return nil
}

// hasPort reports whether a listener has the port that an address names. Port 0 is a free one.
func hasPort(address string, listener net.Addr) bool {
	_, wanted, _ := net.SplitHostPort(address) // CompleteDashboardAddress has checked it
	_, port, err := net.SplitHostPort(listener.String())
	return err == nil && port == wanted
}

// share serves the pages at the port of the scheduler.
func (d *Dashboard) share(l httpserver.PageListener, address string, pages http.Handler) error {
	tcp, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		return fmt.Errorf("scheduler: dashboard address %s is that of a listener without a TCP address", address)
	}
	if d.options.TLS.Cert != "" {
		return fmt.Errorf("scheduler: the dashboard address %s has the port of the scheduler, where pages have the scheduler's certificate or none; "+
			"leave out distributed.scheduler.dashboard.tls, or choose another port", address)
	}
	d.setAddress(tcp, l.Encrypted())
	l.ServePages(pages)
	return nil
}

func (d *Dashboard) setAddress(a *net.TCPAddr, https bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.address, d.https = a, https
}

// handler returns the handler of all pages, for a server with this address.
func (d *Dashboard) handler(address string) (http.Handler, error) {
	host, _, _ := net.SplitHostPort(address) // CompleteDashboardAddress has checked it
	pages, err := d.routes()
	if err != nil {
		return nil, err
	}
	return httpserver.Protect(d.withoutOtherUsers(pages), "cluster.dashboard-hosts", append([]string{host}, d.options.Hosts...)...), nil
}

func (d *Dashboard) listen(ctx context.Context, address string) (net.Listener, error) {
	var config net.ListenConfig
	var inUse error
	for range bindAttempts {
		listener, err := config.Listen(ctx, "tcp", address)
		if err == nil {
			return listener, nil
		}
		inUse = err
		if err := wait.Sleep(ctx, bindInterval); err != nil {
			return nil, err
		}
	}
	host, _, _ := net.SplitHostPort(address) // CompleteDashboardAddress has checked it
	listener, err := config.Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, fmt.Errorf("scheduler: dashboard address %s: %w", address, inUse)
	}
	d.loop.Log.Warn("dashboard address is taken, using another port", "wanted", address, "used", listener.Addr().String())
	return listener, nil
}

// Close ends the server. Requests have until ctx ends to finish, and 2 s at most.
func (d *Dashboard) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	defer d.serving.Wait()
	d.live.close()
	if err := d.server.Shutdown(ctx); err != nil {
		return d.server.Close()
	}
	return nil
}

// Port returns the port of the server, or 0 when there is none.
func (d *Dashboard) Port() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.address == nil {
		return 0
	}
	return d.address.Port
}

// Link returns the address of the status page for a browser. It is empty when there is
// no server. host is the scheduler's IP address, which is used when the server listens
// on all addresses of the machine; any other text means 127.0.0.1.
func (d *Dashboard) Link(host string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.address == nil {
		return ""
	}
	ip := d.address.IP
	if ip.IsUnspecified() {
		if ip = net.ParseIP(host); ip == nil {
			ip = net.IPv4(127, 0, 0, 1)
		}
	}
	s := options.DashboardServer{Scheme: "http", Host: ip.String(), Port: strconv.Itoa(d.address.Port), Prefix: d.options.Prefix}
	if d.https {
		s.Scheme = "https"
	}
	if strings.Contains(s.Host, ":") {
		s.Host = "[" + s.Host + "]"
	}
	link, err := s.Link(d.options.Link)
	if err != nil { // a variable of the environment that was there at the start
		d.loop.Log.Warn("there is no link to the dashboard", "error", err)
	}
	return link
}
