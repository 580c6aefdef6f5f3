package security

import (
	"errors"
	"io"
	"net"
	"testing"
)

// A scheduler that is killed during a handshake must not make its peers give up for good.
func TestServer_ExitedIsNotOtherUser(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(server.Close(), l.Close()); err != nil {
		t.Fatal(err)
	}
	if err := (Options{}).Access().CheckServer(client); !errors.Is(err, io.EOF) {
		t.Errorf("CheckServer = %v, want a lost connection", err)
	}
}
