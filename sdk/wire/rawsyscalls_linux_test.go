//go:build amd64 || arm64

package wire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/rawcalls"
)

func useRawCalls(t *testing.T) {
	t.Helper()
	rawcalls.Set(true)
	t.Cleanup(func() { rawcalls.Set(false) })
}

// Raw calls would leave the runtime's monitor asleep, and with it the preemption of a user's goroutines.
func TestRawSyscalls_OffInUserPrograms(t *testing.T) {
	client, server := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
	for _, c := range []*Conn{client, server} {
		c.files.reading.try = nil
		c.files.writing.try = nil
	}
	if _, err := client.files.Write([]byte{0}); err != nil {
		t.Error(err)
	}
	if _, err := server.files.Read([]byte{0}); err != nil {
		t.Error(err)
	}

	client, _ = connect(t, "tcp", "127.0.0.1:0")
	if _, isRaw := client.reader.src.(*rawTCP); isRaw {
		t.Error("a TCP connection uses raw calls")
	}
}

// socketPair returns two connected sockets with small buffers.
func socketPair(t *testing.T) (a, b *fileSocket) {
	t.Helper()
	useRawCalls(t)

	client, server := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
	for _, c := range []*Conn{client, server} {
		if err := errors.Join(c.files.socket.SetWriteBuffer(4<<10), c.files.socket.SetDeadline(time.Time{})); err != nil {
			t.Fatal(err)
		}
	}
	return client.files, server.files
}

func TestRawSyscalls_WriteBlocksWhenFull(t *testing.T) {
	a, b := socketPair(t)
	sent := bytes.Repeat([]byte("0123456789abcdef"), maxRawCall/16)
	written := make(chan error, 1)
	go func() {
		_, err := a.Write(sent)
		written <- errors.Join(err, a.socket.Close())
	}()

	got, err := io.ReadAll(b)
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes, %v; want the %d that were written", len(got), err, len(sent))
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
	if _, err := b.Write(sent); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("a write to a closed peer: %v", err)
	}
}

func TestRawSyscalls_DeadlinesAndClose(t *testing.T) {
	a, b := socketPair(t)
	done := make(chan error, 1)
	go func() {
		_, err := b.Read(make([]byte, 1)) // wait for the write to start
		done <- errors.Join(err, a.socket.SetDeadline(time.Now()))
	}()
	if n, err := a.Write(make([]byte, maxRawCall)); !errors.Is(err, os.ErrDeadlineExceeded) || n == 0 || n == maxRawCall {
		t.Errorf("a write to a peer that does not read: %d bytes, %v", n, err)
	}

	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if _, err := a.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read from a peer that does not write: %v", err)
	}

	read := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, b)
		read <- err
	}()

	_ = b.socket.Close()
	if err := <-read; !errors.Is(err, net.ErrClosed) {
		t.Errorf("a read while the socket is closed: %v", err)
	}
}

// Callers retry a request only if they recognize its error as one of the network.
func TestRawTCP_ErrorsMatchPackageNet(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()

	near, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	far, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}

	useRawCalls(t)
	raw := withRawCalls(near).(*rawTCP)
	expect := func(op string, call func([]byte) (int, error), want error) {
		t.Helper()
		_, err := call([]byte{0})
		if e, ok := errors.AsType[*net.OpError](err); !ok || e.Op != op || !errors.Is(err, want) {
			t.Errorf("got %v, want a failed %s with %v", err, op, want)
		}
	}

	_ = near.SetDeadline(time.Now())
	expect("read", raw.Read, os.ErrDeadlineExceeded)
	_ = near.SetDeadline(time.Time{})

	_ = far.SetLinger(0)
	_ = far.Close()
	expect("read", raw.Read, syscall.ECONNRESET)
	expect("write", raw.Write, syscall.EPIPE)

	_ = near.Close()
	expect("read", raw.Read, net.ErrClosed)
}
