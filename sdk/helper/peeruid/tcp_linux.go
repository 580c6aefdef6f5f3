package peeruid

import (
	"errors"
	"net"
	"net/netip"
)

const hasTCPOwners = true

// tcpOwner implements [OfTCP].
func tcpOwner(c net.Conn) (int, error) {
	local, ok1 := c.LocalAddr().(*net.TCPAddr)
	remote, ok2 := c.RemoteAddr().(*net.TCPAddr)
	if !ok1 || !ok2 {
		return 0, errors.New("not a TCP connection")
	}

	// The socket to look up is the peer's, for which the addresses are reversed.
	peerLocal := plain(remote.AddrPort())
	peerRemote := plain(local.AddrPort())
	uid, err := findOwner(peerLocal, peerRemote)
	if err != nil {
		return 0, err
	}

	// A closing socket is reported as owned by root. If the socket is still open now, it
	// was not closing when uid was read.
	if _, err := findOwner(peerLocal, peerRemote); err != nil {
		return 0, err
	}

	// If the peer reset the connection, the socket we found may belong to a new
	// connection from the same port, while the old peer's data is still readable. An
	// empty write fails in that case.
	if _, err := c.Write(nil); err != nil {
		return 0, errPeerNotLocal
	}

	return uid, nil
}

// findOwner returns the owner of the open local socket with the given addresses.
func findOwner(local, peer netip.AddrPort) (int, error) {
	uid, err := queryOwner(local, peer)
	if !errors.Is(err, errDiagUnsupported) {
		return uid, err
	}
	return ownerInTable(local, peer)
}
