package websocket

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/security"
)

// listener accepts WebSocket connections and serves regular HTTP on the same port.
type listener struct {
	net.Listener // underlying listener
	encrypted    bool
	server       *http.Server
	pages        atomic.Pointer[http.Handler]
	accepted     chan net.Conn

	closeOnce sync.Once
	closed    chan struct{}
	served    chan struct{} // closed once the server has stopped
	err       error         // error that stopped the server
}

func newListener() *listener {
	l := &listener{accepted: make(chan net.Conn), closed: make(chan struct{}), served: make(chan struct{})}
	l.server = httpserver.New(l)
	return l
}

// admitBrowsers returns the TLS configuration for the underlying listener. Once a page
// handler is set, client certificates become optional so that browsers can connect.
// ServeHTTP still requires one to open a protocol connection.
func (l *listener) admitBrowsers(certificates *security.TLS) *security.TLS {
	l.encrypted = true
	if certificates.Check() != nil {
		return certificates
	}

	server := certificates.Server
	clone := *certificates
	clone.Server = server.Clone()

	clone.Server.GetConfigForClient = func(hello *tls.ClientHelloInfo) (config *tls.Config, err error) {
		config = server
		if server.GetConfigForClient != nil {
			config, err = server.GetConfigForClient(hello)
		}

		if err != nil || l.pages.Load() == nil {
			return config, err
		}

		config = config.Clone()
		config.ClientAuth = tls.VerifyClientCertIfGiven
		return config, nil
	}

	return &clone
}

// serve handles requests until the underlying listener is closed.
func (l *listener) serve() {
	defer close(l.served)
	l.err = l.server.Serve(httpListener{l.Listener})
}

// Encrypted implements httpserver.PageListener.
func (l *listener) Encrypted() bool { return l.encrypted }

// ServePages implements httpserver.PageListener.
func (l *listener) ServePages(pages http.Handler) { l.pages.Store(&pages) }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "websocket", Addr: l.Addr(), Err: net.ErrClosed}
	case <-l.served:
		return nil, errors.Join(net.ErrClosed, l.err)
	}
}

// Close implements net.Listener. Accepted connections stay open.
func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	err := l.server.Close()
	<-l.served
	return err
}

// ServeHTTP implements http.Handler.
func (l *listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	isUpgrade := strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
	if !isUpgrade || strings.HasSuffix(r.URL.Path, httpserver.LivePath) {
		if pages := l.pages.Load(); pages != nil {
			(*pages).ServeHTTP(w, r)
			return
		}
		http.Error(w, "This port accepts only ws protocol connections. "+
			"The scheduler prints the dashboard URL on the line \"Dashboard at\".", http.StatusUpgradeRequired)
		return
	}

	if r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" {
		http.Error(w, "Web pages are not allowed to connect to a cluster.", http.StatusForbidden)
		return
	}
	if l.encrypted && !hasCertificate(r) {
		http.Error(w, "A cluster certificate is required to connect.", http.StatusForbidden)
		return
	}

	upgrader := ws.HTTPUpgrader{Protocol: func(p string) bool { return p == subprotocol }}
	nc, buffered, handshake, err := upgrader.Upgrade(r, w)
	if err != nil {
		if nc != nil {
			_ = nc.Close() // Upgrade has already sent the error response
		}
		return
	}

	c := newConn(withoutCheck(nc), buffered.Reader, ws.StateServerSide)
	if peer, ok := httpserver.Forwarded(r); ok {
		c.remote = forwarded{peer: peer, proxy: nc.RemoteAddr().String()}
	}

	c.sendPings()
	l.deliver(c, handshake.Protocol == subprotocol)
}

// hasCertificate reports whether the client presented a certificate trusted by the
// underlying listener.
func hasCertificate(r *http.Request) bool {
	c, ok := withoutCheck(httpserver.Conn(r)).(interface{ ConnectionState() tls.ConnectionState })
	return ok && len(c.ConnectionState().VerifiedChains) > 0
}

// deliver passes a connection to Accept.
func (l *listener) deliver(c *conn, gdask bool) {
	var nc net.Conn = c
	if !gdask {
		nc = newDaskConn(c)
	}

	select {
	case l.accepted <- nc:
	case <-l.closed:
		_ = nc.Close()
	}
}

// forwarded is the address of a peer behind a proxy. It is deliberately not a
// *net.TCPAddr, so that the proxy's user is never mistaken for the peer's.
type forwarded struct{ peer, proxy string }

// Network implements net.Addr.
func (forwarded) Network() string { return "websocket" }

// String implements net.Addr.
func (f forwarded) String() string { return f.peer + " via proxy " + f.proxy }
