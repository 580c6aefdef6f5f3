package comm

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

// AwaitReader keeps a TCP connection open while its peer is too busy to read. Otherwise
// the kernel would drop the connection after the transport's timeout, as if the peer's
// host were down. Calling undo restores the timeout. undo is nil if nothing was changed,
// because the peer has read everything, its host is not responding, or c is not a TCP
// connection.
func AwaitReader(c net.Conn) (undo func()) {
	raw := rawConn(c)
	if raw == nil {
		return nil
	}

	timeout := 0
	changed := false
	err := raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}

		// A live host acknowledges everything that fits in its window, so a busy peer leaves
		// data unsent but none unacknowledged.
		if info.Unacked > 0 || info.Notsent_bytes == 0 {
			return
		}

		timeout, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		if err != nil || timeout == 0 {
			return
		}

		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 0)
		tcpsocket.Warn("TCP timeout", err)
		changed = err == nil
	})
	if err != nil || !changed {
		return nil
	}

	return func() {
		_ = raw.Control(func(fd uintptr) {
			err := unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, timeout)
			tcpsocket.Warn("TCP timeout", err)
		})
	}
}

// rawConn returns the TCP socket underlying c, or nil if there is none.
func rawConn(c net.Conn) syscall.RawConn {
	socket := tcpsocket.Of(c)
	if socket == nil {
		return nil
	}

	raw, _ := socket.SyscallConn() // fails if the connection is closed
	return raw
}
