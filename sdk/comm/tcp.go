package comm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

// DefaultTCPTimeout is how long a TCP peer may ignore keepalive probes or leave data
// unacknowledged before the connection fails.
const DefaultTCPTimeout = 30 * time.Second

const (
	keepAliveProbes = 10
	bindAttempts    = 5 // for port 0, in case another process races for the same port
)

// TCPSettings configures the tcp transport. The zero value selects the defaults.
type TCPSettings struct {
	// Timeout overrides DefaultTCPTimeout. The minimum is 11 seconds.
	Timeout time.Duration
}

// TCP returns the transport for the "tcp" scheme, which provides no encryption or
// authentication. Addresses have the form "host:port". Listen also accepts "host" (any
// port), "" (any port on all interfaces) and "host:8000:8200" (the first free port in the
// range).
func TCP() Transport { return TCPWith(TCPSettings{}) }

// TCPWith is like [TCP], but with custom settings.
func TCPWith(s TCPSettings) Transport { return newTCP(s) }

func newTCP(s TCPSettings) *tcp {
	if s.Timeout == 0 {
		s.Timeout = DefaultTCPTimeout
	}
	return &tcp{timeout: max(s.Timeout, (keepAliveProbes+1)*time.Second)}
}

type tcp struct{ timeout time.Duration }

// Scheme implements Transport.
func (*tcp) Scheme() string { return "tcp" }

// keepAlive splits the timeout into an idle period and ten probes, as Dask does.
func (t *tcp) keepAlive() net.KeepAliveConfig {
	idle := max(2*time.Second, t.timeout/4)
	interval := max(time.Second, ((t.timeout - idle) / keepAliveProbes).Truncate(time.Second))
	return net.KeepAliveConfig{
		Enable:   true,
		Idle:     t.timeout - interval*keepAliveProbes,
		Interval: interval,
		Count:    keepAliveProbes,
	}
}

// configure sets a connection's options. Package net would discard the errors.
func (t *tcp) configure(c *net.TCPConn, withTimeout bool) {
	tcpsocket.Warn("TCP keepalive", c.SetKeepAliveConfig(t.keepAlive()))
	if withTimeout {
		tcpsocket.SetDefaultTimeout(c, t.timeout)
	}
}

// tcpListener configures each connection, since systems differ in the options that it inherits.
type tcpListener struct {
	*net.TCPListener
	transport   *tcp
	withTimeout bool
}

// Accept implements net.Listener.
func (l *tcpListener) Accept() (net.Conn, error) {
	c, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}

	l.transport.configure(c, l.withTimeout)
	return c, nil
}

// Dial implements Transport.
func (t *tcp) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := SplitHostPort(address, NoPort)
	if err != nil {
		return nil, err
	}

	if port == 0 {
		return nil, &AddressError{
			Address: address,
			Problem: "cannot connect to port 0",
			Fix:     "use the port printed by the listener",
		}
	}

	d := net.Dialer{KeepAlive: -1}
	d.SetMultipathTCP(false)
	c, err := tcpsocket.Dial(ctx, func(ctx context.Context) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", JoinHostPort(host, port))
	})
	if err != nil {
		return nil, err
	}

	t.configure(c.(*net.TCPConn), true)
	return c, nil
}

// Listen implements Transport.
func (t *tcp) Listen(ctx context.Context, address string) (net.Listener, error) {
	host, first, last, err := splitListen(address)
	if err != nil {
		return nil, err
	}

	withTimeout := tcpsocket.WantsTimeout(ctx) || t.timeout != DefaultTCPTimeout
	tries := last - first + 1
	if first == 0 {
		tries = bindAttempts
	}

	for i := range tries {
		port := first
		if first != 0 {
			port += i
		}

		var ln net.Listener
		ln, err = tcpsocket.Listen(ctx, "tcp", JoinHostPort(host, port))
		if err == nil {
			return &tcpListener{TCPListener: ln.(*net.TCPListener), transport: t, withTimeout: withTimeout}, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}

	return nil, bindError(address, first, last, err)
}

// splitListen splits a listen address into a host and a port range.
func splitListen(address string) (host string, first, last int, err error) {
	if i := strings.LastIndexByte(address, ':'); i > 0 && isNumber(address[i+1:]) {
		// Two trailing numbers are a range, unless the first is part of an IPv6 address.
		j := strings.LastIndexByte(address[:i], ':')
		isRange := j >= 0 && isNumber(address[j+1:i]) && !strings.Contains(address[j:], "]")
		if isRange {
			if first, last, err = portRange(address, address[j+1:]); err != nil {
				return "", 0, 0, err
			}
			address = address[:j]
			host, _, err = SplitHostPort(address, 0)
			return host, first, last, err
		}
	}

	host, first, err = SplitHostPort(address, 0)
	return host, first, first, err
}

func isNumber(s string) bool {
	_, err := strconv.ParseUint(s, 10, 32)
	return err == nil
}

func bindError(address string, first, last int, err error) error {
	switch {
	case !errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("cannot listen on tcp address %q: %w", address, err)
	case first != last:
		return fmt.Errorf("cannot listen on tcp address %q: all %d ports in the range are in use; "+
			"use a wider range or port 0: %w", address, last-first+1, err)
	}
	return &portInUseError{address: address, err: err}
}

// portInUseError wraps EADDRINUSE, replacing its message with a more helpful one.
type portInUseError struct {
	address string
	err     error
}

func (e *portInUseError) Error() string {
	return fmt.Sprintf("cannot listen on tcp address %q: port is already in use; "+
		"stop the other process, choose a different port, or use 0 for any free port", e.address)
}

func (e *portInUseError) Unwrap() error { return e.err }

// Resolve implements Transport. It replaces a host name with its IP address, preferring IPv4.
func (*tcp) Resolve(ctx context.Context, address string) (string, error) {
	host, port, err := SplitHostPort(address, NoPort)
	if err != nil {
		return "", err
	}

	if host == "" {
		host = "localhost"
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return JoinHostPort(host, port), nil
	}

	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil || len(ips) == 0 {
		return "", &AddressError{
			Address: address,
			Problem: "failed to resolve host name",
			Err:     err,
			Fix:     "check the spelling or use an IP address",
		}
	}

	best := ips[0]
	for _, ip := range ips {
		if ip.Unmap().Is4() {
			best = ip
			break
		}
	}
	return JoinHostPort(best.Unmap().String(), port), nil
}

// Contact implements Transport. It replaces a wildcard address with this machine's
// routable IP address.
func (*tcp) Contact(bound net.Addr) (string, error) {
	a, ok := bound.(*net.TCPAddr)
	if !ok {
		return "", fmt.Errorf("%v (%T) is not a TCP listener address", bound, bound)
	}
	if a.IP.IsUnspecified() {
		return JoinHostPort(RoutableIP(), a.Port), nil
	}
	return a.String(), nil
}

// Host implements Transport.
func (*tcp) Host(address string) string {
	host, _, err := SplitHostPort(address, 0)
	if err != nil {
		return address
	}
	return host
}
