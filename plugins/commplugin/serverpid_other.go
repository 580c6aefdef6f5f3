//go:build !linux

package commplugin

import (
	"errors"
	"net"
)

// serverPid always fails, because this platform cannot identify a socket's peer process.
func serverPid(*net.UnixConn) (int, error) {
	return 0, errors.New("the process that serves the socket is not known on this system; end it by hand")
}
