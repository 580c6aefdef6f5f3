package commplugin

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// serverPid returns the ID of the process serving the socket. The ID stays valid while
// the connection is open and the process is alive.
func serverPid(c *net.UnixConn) (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}

	var peer *unix.Ucred
	var peerErr error
	err = raw.Control(func(fd uintptr) {
		peer, peerErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err := errors.Join(err, peerErr); err != nil {
		return 0, err
	}
	if peer.Pid <= 1 {
		return 0, errors.New("the process serving the socket is in another container")
	}
	return int(peer.Pid), nil
}
