package peeruid

import (
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
)

// errPeerNotLocal is returned when no local process has the other end of the connection open.
var errPeerNotLocal = errors.New("peer is on another machine or in another container")

// disabled is set by DisableTCP.
var disabled atomic.Bool

// IdentifiesTCP reports whether this system can tell which user a local TCP peer is.
func IdentifiesTCP() bool { return hasTCPOwners && !disabled.Load() }

// DisableTCP makes this process behave as on a system that cannot identify TCP peers,
// until restore is called. It is for tests.
func DisableTCP() (restore func()) {
	disabled.Store(true)
	return func() { disabled.Store(false) }
}

// OfTCP returns the UID of the process at the other end of a TCP connection, or [Unknown]
// if [IdentifiesTCP] is false. It returns an error if the peer is on another machine.
func OfTCP(c net.Conn) (int, error) {
	switch {
	case IdentifiesTCP():
		return tcpOwner(c)
	case IsLocal(c):
		return Unknown, nil
	}
	return 0, errPeerNotLocal
}

// IsLocal reports whether both ends of a connection have IP addresses of this machine.
func IsLocal(c net.Conn) bool {
	local, localErr := netip.ParseAddrPort(c.LocalAddr().String())
	remote, remoteErr := netip.ParseAddrPort(c.RemoteAddr().String())
	if localErr != nil || remoteErr != nil {
		return false
	}

	localIP := local.Addr().Unmap()
	remoteIP := remote.Addr().Unmap()
	return remoteIP.IsLoopback() || localIP.IsLoopback() || remoteIP == localIP
}
