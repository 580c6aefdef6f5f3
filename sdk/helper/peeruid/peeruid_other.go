//go:build !linux && !darwin

package peeruid

import "net"

// Of returns [Unknown] for a Unix socket, since this platform does not report the peer's user.
func Of(c net.Conn) (int, error) {
	return Unknown, control(c, func(int) error { return nil })
}

// IsRelative returns false, since the peer process cannot be determined on this platform.
func IsRelative(net.Conn) bool { return false }
