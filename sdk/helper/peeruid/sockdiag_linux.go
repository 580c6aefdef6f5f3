package peeruid

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// errDiagUnsupported indicates that the kernel does not support queries for individual sockets,
// as in some containers.
var errDiagUnsupported = errors.New("kernel did not respond to sock_diag request")

// queryOwner uses sock_diag(7) to look up the owner of the open socket with the given addresses.
func queryOwner(local, peer netip.AddrPort) (int, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, errDiagUnsupported
	}
	defer func() { _ = unix.Close(fd) }()

	timeout := unix.Timeval{Sec: 1} // the kernel replies immediately or not at all
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout); err != nil {
		return 0, errDiagUnsupported
	}

	uid, err := querySocket(fd, local, peer)
	if !errors.Is(err, syscall.ENOENT) {
		return uid, err
	}

	if !diagSupportsTCP.Load() { // probe with our own end, which is known to exist
		_, _ = querySocket(fd, peer, local)
	}

	if !diagSupportsTCP.Load() {
		return 0, errDiagUnsupported
	}
	return 0, errPeerNotLocal
}

// diagSupportsTCP is set once the kernel has returned a TCP socket. A kernel without TCP support
// in sock_diag reports every socket as not found.
var diagSupportsTCP atomic.Bool

// Layout of sock_diag messages. Integers are in native byte order, except for addresses
// and ports.
const (
	headerSize   = unix.SizeofNlMsghdr
	requestSize  = headerSize + 56 // struct inet_diag_req_v2
	responseSize = headerSize + 72 // struct inet_diag_msg
	established  = 1               // socket state
)

// querySocket returns the owner of a socket, or ENOENT if the socket does not exist.
func querySocket(fd int, local, peer netip.AddrPort) (int, error) {
	request := appendRequest(nil, local, peer)
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, errDiagUnsupported
	}

	var b [1024]byte
	n, _, err := unix.Recvfrom(fd, b[:], 0)
	if err != nil || n < headerSize+4 {
		return 0, errDiagUnsupported
	}

	native := binary.NativeEndian
	switch kind := native.Uint16(b[4:]); {
	case kind == unix.NLMSG_ERROR && -int32(native.Uint32(b[headerSize:])) == int32(syscall.ENOENT):
		return 0, syscall.ENOENT
	case kind != unix.SOCK_DIAG_BY_FAMILY || n < responseSize:
		return 0, errDiagUnsupported
	}

	diagSupportsTCP.Store(true)
	reply := b[headerSize:responseSize]

	state := reply[1]
	uid := native.Uint32(reply[64:])
	inode := native.Uint32(reply[68:])

	// If there is no such connection, the kernel may return a listening socket. A closed
	// socket has no inode.
	if state != established || inode == 0 {
		return 0, syscall.ENOENT
	}

	return int(uid), nil
}

// appendRequest appends a request for the socket with the given addresses.
func appendRequest(b []byte, local, peer netip.AddrPort) []byte {
	native := binary.NativeEndian
	b = native.AppendUint32(b, requestSize)
	b = native.AppendUint16(b, unix.SOCK_DIAG_BY_FAMILY)
	b = native.AppendUint16(b, unix.NLM_F_REQUEST)
	b = append(b, make([]byte, 8)...) // sequence number and sender's port ID

	family := byte(unix.AF_INET6)
	if local.Addr().Is4() {
		family = unix.AF_INET
	}

	b = append(b, family, unix.IPPROTO_TCP, 0, 0)
	b = native.AppendUint32(b, ^uint32(0)) // all states
	b = binary.BigEndian.AppendUint16(b, local.Port())
	b = binary.BigEndian.AppendUint16(b, peer.Port())

	for _, a := range []netip.Addr{local.Addr(), peer.Addr()} {
		padded := append(a.AsSlice(), make([]byte, 12)...) // IPv4 addresses take 16 bytes too
		b = append(b, padded[:16]...)
	}

	b = native.AppendUint32(b, 0)             // any network interface
	return native.AppendUint64(b, ^uint64(0)) // no cookie
}
