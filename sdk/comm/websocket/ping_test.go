package websocket

import (
	"net"
	"testing"

	"github.com/gobwas/ws"
)

// If pings arrive while a pong is being sent, the latest one must still get a pong.
func TestPing_RepliesToLatest(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()

	c := newConn(near, nil, ws.StateServerSide)
	c.handleControl(ws.OpPing, []byte("1"))
	if _, err := far.Read(make([]byte, 1)); err != nil { // the first pong is now in progress
		t.Fatal(err)
	}

	c.handleControl(ws.OpPing, []byte("2"))
	c.handleControl(ws.OpPing, []byte("3"))
	c.sendControl(ws.OpPing, nil)

	rest := make([]byte, 5) // each pong is three bytes, including its header
	for n := 0; n < len(rest); {
		m, err := far.Read(rest[n:])
		if err != nil {
			t.Fatal(err)
		}
		n += m
	}

	if rest[1] != '1' || ws.OpCode(rest[2]&0xf) != ws.OpPong || rest[4] != '3' {
		t.Errorf("got %q after the first byte", rest)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
