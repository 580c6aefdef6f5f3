//go:build !linux

package peeruid

import (
	"errors"
	"net"
)

// Of returns -1, since the peer's user cannot be determined on this platform. Permissions
// on the socket's directory keep other users out.
func Of(net.Conn) (int, error) { return -1, nil }

// IsRelative returns false, since the peer process cannot be determined on this platform.
func IsRelative(net.Conn) bool { return false }

// OfTCP returns -1 for a local peer, since its user cannot be determined on this
// platform, and an error for a remote peer.
func OfTCP(c net.Conn) (int, error) {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok && a.IP.IsLoopback() {
		return -1, nil
	}
	return 0, errors.New("peer is not on this machine")
}
