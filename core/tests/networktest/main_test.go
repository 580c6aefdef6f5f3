//go:build network && linux

package networktest

import (
	"context"
	"net"
	"os"
	"os/signal"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// TestMain lets the test binary also act as a program host, and as the comm plugin "relayed".
func TestMain(m *testing.M) {
	if kind, _ := pluginhandshake.Requested(); kind == comm.Kind {
		sdk.Serve(comm.New("relayed", func(p *relayed) (comm.Protocol, error) { return p, nil }))
		return
	}

	cluster.Main(func(context.Context) error {
		signal.Reset() // Ctrl-C must stop the tests
		os.Exit(m.Run())
		return nil
	})
}

// relayed is TCP with hidden sockets, so gdask can neither take them over nor set their options.
type relayed struct{}

func (relayed) Listen(ctx context.Context, address string) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	return relayedListener{l}, err
}

func (relayed) Dial(ctx context.Context, address string) (net.Conn, error) {
	return hideSocket(new(net.Dialer).DialContext(ctx, "tcp", address))
}

type relayedListener struct{ net.Listener }

func (l relayedListener) Accept() (net.Conn, error) { return hideSocket(l.Listener.Accept()) }

func hideSocket(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{c}, nil
}
