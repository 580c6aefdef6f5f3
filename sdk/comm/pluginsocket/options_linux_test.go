package pluginsocket_test

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/security"
)

// bare is a protocol that sets no socket options.
type bare struct{}

func (bare) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

func (bare) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func checkTimeout(t *testing.T, c net.Conn, want time.Duration) {
	t.Helper()

	if _, known := tcpsocket.Inspect(c); !known {
		t.Fatalf("the state of %T is unknown", c)
	}

	raw, _ := tcpsocket.Of(c).SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		if got := time.Duration(ms) * time.Millisecond; got != want {
			t.Errorf("timeout = %v, %v; want %v", got, err, want)
		}
	})
}

func TestTimeout_IsSetOnEveryTransport(t *testing.T) {
	options, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}
	certificates, err := options.TLS(security.Worker)
	if err != nil {
		t.Fatal(err)
	}

	plugin, _ := serve(t, bare{})
	for _, transport := range []comm.Transport{
		plugin, comm.TCP(), websocket.WS(), comm.TLS().WithTLS(certificates), websocket.WSS().WithTLS(certificates),
	} {
		t.Run(transport.Scheme(), func(t *testing.T) {
			ln, err := transport.Listen(t.Context(), "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()

			accepted := make(chan net.Conn, 1)
			go func() {
				c, _ := ln.Accept()
				accepted <- c
			}()
			dialed, err := transport.Dial(t.Context(), ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}

			for _, c := range []net.Conn{dialed, <-accepted} {
				t.Cleanup(func() { tcpsocket.Abort(c) })
				checkTimeout(t, c, comm.DefaultTCPTimeout)
				tcpsocket.Monitor(c, time.Hour)
				checkTimeout(t, c, time.Hour)
			}
		})
	}
}
