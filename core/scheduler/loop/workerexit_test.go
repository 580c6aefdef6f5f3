package loop

import (
	"cmp"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/testing/memorynet"
	"github.com/gdask/gdask/sdk/wire"
)

// remoteConn appears to come from another host, and ends with the given error.
type remoteConn struct {
	net.Conn
	end error
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func (c remoteConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		err = c.end
	}
	return n, err
}

type pluginTransport struct{ comm.Transport }

func (pluginTransport) Scheme() string { return "plugin" }

func TestWorkerExit_NeedsMoreThanRefusal(t *testing.T) {
	for name, tt := range map[string]struct {
		stream, heartbeats error
		scheme             string
		tunnel, removed    bool
	}{
		"exit":                  {stream: io.EOF, removed: true},
		"exit with unread data": {stream: syscall.ECONNRESET, heartbeats: io.EOF, removed: true},
		"firewall resets":       {stream: syscall.ECONNRESET, heartbeats: syscall.ECONNRESET},
		"firewall sends ICMP":   {stream: syscall.ECONNREFUSED},
		"tunnel closes":         {stream: io.EOF, tunnel: true},
		"comm plugin restarts":  {stream: io.EOF, scheme: "plugin"},
		"invalid message":       {stream: errors.New("invalid"), tunnel: true, removed: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			transports, _ := comm.NewSet(memorynet.Transport(), pluginTransport{memorynet.Transport()})
			l, _ := runLoop(t, options.Options{Transports: transports})
			a, b := net.Pipe()
			near, far := handshake(t, a, remoteConn{Conn: b, end: tt.stream})

			address := comm.Join(cmp.Or(tt.scheme, "tcp"), "127.0.0.1:1")
			go l.ServeWorker(far, &wire.RegisterWorker{Address: address, NThreads: 1, ServerID: "1", Stream: "s"})
			if _, err := near.Recv(); err != nil {
				t.Fatal(err)
			}

			var w *session.Worker
			onLoop(t, l, func() { w = l.session.Worker(address) })
			if tt.tunnel {
				workerConnOf(w).checkDialable(t.Context())
			}

			_ = near.Close()
			synctest.Wait()
			l.HeartbeatsClosed(address, tt.heartbeats)

			<-time.After(time.Second)
			onLoop(t, l, func() {
				if w.Removed() != tt.removed {
					t.Errorf("%s: removed = %v, want %v", name, w.Removed(), tt.removed)
				}
			})
		})
	}
}

func TestWorkerExit_PluginTimeoutIsNoSignOfLife(t *testing.T) {
	if isSignOfLife(&net.UDPAddr{}, io.EOF) || !isSignOfLife(&net.TCPAddr{}, io.EOF) {
		t.Error("only the end of a TCP connection should start a new grace period")
	}
}
