package wire

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
)

type failingConn struct {
	*memConn
	err    error
	closed atomic.Bool
}

func (c *failingConn) Write([]byte) (int, error) { return 0, c.err }

func (c *failingConn) Read(p []byte) (int, error) {
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	return c.memConn.Read(p)
}

func (c *failingConn) Close() error {
	c.closed.Store(true)
	return nil
}

// A peer may close its connection after sending a final message. That message must still
// be readable even if a write to the peer fails first. Any other write error closes the
// connection, which also stops the reader.
func TestStream_DrainsAfterFailedWrite(t *testing.T) {
	said, m := newMemoryConn(nil)
	if err := said.SendBatch([]Msg{&CloseClient{}}); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		err  error
		read bool
	}{
		{syscall.EPIPE, true}, {fmt.Errorf("write: %w", syscall.ECONNRESET), true}, {net.ErrClosed, true},
		{syscall.ETIMEDOUT, false}, {errors.New("odd"), false},
	} {
		near, _ := newMemoryConn(m.out.Bytes())
		c := NewPlainConn(&failingConn{memConn: near.NetConn().(*memConn), err: tt.err}, Settings{})
		s := NewStream(c)
		s.Send(&KeepAlive{})
		<-s.Done()

		in, err := c.Recv()
		if heard := err == nil && len(in.Msgs) == 1 &&
			in.Msgs[0].Op() == "close-client"; heard != tt.read || !errors.Is(s.Err(), tt.err) {
			t.Errorf("%v: read %+v, %v; the stream says %v", tt.err, in, err, s.Err())
		}
		if _, err := c.Recv(); tt.read && !errors.Is(err, io.EOF) {
			t.Errorf("%v: after the good-bye: %v", tt.err, err)
		}
	}
}
