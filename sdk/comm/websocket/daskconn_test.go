package websocket_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

	"github.com/gdask/gdask/sdk/comm/websocket"
)

// connectDask opens a WebSocket the way a Dask peer does, and returns it along with the
// connection accepted by the transport.
func connectDask(t *testing.T) (dask io.ReadWriteCloser, accepted net.Conn) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)

	ln, err := websocket.WS().Listen(ctx, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })

	dask, _, _, err = ws.Dial(ctx, "ws://"+ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	accepted, err = ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = accepted.Close(), dask.Close() })

	_ = accepted.SetDeadline(time.Now().Add(20 * time.Second))
	return dask, accepted
}

// daskMessage returns a message in Dask's TCP encoding, and its frames.
func daskMessage(sizes ...int) (tcp []byte, frames [][]byte) {
	head := binary.LittleEndian.AppendUint64(make([]byte, 8), uint64(len(sizes)))
	for i, n := range sizes {
		head = binary.LittleEndian.AppendUint64(head, uint64(n))
		frames = append(frames, bytes.Repeat([]byte{byte(i + 1)}, n))
	}
	binary.LittleEndian.PutUint64(head, uint64(len(head)-8))
	return append(head, bytes.Join(frames, nil)...), frames
}

func TestDaskConn_MessagePerFrame(t *testing.T) {
	dask, accepted := connectDask(t)
	tcp, frames := daskMessage(10, 0, 100_000, 3, 20_000, 0)
	for _, piece := range []int{len(tcp), 1, 7, 70_000} { // bytes per write
		go func() {
			for rest := tcp; len(rest) > 0; {
				n := min(piece, len(rest))
				if _, err := accepted.Write(rest[:n]); err != nil {
					t.Errorf("write in pieces of %d bytes: %v", piece, err)
					return
				}
				rest = rest[n:]
			}
		}()

		want := append([][]byte{binary.LittleEndian.AppendUint64(nil, uint64(len(frames)))}, frames...)
		for i := range want {
			if got, err := wsutil.ReadServerBinary(dask); err != nil || !bytes.Equal(got, want[i]) {
				t.Fatalf("pieces of %d bytes: message %d has %d bytes, %v; want %d", piece, i, len(got), err, len(want[i]))
			}
		}
	}
}

func TestDaskConn_ReadsAsByteStream(t *testing.T) {
	dask, accepted := connectDask(t)
	for _, sizes := range [][]int{{60}, {10, 0, 100_000, 3}} { // the first message must be small
		tcp, frames := daskMessage(sizes...)
		go func() {
			_ = wsutil.WriteClientBinary(dask, binary.LittleEndian.AppendUint64(nil, uint64(len(frames))))
			_ = wsutil.WriteClientMessage(dask, ws.OpPing, []byte("between"))
			for _, f := range frames {
				half := len(f) / 2 // proxies may fragment a message
				_ = ws.WriteFrame(dask, ws.MaskFrame(ws.NewFrame(ws.OpBinary, false, f[:half])))
				_ = ws.WriteFrame(dask, ws.MaskFrame(ws.NewFrame(ws.OpContinuation, true, f[half:])))
			}
		}()

		got := make([]byte, len(tcp))
		if _, err := io.ReadFull(accepted, got); err != nil || !bytes.Equal(got, tcp) {
			t.Fatalf("frames of %v bytes came as other bytes: %v", sizes, err)
		}

		if h, err := ws.ReadHeader(dask); err != nil || h.OpCode != ws.OpPong {
			t.Fatalf("answer to a ping: %v, %v", h, err)
		} else if _, err := io.CopyN(io.Discard, dask, h.Length); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDaskConn_RejectsOtherProtocols(t *testing.T) {
	for _, c := range []struct {
		messages [][]byte
		want     string
	}{
		{[][]byte{[]byte("hello")}, "does not speak Dask's protocol"},
		{[][]byte{make([]byte, 8)}, "frame count 0:"},
		{[][]byte{bytes.Repeat([]byte{255}, 8)}, "between 1 and 1048576"},
		{[][]byte{{1, 0, 0, 0, 0, 0, 0, 0}, make([]byte, 100_000)}, "the limit is 65536"}, // limit before authentication
	} {
		dask, accepted := connectDask(t)
		for _, m := range c.messages {
			if err := wsutil.WriteClientBinary(dask, m); err != nil {
				t.Fatal(err)
			}
		}

		for range 2 { // the error is sticky
			if n, err := accepted.Read(make([]byte, 100)); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%d bytes, %v; want an error with %q", n, err, c.want)
			}
		}
	}

	_, accepted := connectDask(t)
	if _, err := accepted.Write(make([]byte, 16)); err == nil {
		t.Error("a message without frames was sent")
	}
}
