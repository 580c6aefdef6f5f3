// Package socketbuffer sizes the kernel buffers of Unix sockets that carry data.
package socketbuffer

import (
	"net"
	"runtime"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

// size is well below the 4 MiB or more that macOS allows (kern.ipc.maxsockbuf). The kernel
// allocates only what is in use.
const size = 1 << 20

// Enlarge raises the buffer sizes of c if it is a Unix socket. On macOS they default to
// 8 KiB, so a sender would wait for the receiver after every 8 KiB. Linux's default is
// large enough. Call it at both ends, since the sender's size limits each direction.
func Enlarge(c net.Conn) {
	if socket, ok := c.(*net.UnixConn); ok && runtime.GOOS != "linux" {
		tcpsocket.Warn("SO_SNDBUF", socket.SetWriteBuffer(size))
		tcpsocket.Warn("SO_RCVBUF", socket.SetReadBuffer(size))
	}
}
