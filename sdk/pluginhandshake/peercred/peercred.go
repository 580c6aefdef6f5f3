// Package peercred provides gRPC credentials for Unix sockets without TLS. They accept a
// connection if the peer process belongs to the same user or to root.
package peercred

import (
	"context"
	"fmt"
	"net"
	"os"

	"google.golang.org/grpc/credentials"

	"github.com/gdask/gdask/sdk/helper/peeruid"
)

// Credentials implements gRPC transport credentials. The zero value is ready to use.
type Credentials struct{}

var _ credentials.TransportCredentials = Credentials{}

// Info describes an authenticated peer.
type Info struct {
	credentials.CommonAuthInfo
	UID int // -1 if the platform does not report it
}

// AuthType returns "peercred".
func (Info) AuthType() string { return "peercred" }

// ServerHandshake verifies the client's user.
func (Credentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return check(c, peeruid.Of, isOwn(c))
}

// ClientHandshake verifies the server's user.
func (Credentials) ClientHandshake(_ context.Context, _ string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return check(c, peeruid.Of, isOwn(c))
}

// Info returns the name of the security protocol.
func (Credentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "peercred"}
}

// Clone returns c, which is stateless.
func (c Credentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName does nothing, since names are not checked.
func (Credentials) OverrideServerName(string) error { return nil }

// isOwn returns a function that reports whether a peer's user ID is trusted. Where one ID
// can represent many users, only this process's parent and children are known to belong
// to the same user. Where the system reports no ID, the socket's private directory keeps
// other users out.
func isOwn(c net.Conn) func(uid int) bool {
	return func(uid int) bool {
		return uid == peeruid.Unknown || peeruid.IsOwn(uid) || (uid == os.Getuid() && peeruid.IsRelative(c))
	}
}

// check accepts a peer that is root or the current user. Tests replace peer and isOwn,
// since they cannot run as a second user.
func check(
	c net.Conn, peer func(net.Conn) (int, error), isOwn func(uid int) bool,
) (net.Conn, credentials.AuthInfo, error) {
	uid, err := peer(c)
	if err != nil {
		return nil, nil, fmt.Errorf("identify plugin socket peer: %w", err)
	}

	switch {
	case isOwn(uid):
	case uid == os.Getuid():
		return nil, nil, fmt.Errorf("plugin socket peer has user id %d, which represents all unmapped users in this user "+
			"namespace; map your user to an id in the namespace, or set mtls: on for the plugin", uid)
	default:
		return nil, nil, fmt.Errorf("plugin socket peer has user id %d, expected %d", uid, os.Getuid())
	}

	level := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
	return c, Info{CommonAuthInfo: level, UID: uid}, nil
}
