package launch

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/gdask/gdask/sdk/helper/socketbuffer"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
)

// handshakeCredentials selects credentials based on the plugin's handshake. It uses TLS
// if the handshake includes a certificate. Otherwise it relies on the kernel's peer
// credentials for the Unix socket, which is in a directory private to this user, so
// plugins in other languages need no certificate.
type handshakeCredentials struct{ p *Process }

var _ credentials.TransportCredentials = handshakeCredentials{}

func (c handshakeCredentials) chosen() credentials.TransportCredentials {
	line := pluginhandshake.Line(c.p.runner.output.line())
	if c.p.identity == nil || len(line.Certificate) == 0 {
		return peercred.Credentials{}
	}

	peerCert, err := line.PeerCertificate()
	if err != nil {
		return invalidCertificate{err: err}
	}
	return credentials.NewTLS(c.p.identity.ClientTLS(peerCert))
}

// ClientHandshake authenticates the listener.
func (c handshakeCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	socketbuffer.Enlarge(conn) // graphs go through this connection
	return c.chosen().ClientHandshake(ctx, authority, conn)
}

// ServerHandshake is for the server end, which is the plugin's.
func (c handshakeCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c.chosen().ServerHandshake(conn)
}

// Info describes the chosen security protocol.
func (c handshakeCredentials) Info() credentials.ProtocolInfo { return c.chosen().Info() }

// Clone returns c, which is stateless.
func (c handshakeCredentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName does nothing, because each end already knows the other's certificate.
func (c handshakeCredentials) OverrideServerName(string) error { return nil }

// invalidCertificate rejects all connections.
type invalidCertificate struct {
	peercred.Credentials
	err error
}

// ClientHandshake returns the certificate error.
func (c invalidCertificate) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, c.err
}
