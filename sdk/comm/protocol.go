package comm

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/gdask/gdask/sdk/security"
)

// Protocol creates the connections of a comm protocol. It is the only interface that an
// author must implement: [New] turns it into a plugin, and [NewTransport] into a
// transport for programs that link it directly.
//
// Addresses do not include the scheme. By default they have the form "host:port", as for
// tcp. A protocol with a different address format also implements [Resolve], [Contact]
// and [Host].
//
// All methods may be called concurrently.
type Protocol interface {
	// Listen binds to address, choosing a free one if it is empty or has port 0. The
	// string form of the listener's Addr must be a valid address, because it is passed
	// back to Listen after a plugin restart.
	//
	// Accepted connections may implement HandshakeContext(ctx) error, as tls.Conn does,
	// to perform a handshake before they are used. They may also implement
	// PeerAuthenticated() bool to report whether the peer has a cluster certificate; see
	// security.AuthenticatedConn.
	Listen(ctx context.Context, address string) (net.Listener, error)

	// Dial connects to address. ctx applies only to the dial, not to the returned
	// connection. Errors other than *AddressError and *FatalError are considered
	// temporary and are retried.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Resolve is implemented by protocols whose addresses are not "host:port". See
// [Transport] for the method's contract.
type Resolve interface {
	Resolve(ctx context.Context, address string) (string, error)
}

// Contact is implemented by protocols whose addresses are not "host:port". See
// [Transport] for the method's contract.
type Contact interface {
	Contact(bound net.Addr) (string, error)
}

// Host is implemented by protocols whose addresses are not "host:port". See [Transport]
// for the method's contract.
type Host interface {
	Host(address string) string
}

// Encrypted is implemented by protocols that protect their traffic from eavesdropping. A
// cluster that requires encryption rejects a protocol unless its Encrypted method returns
// true.
type Encrypted interface {
	Encrypted() bool
}

type certificatesKey struct{}

// Certificates returns the crypto/tls configurations of the cluster component on whose
// behalf Listen or Dial was called with ctx. It returns nil if the cluster has no
// certificates.
func Certificates(ctx context.Context) *security.TLS {
	t, _ := ctx.Value(certificatesKey{}).(*security.TLS)
	return t
}

// NewTransport returns a transport for protocol, with name as its scheme.
func NewTransport(name string, protocol Protocol) Transport {
	return &protocolTransport{name: name, protocol: protocol}
}

type protocolTransport struct {
	name         string
	protocol     Protocol
	certificates *security.TLS
}

var (
	_ SecureTransport = (*protocolTransport)(nil)
	_ HeaderTransport = (*protocolTransport)(nil)
	_ Encrypted       = (*protocolTransport)(nil)
	_ OwnAddresses    = (*protocolTransport)(nil)
)

// WithTLS implements SecureTransport. The protocol decides whether it needs the certificates.
func (t *protocolTransport) WithTLS(certificates *security.TLS) Transport {
	secured := *t
	secured.certificates = certificates
	if p, ok := t.protocol.(SecureTransport); ok {
		secured.protocol = p.WithTLS(certificates)
	}
	return &secured
}

// WithHeaders implements HeaderTransport. It has no effect if the protocol does not
// support headers.
func (t *protocolTransport) WithHeaders(headers map[string]string) Transport {
	p, ok := t.protocol.(HeaderTransport)
	if !ok {
		return t
	}

	clone := *t
	clone.protocol = p.WithHeaders(headers)
	return &clone
}

func (t *protocolTransport) withCertificates(ctx context.Context) context.Context {
	return context.WithValue(ctx, certificatesKey{}, t.certificates)
}

// Scheme implements Transport.
func (t *protocolTransport) Scheme() string { return t.name }

// Listen implements Transport.
func (t *protocolTransport) Listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := t.protocol.Listen(t.withCertificates(ctx), address)
	if err == nil && ln == nil {
		err = fmt.Errorf("protocol %s: Listen(%q) returned a nil listener and no error", t.name, address)
	}
	return ln, err
}

// Dial implements Transport.
func (t *protocolTransport) Dial(ctx context.Context, address string) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	conn, err := t.protocol.Dial(t.withCertificates(ctx), address)
	if err == nil && conn == nil {
		err = fmt.Errorf("protocol %s: Dial(%q) returned a nil connection and no error", t.name, address)
	}
	return conn, err
}

// Resolve implements Transport.
func (t *protocolTransport) Resolve(ctx context.Context, address string) (string, error) {
	if p, ok := t.protocol.(Resolve); ok {
		return p.Resolve(ctx, address)
	}
	return (*tcp)(nil).Resolve(ctx, address)
}

// Contact implements Transport.
func (t *protocolTransport) Contact(bound net.Addr) (string, error) {
	if p, ok := t.protocol.(Contact); ok {
		return p.Contact(bound)
	}

	host, port, err := SplitHostPort(bound.String(), NoPort)
	if err != nil {
		return "", fmt.Errorf("protocol %s: listener address is not host:port, "+
			"so the protocol must implement Contact: %w", t.name, err)
	}

	ip, err := netip.ParseAddr(host)
	if host == "" || (err == nil && ip.IsUnspecified()) {
		host = RoutableIP()
	}
	return JoinHostPort(host, port), nil
}

// Host implements Transport.
func (t *protocolTransport) Host(address string) string {
	if p, ok := t.protocol.(Host); ok {
		return p.Host(address)
	}
	return (*tcp)(nil).Host(address)
}

// Encrypted implements the Encrypted interface.
func (t *protocolTransport) Encrypted() bool {
	p, ok := t.protocol.(Encrypted)
	return ok && p.Encrypted()
}

// OwnAddresses implements the OwnAddresses interface.
func (t *protocolTransport) OwnAddresses() bool {
	if p, ok := t.protocol.(Transport); ok { // a Transport always has all three methods
		return hasOwnAddresses(p)
	}

	_, resolve := t.protocol.(Resolve)
	_, contact := t.protocol.(Contact)
	_, host := t.protocol.(Host)
	return resolve || contact || host
}
