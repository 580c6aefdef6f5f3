package comm

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/security"
)

// TLS returns the transport for the "tls" scheme: encrypted TCP connections with mutual
// certificate authentication. It uses the same addresses as [TCP], and requires
// certificates; see [Set.WithSecurity].
func TLS() SecureTransport { return &tlsTransport{tcp: newTCP(TCPSettings{})} }

type tlsTransport struct {
	*tcp
	certificates *security.TLS // nil if not configured
}

// Scheme implements Transport.
func (*tlsTransport) Scheme() string { return "tls" }

// Encrypted returns true, so the transport can be used when encryption is required.
func (*tlsTransport) Encrypted() bool { return true }

// WithTLS implements SecureTransport.
func (t *tlsTransport) WithTLS(certificates *security.TLS) Transport {
	return &tlsTransport{tcp: t.tcp, certificates: certificates}
}

// Dial implements Transport. A rejected certificate is reported as a *FatalError, either
// by Dial or by the first read.
func (t *tlsTransport) Dial(ctx context.Context, address string) (net.Conn, error) {
	if t.certificates == nil {
		return nil, &FatalError{field.Errorf("cannot connect to %s: TLS requires certificates, which are found "+
			"automatically only for your own clusters on this machine, and none with TLS is running at this address; use "+
			"tcp:// for a cluster without TLS, start the cluster, or set %s and %s",
			Join("tls", address), field.Name("Security.CAFile"), field.Name("Security.Client.Cert"))}
	}

	if err := t.certificates.Check(); err != nil {
		return nil, &FatalError{fmt.Errorf("cannot connect to %s: %w", Join("tls", address), err)}
	}

	nc, err := t.tcp.Dial(ctx, address)
	if err != nil {
		return nil, err
	}

	c := newTLSConn(nc, t.certificates.Client, tls.Client)
	if err := c.Conn.HandshakeContext(ctx); err != nil {
		_ = nc.Close()
		return nil, explainTLS(nc, err)
	}

	close(c.handshake)
	return c, nil
}

// Listen implements Transport. Handshakes run in the background, so they do not block Accept.
func (t *tlsTransport) Listen(ctx context.Context, address string) (net.Listener, error) {
	if err := t.certificates.Check(); err != nil {
		return nil, &FatalError{fmt.Errorf("cannot listen on %s: %w", Join("tls", address), err)}
	}

	l, err := t.tcp.Listen(ctx, address)
	if err != nil {
		return nil, err
	}
	return &tlsListener{Listener: l, config: t.certificates.Server}, nil
}

type tlsListener struct {
	net.Listener
	config *tls.Config
}

// Accept implements net.Listener.
func (l *tlsListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	c := newTLSConn(nc, l.config, tls.Server)
	go c.acceptHandshake() // Close waits for it
	return c, nil
}

// explainTLS wraps TLS errors that retrying cannot fix in a *FatalError.
func explainTLS(nc net.Conn, err error) error {
	if explained := security.ExplainTLS(err); explained != nil {
		return &FatalError{fmt.Errorf("TLS connection with %s: %w", nc.RemoteAddr(), explained)}
	}
	return err
}
