package peeruid

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// ownerInTable looks up a socket's owner in the /proc tables. It is slow when there are
// many sockets.
func ownerInTable(local, peer netip.AddrPort) (int, error) {
	for _, name := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		f, err := os.Open(name)
		if errors.Is(err, os.ErrNotExist) { // IPv6 may be disabled
			continue
		}
		if err != nil {
			return 0, err
		}

		uid, err := readOwner(f, local, peer)
		_ = f.Close()
		if !errors.Is(err, errPeerNotLocal) {
			return uid, err
		}
	}

	return 0, errPeerNotLocal
}

// readOwner returns the owner of a socket listed in a /proc/net table.
func readOwner(table io.Reader, local, peer netip.AddrPort) (int, error) {
	const address, peerAddress, state, user, inode = 1, 2, 3, 7, 9 // columns
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		f := strings.Fields(lines.Text())

		// State 01 is ESTABLISHED. The inode is 0 if no process has the socket open.
		isOpen := len(f) > inode && f[state] == "01" && f[inode] != "0"
		if isOpen && parseAddress(f[address]) == local && parseAddress(f[peerAddress]) == peer {
			return strconv.Atoi(f[user])
		}
	}

	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, errPeerNotLocal
}

// parseAddress parses an address such as 0100007F:2252, where the IP consists of 32-bit
// words in native byte order. It returns an invalid address for malformed input.
func parseAddress(text string) netip.AddrPort {
	ip, port, _ := strings.Cut(text, ":")
	b, ipErr := hex.DecodeString(ip)
	n, portErr := strconv.ParseUint(port, 16, 16)
	if ipErr != nil || portErr != nil || len(b)%4 != 0 {
		return netip.AddrPort{}
	}

	for i := 0; i < len(b); i += 4 {
		binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
	}

	addr, _ := netip.AddrFromSlice(b)
	return plain(netip.AddrPortFrom(addr, uint16(n)))
}

// plain returns the canonical form of an address.
func plain(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}
