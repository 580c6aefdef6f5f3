package websocket

import (
	"net"
	"testing"

	"github.com/gobwas/ws"
)

// whileWriting invokes a callback during each write.
type whileWriting struct {
	net.Conn
	call func()
}

func (w *whileWriting) Write(p []byte) (int, error) {
	w.call()
	return w.Conn.Write(p)
}

// The second Close closes the connection while the first is sending the close frame.
func TestClose_Twice(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	below := &whileWriting{Conn: nc}
	c := newConn(below, nil, ws.StateClientSide)

	below.call = func() { _ = c.Close() }
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
