package pluginsocket_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// greeted is a connection whose handshake waits for the peer to send first.
type greeted struct{ net.Conn }

func (c greeted) HandshakeContext(context.Context) error {
	_, err := io.ReadFull(c.Conn, make([]byte, 1))
	return err
}

func TestHandshake_EvictsUnfinished(t *testing.T) {
	transport, _ := serve(t, wrapping{func(c net.Conn) net.Conn { return greeted{c} }})
	ln, err := transport.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	var silent []net.Conn
	for range 501 {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		silent = append(silent, c)
	}

	_ = silent[0].SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := silent[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the first of many silent connections: %v, want io.EOF", err)
	}
}
