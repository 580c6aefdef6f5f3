package suite

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
)

// checkLine checks a handshake line against what the host requested.
func checkLine(l pluginhandshake.Line, sockets string) error {
	switch {
	case l.Core != "1":
		return fmt.Errorf("core version is %q, want 1", l.Core)
	case l.Version != fmt.Sprint(pluginhandshake.Bootstrap):
		return fmt.Errorf("version is %q, but the host only offered %d", l.Version, pluginhandshake.Bootstrap)
	case l.Network != "unix":
		return fmt.Errorf("network is %q, want unix: hosts verify the listener's user, which is not possible over TCP",
			l.Network)
	case l.Protocol != "grpc":
		return fmt.Errorf("protocol is %q, want grpc", l.Protocol)
	case !strings.HasPrefix(filepath.Clean(l.Address), sockets+"/"):
		return fmt.Errorf("socket is %s, but PLUGIN_UNIX_SOCKET_DIR requested one under %s", l.Address, sockets)
	}

	return nil
}

// dial connects to the plugin. Given an identity, it uses TLS, as hosts do by default,
// and the plugin must present the certificate from its handshake line. Otherwise the
// plugin process must belong to the current user.
func dial(l pluginhandshake.Line, identity *pluginhandshake.Identity) (*grpc.ClientConn, error) {
	var creds credentials.TransportCredentials = peercred.Credentials{}
	if identity != nil {
		certificate, err := l.PeerCertificate()
		if err != nil {
			return nil, err
		}
		creds = credentials.NewTLS(identity.ClientTLS(certificate))
	}
	return grpc.NewClient("unix://"+l.Address, grpc.WithTransportCredentials(creds))
}

// awaitReady waits until the client is connected. Earlier calls would either fail
// immediately or block, depending on their options.
func awaitReady(ctx context.Context, c *grpc.ClientConn) error {
	ctx, cancel := withTimeout(ctx, "a connection to the plugin's socket")
	defer cancel()

	c.Connect()
	for s := c.GetState(); s.String() != "READY"; s = c.GetState() {
		if !c.WaitForStateChange(ctx, s) {
			return context.Cause(ctx)
		}
	}
	return nil
}
