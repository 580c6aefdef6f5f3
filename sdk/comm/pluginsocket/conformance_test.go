package pluginsocket_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/conformance"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve serves protocol for the duration of the test and returns a transport that uses it.
func serve(t testing.TB, protocol comm.Protocol) (*pluginsocket.Transport, *pluginsocket.Server) {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "gs") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(dir, "s")
	s, err := pluginsocket.Serve(path, "mine", protocol, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
	})
	return pluginsocket.NewTransport("mine", func(ctx context.Context) (*net.UnixConn, error) { return pluginsocket.DialSocket(ctx, path) }), s
}

func TestConformance_HandedOver(t *testing.T) {
	conformance.Transport(t, func(t *testing.T) (comm.Transport, string) {
		transport, _ := serve(t, comm.TCP())
		return transport, "127.0.0.1:0"
	})
}

// wrapping is a TCP protocol that wraps its connections, so the plugin must relay them
// instead of passing the socket.
type wrapping struct {
	wrap func(c net.Conn) net.Conn
}

func (p wrapping) Listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := comm.TCP().Listen(ctx, address)
	return wrappingListener{ln, p.wrap}, err
}

func (p wrapping) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := comm.TCP().Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return p.wrap(c), nil
}

type wrappingListener struct {
	net.Listener
	wrap func(c net.Conn) net.Conn
}

func (l wrappingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(c), nil
}

func TestConformance_Relayed(t *testing.T) {
	for name, wrap := range map[string]func(c net.Conn) net.Conn{
		"half close": func(c net.Conn) net.Conn { return struct{ *net.TCPConn }{c.(*net.TCPConn)} },
		"whole":      func(c net.Conn) net.Conn { return struct{ net.Conn }{c} },
	} {
		t.Run(name, func(t *testing.T) {
			conformance.Transport(t, func(t *testing.T) (comm.Transport, string) {
				transport, _ := serve(t, wrapping{wrap})
				return transport, "127.0.0.1:0"
			})
		})
	}
}
