//go:build !linux

package commplugin

import (
	"errors"
	"net"
)

// serverPid always fails, because this platform cannot identify a socket's peer process.
func serverPid(*net.UnixConn) (int, error) {
	return 0, errors.New("cannot identify the process serving the socket on this platform; stop it manually")
}
