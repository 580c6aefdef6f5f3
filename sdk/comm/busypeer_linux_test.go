package comm

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func userTimeout(t *testing.T, c net.Conn) (ms int) {
	t.Helper()
	err := rawConn(c).Control(func(fd uintptr) { ms, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) })
	if err != nil {
		t.Fatal(err)
	}
	return ms
}

func TestConn_WaitsForBusyReader(t *testing.T) {
	ln, err := TCP().Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	c, err := TCP().Dial(t.Context(), ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	peer, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()

	const timeout = int(DefaultTCPTimeout / time.Millisecond)
	if AwaitReader(c) != nil || userTimeout(t, c) != timeout {
		t.Error("it waits although there is nothing to read")
	}

	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	sent, err := c.Write(make([]byte, 64<<20)) // exceeds the buffers on both ends
	if err == nil {
		t.Fatalf("%d bytes fit into the buffers", sent)
	}

	var undo func()

	// Poll until the last bytes are acknowledged.
	for end := time.Now().Add(time.Minute); undo == nil && time.Now().Before(end); <-time.After(time.Millisecond) {
		undo = AwaitReader(tls.Client(c, &tls.Config{})) // must unwrap the TLS connection
	}
	if undo == nil || userTimeout(t, c) != 0 {
		t.Fatalf("the connection ends after %d ms", userTimeout(t, c))
	}
	if AwaitReader(c) != nil {
		t.Error("it is changed twice")
	}
	if _, err := io.CopyN(io.Discard, peer, int64(sent)); err != nil {
		t.Error(err)
	}

	undo()
	if got := userTimeout(t, c); got != timeout {
		t.Errorf("the timeout is %d ms afterwards, want %d", got, timeout)
	}
}
