package peeruid

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
)

// connect listens on address, dials it, and returns both ends of the connection.
func connect(tb testing.TB, address string) (client, server net.Conn) {
	tb.Helper()

	ln, err := net.Listen("tcp", address)
	if err != nil {
		tb.Fatal(err)
	}
	defer ln.Close()

	if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = client.Close() })

	if server, err = ln.Accept(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = server.Close() })
	return client, server
}

func TestTCP_PeerUser(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		ln, err := net.Listen("tcp", address)
		if err != nil {
			if strings.HasPrefix(address, "[") { // IPv6 is unavailable
				continue
			}
			t.Fatal(err)
		}
		_ = ln.Close()

		client, server := connect(t, address)
		if uid, err := OfTCP(server); err != nil || uid != os.Getuid() {
			t.Errorf("%s: user %d, %v", address, uid, err)
		}

		_ = client.Close() // the kernel no longer knows the owner
		if uid, err := OfTCP(server); err == nil {
			t.Errorf("%s: user %d of a closed connection", address, uid)
		}
	}
}

func TestTCP_SocketTableOwners(t *testing.T) {
	if parseAddress("0100007F:0001").Addr() != netip.AddrFrom4([4]byte{127, 0, 0, 1}) {
		return // the table below assumes a little-endian CPU
	}

	const table = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:2252 00000000:0000 0A 00000000:00000000 00:00000000 00000000     7        0 11 1 0 100 0 0 10 0
   1: 0100007F:2252 0100007F:0001 01 00000000:00000000 00:00000000 00000000     7        0 12 1 0 20 4 30 10 -1
   2: 0100007F:0001 0100007F:2252 01 00000000:00000000 00:00000000 00000000  1001        0 13 1 0 20 4 30 10 -1
   3: 0100007F:0002 0100007F:2252 05 00000000:00000000 00:00000000 00000000     0        0 0 1 0 20 4 30 10 -1
   4: 0100007F:0003 0100007F:2252 01 00000000:00000000 00:00000000 00000000     0        0 0 1 0 20 4 30 10 -1
   5: 0000000000000000FFFF00000100007F:0004 0000000000000000FFFF00000100007F:2252 01 00000000:00000000 00:00000000 00000000  1002        0 14 1 0 20 4 30 10 -1
`

	scheduler := netip.MustParseAddrPort("127.0.0.1:8786")
	for port, want := range map[uint16]int{1: 1001, 4: 1002, 2: -1, 3: -1, 5: -1} { // -1 means closed or remote
		uid, err := readOwner(strings.NewReader(table), netip.AddrPortFrom(scheduler.Addr(), port), scheduler)
		if errors.Is(err, errPeerNotLocal) {
			uid = -1
		}
		if uid != want {
			t.Errorf("port %d: user %d, %v; want %d", port, uid, err, want)
		}
	}
}

// The /proc lookup is the fallback for sock_diag, so the two must agree.
func TestTCP_LookupMethodsAgree(t *testing.T) {
	client, _ := connect(t, "127.0.0.1:0")
	own := client.LocalAddr().(*net.TCPAddr).AddrPort()
	server := client.RemoteAddr().(*net.TCPAddr).AddrPort()
	other := netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), server.Port()) // same port as the listener
	for name, ask := range map[string]func(own, peer netip.AddrPort) (int, error){"sock_diag": queryOwner, "/proc": ownerInTable} {
		uid, err := ask(own, server)
		if errors.Is(err, errDiagUnsupported) {
			t.Logf("this kernel does not answer by %s", name)
			continue
		}
		if err != nil || uid != os.Getuid() {
			t.Errorf("%s: user %d, %v", name, uid, err)
		}
		if uid, err := ask(other, server); err == nil {
			t.Errorf("%s: user %d of an address elsewhere", name, uid)
		}
	}
}

func BenchmarkOfTCP(b *testing.B) {
	_, server := connect(b, "127.0.0.1:0")
	for b.Loop() {
		if _, err := OfTCP(server); err != nil {
			b.Fatal(err)
		}
	}
}

// dialAgainFromTheSamePort connects, sends data, resets the connection, and reconnects
// from the same port.
func dialAgainFromTheSamePort(t *testing.T, ln net.Listener) net.Conn {
	t.Helper()

	for {
		first, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}

		_, writeErr := first.Write([]byte("request"))
		port := first.LocalAddr()
		if err := errors.Join(writeErr, first.(*net.TCPConn).SetLinger(0), first.Close()); err != nil {
			t.Fatal(err)
		}

		next, err := (&net.Dialer{LocalAddr: port}).DialContext(t.Context(), "tcp", ln.Addr().String())
		if errors.Is(err, syscall.EADDRINUSE) { // another process took the port
			reset, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			_ = reset.Close()
			continue
		}

		if err != nil {
			t.Fatal(err)
		}
		return next
	}
}

// An attacker can connect, send a request and reset the connection, after which the
// current user's next connection may reuse the port.
func TestTCP_PortReuse(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	next := dialAgainFromTheSamePort(t, ln)
	defer next.Close()

	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	if uid, err := OfTCP(server); err == nil {
		t.Errorf("the connection that was reset counts as that of user %d", uid)
	}
	if n, err := server.Read(make([]byte, 10)); n == 0 { // data sent before the reset is normally still readable
		t.Logf("this system drops what was sent before: %v", err)
	}
}
