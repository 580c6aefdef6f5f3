package websocket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// scriptedConn is a connection from another host, which sends what a reader holds and ignores the responses.
type scriptedConn struct {
	net.Conn
	input *bytes.Reader
}

func (c scriptedConn) Read(p []byte) (int, error)     { return c.input.Read(p) }
func (scriptedConn) Write(p []byte) (int, error)      { return len(p), nil }
func (scriptedConn) Close() error                     { return nil }
func (scriptedConn) LocalAddr() net.Addr              { return forwarded{} }
func (scriptedConn) RemoteAddr() net.Addr             { return forwarded{} }
func (scriptedConn) SetDeadline(time.Time) error      { return nil }
func (scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (scriptedConn) SetWriteDeadline(time.Time) error { return nil }

func fromDask(input *bytes.Reader) *daskConn {
	return newDaskConn(newConn(scriptedConn{input: input}, nil, ws.StateServerSide))
}

// announce returns the header of a binary message. Its mask is zero, so the payload follows unchanged.
func announce(length int64) []byte {
	var b appender
	_ = ws.WriteHeader(&b, ws.Header{Fin: true, OpCode: ws.OpBinary, Length: length, Masked: true})
	return b
}

func frameCount(n int) []byte { return binary.LittleEndian.AppendUint64(announce(8), uint64(n)) }

func message(frames ...[]byte) []byte {
	b := frameCount(len(frames))
	for _, frame := range frames {
		b = append(b, announce(int64(len(frame)))...)
		b = append(b, frame...)
	}
	return b
}

var (
	emptyMap = []byte{0x80}
	greeting = message(emptyMap)
)

// largeMessage returns a message with n frames of 32 KiB.
func largeMessage(n int) []byte {
	return message(append([][]byte{emptyMap}, slices.Repeat([][]byte{make([]byte, 32<<10)}, n)...)...)
}

func TestDaskConn_LimitsUntilAuthenticated(t *testing.T) {
	access := security.Options{Token: strings.Repeat("t", 20)}.Access()

	for name, sent := range map[string][]byte{
		"greeting of many frames": largeMessage(100),
		"greeting of few frames":  largeMessage(10),
		"proof of many frames":    slices.Concat(greeting, largeMessage(100)),
		"proof of one frame":      slices.Concat(greeting, message(make([]byte, 1<<20))),
	} {
		input := bytes.NewReader(sent)
		_, err := wire.AcceptConn(t.Context(), fromDask(input), wire.Settings{Access: access})

		read := len(sent) - input.Len()
		if err == nil || !strings.Contains(err.Error(), "limit") || read > maxGreeting+2*readBuffer {
			t.Errorf("%s: read %d bytes: %v", name, read, err)
		}
	}
}

func TestDaskConn_LimitsAfterHandshake(t *testing.T) {
	input := bytes.NewReader(slices.Concat(greeting, largeMessage(20), largeMessage(100)))
	c, err := wire.AcceptConn(t.Context(), fromDask(input), wire.Settings{Limits: wire.Limits{MaxBytes: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); err != nil {
		t.Fatalf("a message within the limits: %v", err)
	}

	_, err = c.Recv()
	if _, ok := errors.AsType[*wire.LimitError](err); !ok || input.Len() < 2<<20 {
		t.Errorf("left %d bytes unread: %v", input.Len(), err)
	}
}

func TestDial_LimitsResponse(t *testing.T) {
	response := "HTTP/1.1 101 " + strings.Repeat("x", 2*maxResponse)
	c := expectHTTPResponse(scriptedConn{input: bytes.NewReader([]byte(response))})
	if n, err := io.Copy(io.Discard, c); err == nil || !strings.Contains(err.Error(), "limit of 1048576") {
		t.Errorf("read %d bytes: %v", n, err)
	}
}

func FuzzDaskConn(f *testing.F) {
	f.Add(message(emptyMap, nil, []byte("value")))
	f.Add(frameCount(maxFrames))
	f.Add(slices.Concat(frameCount(1), announce(maxMessage), []byte("x")))
	f.Add(slices.Concat(frameCount(1), []byte("\x02\x81\x00\x00\x00\x00x\x80\xff\x7f\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00")))

	f.Fuzz(func(t *testing.T, data []byte) {
		c := fromDask(bytes.NewReader(slices.Concat(greeting, data)))
		defer c.Close()

		testalloc.Check(t, len(data), func() { _, _ = io.Copy(io.Discard, c) })
	})
}
