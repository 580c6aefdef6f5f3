package comm

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// pipe is an in-memory connection with a CloseWrite method, like TCP.
type pipe struct{ net.Conn }

func (pipe) CloseWrite() error { return nil }

// A server with too many connections needs their file descriptors back immediately.
func TestTLS_InterruptedHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()

		c := newTLSConn(pipe{near}, new(tls.Config), tls.Server)
		go c.acceptHandshake()
		synctest.Wait()
		start := time.Now()

		if err := c.SetReadDeadline(time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
		if err := c.HandshakeContext(t.Context()); !isTimeout(err) || time.Since(start) > 0 {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		_ = c.Close()
	})
}

// A peer that is not reading can keep sending requests that need replies.
func TestTLS_BoundedWriteBuffer(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	defer near.Close()

	if err := near.SetWriteDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}

	c := &recordConn{Conn: near}
	const most, record = 1 << 20, 100
	for kept := 0; kept <= most; kept += record {
		if _, err := c.Write(make([]byte, record)); err != nil {
			if isTimeout(err) {
				t.Errorf("%v, after which package tls would go on", err)
			}
			return
		}
	}

	t.Errorf("more than %d bytes are kept", most)
}
