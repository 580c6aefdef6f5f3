package pluginsocket

import (
	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

// keepAliveOf saves the TCP keepalive settings of fd and returns a function that restores
// them. Package net overwrites them with its defaults when it adopts a connection.
func keepAliveOf(fd int) (restore func(fd int)) {
	options := []struct{ level, name int }{
		{unix.SOL_SOCKET, unix.SO_KEEPALIVE},
		{unix.IPPROTO_TCP, unix.TCP_KEEPIDLE},
		{unix.IPPROTO_TCP, unix.TCP_KEEPINTVL},
		{unix.IPPROTO_TCP, unix.TCP_KEEPCNT},
	}

	values := make([]int, len(options))
	for i, o := range options {
		value, err := unix.GetsockoptInt(fd, o.level, o.name)
		if err != nil { // not a TCP connection
			return func(int) {}
		}
		values[i] = value
	}

	return func(fd int) {
		for i, o := range options {
			tcpsocket.Warn("TCP keepalive", unix.SetsockoptInt(fd, o.level, o.name, values[i]))
		}
	}
}
