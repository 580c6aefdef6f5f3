//go:build amd64 || arm64

package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// startAgain reruns the test in a subprocess with the given environment variable set.
func startAgain(t *testing.T, variable, value string) *exec.Cmd {
	t.Helper()

	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	c.Env = append(os.Environ(), variable+"="+value)
	c.Stdout = os.Stdout
	c.Stderr = os.Stderr

	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
	return c
}

// The owner of a value is killed while another process is reading it. The reader keeps
// the value, and the memory is freed once the reader drops it.
func TestSharedFrames_OutliveOwner(t *testing.T) {
	value := bytes.Repeat([]byte("0123456789abcdef"), 1<<19)
	if socket := os.Getenv("WIRE_OWNER"); socket != "" {
		nc, err := new(net.Dialer).DialContext(t.Context(), "unix", socket)
		if err != nil {
			t.Fatal(err)
		}

		c, err := NewConn(t.Context(), nc, Settings{})
		if err != nil {
			t.Fatal(err)
		}

		for err == nil {
			err = c.SendValue(serialized(value))
		}
		return
	}

	socket := filepath.Join(t.TempDir(), "s")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	owner := startAgain(t, "WIRE_OWNER", socket)
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}

	c, err := AcceptConn(context.Background(), nc, Settings{})
	if err != nil {
		t.Fatal(err)
	}

	in, err := c.Recv()
	if err != nil {
		t.Fatal(err)
	}

	// Killed while sending further values.
	_ = owner.Process.Kill()
	_ = owner.Wait()
	if got := in.Raw.Frames[1]; !isMapped(got) || !bytes.Equal(got, value) {
		t.Errorf("mapped: %v; the value has changed: %v", isMapped(got), !bytes.Equal(got, value))
	}

	for err == nil {
		_, err = c.Recv()
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}

	for deadline := time.Now().Add(time.Minute); hasSegments(t, os.Getpid()); sharedmemory.FreeOSMemory() {
		if time.Now().After(deadline) {
			t.Fatal("the memory is still there after a minute")
		}
	}
}

func isMapped(b []byte) bool {
	return sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(b))))
}

// countFiles returns the number of descriptors that this process has for each shared memory file, by inode.
// Their total can fall at any time, when the values of earlier tests are collected.
func countFiles(t *testing.T) map[uint64]int {
	t.Helper()

	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}

	counts := map[uint64]int{}
	for _, f := range files {
		path := "/proc/self/fd/" + f.Name()
		target, _ := os.Readlink(path) // it may have been closed meanwhile

		var stat unix.Stat_t
		if err := unix.Stat(path, &stat); err == nil && strings.HasPrefix(target, "/memfd:gdask") {
			counts[stat.Ino]++
		}
	}
	return counts
}

// The sender is killed after the descriptors and part of a message have arrived.
func TestSharedFrames_PartialMessageClosesFiles(t *testing.T) {
	value, err := sharedmemory.Copy(bytes.Repeat([]byte("0123456789abcdef"), 1<<16))
	if err != nil {
		t.Fatal(err)
	}

	for _, reads := range []bool{true, false} {
		client, server := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
		before := countFiles(t)
		w := client.writer
		w.frames = append(w.frames, value, value)
		w.end(append(w.begin(), 0xc0))

		if _, err := client.files.write(w.out[:len(w.out)-1], w.shared.files); err != nil {
			t.Fatal(err)
		}

		w.reset()
		if err := client.Close(); err != nil {
			t.Fatal(err)
		}

		if reads {
			if _, err := server.Recv(); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("the receiver gets %v", err)
			}
		}
		if err := server.Close(); err != nil {
			t.Error(err)
		}

		for inode, after := range countFiles(t) {
			if after > before[inode] {
				t.Errorf("read: %v; a file is open %d times, and %d times before", reads, after, before[inode])
			}
		}
	}

	runtime.KeepAlive(value)
}

// TestSharedFrames_BeyondFileLimit runs in a subprocess that is limited to a few
// descriptors and 16 segments.
func TestSharedFrames_BeyondFileLimit(t *testing.T) {
	if os.Getenv("WIRE_FEW_FILES") == "" {
		if err := startAgain(t, "WIRE_FEW_FILES", "1").Wait(); err != nil {
			t.Fatal(err)
		}
		return
	}

	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 64, Max: 64}); err != nil {
		t.Fatal(err)
	}

	client, server := connect(t, "unix", filepath.Join(t.TempDir(), "s"))
	var received [][]byte
	send := func() (mapped bool) {
		value := bytes.Repeat([]byte{byte(len(received))}, 1<<19)
		written := make(chan error, 1)
		go func() { written <- client.SendValue(serialized(value)) }()

		in, err := server.Recv()
		if err = errors.Join(err, <-written); err != nil {
			t.Fatalf("value %d: %v", len(received), err)
		}

		received = append(received, in.Raw.Frames[1])
		return isMapped(in.Raw.Frames[1])
	}
	if !send() {
		t.Error("the first value was sent as bytes")
	}

	for range 30 {
		send()
	}
	if send() {
		t.Error("the limit was not reached")
	}

	for { // simulate user code that exhausts the descriptors
		if _, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
			break
		}
	}

	send()
	for i, b := range received {
		if !bytes.Equal(b, bytes.Repeat([]byte{byte(i)}, 1<<19)) {
			t.Errorf("value %d has another content", i)
		}
	}
}
