//go:build amd64 || arm64

package wire

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// connect returns both ends of a connection after the handshake.
func connect(t *testing.T, network, address string) (client, server *Conn) {
	t.Helper()

	l, err := new(net.ListenConfig).Listen(t.Context(), network, address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	accepted := make(chan *Conn, 1)
	go func() {
		defer close(accepted)

		nc, err := l.Accept()
		if err != nil {
			t.Error(err)
			return
		}

		c, err := AcceptConn(context.Background(), nc, Settings{})
		if err != nil {
			t.Error(err)
		}
		accepted <- c
	}()

	nc, err := new(net.Dialer).DialContext(t.Context(), network, l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if client, err = NewConn(t.Context(), nc, Settings{}); err != nil {
		t.Fatal(err)
	}

	server = <-accepted
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

// serialized returns a Dask-serialized value with the given frames after its header.
func serialized(frames ...[]byte) Opaque {
	header := append([]byte("\x81\xae"), "num-sub-frames"...)
	return Opaque{Raw: []byte(serializedFirst), Frames: append([][]byte{append(header, byte(len(frames)))}, frames...)}
}

func TestSharedFrames_MappedOnSameHost(t *testing.T) {
	large := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	shared, err := sharedmemory.Copy(large)
	if err != nil {
		t.Fatal(err)
	}

	for network, address := range map[string]string{"unix": filepath.Join(t.TempDir(), "s"), "tcp": "127.0.0.1:0"} {
		client, server := connect(t, network, address)
		for range 3 {
			sent := serialized(large, []byte("small"), shared[16:])
			written := make(chan error, 1)
			go func() { written <- client.SendValue(sent) }()

			in, err := server.Recv()
			if err != nil || <-written != nil {
				t.Fatal(network, err)
			}
			if len(in.Raw.Frames) != len(sent.Frames) {
				t.Fatalf("%s: %d frames came of %d", network, len(in.Raw.Frames), len(sent.Frames))
			}

			for i, f := range in.Raw.Frames {
				if !bytes.Equal(f, sent.Frames[i]) {
					t.Errorf("%s: frame %d has another content", network, i)
				}
				mapped := sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(f))))
				if want := len(f) >= minRecycled || (network == "unix" && len(f) >= MinShared); mapped != want {
					t.Errorf("%s: frame %d of %d bytes is mapped: %v", network, i, len(f), mapped)
				}
			}
		}
	}
}

func TestSharedFrames_RepeatedFrameCopiedOnce(t *testing.T) {
	client, _ := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
	w := &client.writer.shared
	defer w.reset()

	frame := make([]byte, MinShared)
	inodes := map[uint64]bool{}
	for i, f := range [][]byte{frame, bytes.Clone(frame), frame, frame} {
		if _, ok := w.shareFrame(f); !ok {
			t.Fatalf("frame %d was not shared", i)
		}

		var stat unix.Stat_t
		if err := unix.Fstat(w.files[i], &stat); err != nil {
			t.Fatal(err)
		}
		inodes[stat.Ino] = true
	}

	if len(inodes) != 2 {
		t.Errorf("got %d copies of two distinct frames", len(inodes))
	}
}

// sendAndCompare sends large frames from one end of a connection to the other.
func sendAndCompare(t *testing.T, from, to *Conn, frames ...[]byte) {
	t.Helper()

	written := make(chan error, 1)
	go func() { written <- from.SendValue(serialized(frames...)) }()

	in, err := to.Recv()
	if err = errors.Join(err, <-written); err != nil {
		t.Fatal(err)
	}

	for i, f := range frames {
		if !bytes.Equal(in.Raw.Frames[1+i], f) {
			t.Errorf("frame %d has another content", i)
		}
	}
}

// The kernel rejects descriptors if too many are in flight or one is invalid.
func TestSharedFrames_FallBackToCopy(t *testing.T) {
	client, server := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
	large := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	w := client.writer
	w.frames = append(w.frames, large, []byte("small"), large[:MinShared])

	response := &GetDataReply{Status: "OK", Data: DataMap{{StrKey("k"), BytesOpaque(large[:joinBytes])}}}
	b, err := w.appendData(w.begin(), response)
	if err != nil {
		t.Fatal(err)
	}

	w.end(b)
	if len(w.shared.files) != 2 {
		t.Fatalf("the message has %d files, want 2", len(w.shared.files))
	}

	if err := unix.Close(w.shared.files[1]); err != nil {
		t.Fatal(err)
	}

	w.shared.files[1] = -1
	written := make(chan error, 1)
	go func() { written <- w.flush(client.nc, time.Minute) }()

	first, err := server.next()
	if err != nil {
		t.Fatal(err)
	}
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if want, err := response.MarshalMsg(nil); err != nil || !bytes.Equal(first, want) {
		t.Errorf("frame 0 has %d bytes, want %d, %v", len(first), len(want), err)
	}

	for i, f := range w.frames {
		if !bytes.Equal(server.reader.frames[1+i], f) {
			t.Errorf("frame %d has another content", i)
		}
	}

	server.reader.release()
	w.reset()
	sendAndCompare(t, client, server, large) // the next message is shared again
}

// A peer that sends descriptors without messages is disconnected before it can exhaust
// this process's descriptors.
func TestSharedFrames_BoundUnclaimedFiles(t *testing.T) {
	client, server := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
	null, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(null)

	files := make([]int, maxFiles)
	for i := range files {
		files[i] = null
	}

	go func() {
		header := frameHeader(1 << 20) // followed by the frame
		for _, err := client.files.write(header, files); err == nil; {
			_, err = client.files.write([]byte("x"), files)
		}
	}()

	if _, err := server.Recv(); err == nil {
		t.Fatal("no error")
	}
	if n := len(server.files.received); n != 0 {
		t.Errorf("%d files are still open", n)
	}
	_ = server.Close()
}

// TestSharedFrames_NoFreeDescriptors runs in a subprocess that exhausts its file
// descriptor limit.
func TestSharedFrames_NoFreeDescriptors(t *testing.T) {
	if os.Getenv("WIRE_WITHOUT_FILES") == "" {
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		c.Env = append(os.Environ(), "WIRE_WITHOUT_FILES=1")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}

	large := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	socket := filepath.Join(t.TempDir(), "s")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	var mu sync.Mutex
	var held []int // all of the process's remaining descriptors
	go func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}

			c, err := AcceptConn(context.Background(), nc, Settings{})
			if err != nil {
				t.Error(err)
				return
			}
			if _, err := c.Recv(); err != nil {
				continue
			}
			c.writer.frames = append(c.writer.frames, large)

			b := append(c.writer.begin(), 0xc0)
			c.writer.end(b)

			if len(c.writer.shared.files) > 0 {
				mu.Lock()
				for {
					f, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
					if err != nil {
						break
					}
					held = append(held, f)
				}
				mu.Unlock()
			}

			if err := c.writer.flush(c.nc, time.Minute); err != nil {
				t.Error(err)
			}

			_, _ = c.Recv() // wait for the client to disconnect before closing any descriptor
			c.writer.reset()
			_ = c.Close()
		}
	}()

	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		mu.Lock()
		closeFiles(held)
		held = nil
		mu.Unlock()
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}

	p := NewPool(dial, Settings{}, 0)
	defer p.Close()

	calls := 0
	err = p.withConn(t.Context(), "unix://", "test", func(c *Conn) error {
		calls++
		if err := c.SendValue("OK"); err != nil {
			return err
		}

		_, err := c.next()
		if err == nil && !bytes.Equal(c.reader.frames[1], large) {
			t.Error("the value has another content")
		}
		return err
	})
	if err != nil || calls != 2 {
		t.Errorf("after %d calls: %v", calls, err)
	}
}

// Callers must be able to distinguish a write error from an encoding error, which leaves
// the connection usable.
func TestSharedFrames_ClosedPeer(t *testing.T) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		client, server := connect(t, network, address)
		if err := client.SendValue(func() {}); err == nil || isWriteError(err) {
			t.Errorf("%s: a function was sent: %v", network, err)
		}

		_ = server.Close()
		_, _ = client.Recv() // wait for EOF

		err := client.SendValue("hello")
		for err == nil { // TCP accepts the first write
			err = client.SendValue("hello")
		}
		if !isWriteError(err) {
			t.Errorf("%s: the peer is gone: %v", network, err)
		}
	}
}

func isWriteError(err error) bool {
	_, ok := errors.AsType[*WriteError](err)
	return ok
}
