//go:build amd64 || arm64

package wire

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"
)

// hasSegments reports whether a process has gdask shared memory mapped.
func hasSegments(t *testing.T, pid int) bool {
	t.Helper()
	maps, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/maps")
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(maps, []byte("/memfd:gdask"))
}

// readValues runs in the subprocesses of the next test. It reads values, holding each
// until the next arrives.
func readValues(t *testing.T, socket string) {
	nc, err := new(net.Dialer).DialContext(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}

	c, err := NewConn(t.Context(), nc, Settings{})
	if err != nil {
		t.Fatal(err)
	}

	var last Incoming
	for {
		in, err := c.Recv()
		runtime.KeepAlive(last)
		last = in
		if err != nil || c.SendValue("OK") != nil {
			return
		}
	}
}

// After a burst of large values, every process releases the memory without an explicit
// garbage collection. One reader is killed partway through.
func TestBorrowedMemory_Returned(t *testing.T) {
	if socket := os.Getenv("WIRE_READ_VALUES"); socket != "" {
		readValues(t, socket)
		return
	}

	socket := filepath.Join(t.TempDir(), "s")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	const readers = 3
	var processes []*exec.Cmd
	var conns []*Conn
	for range readers {
		c := startAgain(t, "WIRE_READ_VALUES", socket)
		nc, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}

		conn, err := AcceptConn(context.Background(), nc, Settings{})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		processes, conns = append(processes, c), append(conns, conn)
	}

	value := bytes.Repeat([]byte("0123456789abcdef"), 1<<19)
	for i := range 10 {
		for _, c := range conns {
			if err := c.SendValue(serialized(value)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Recv(); err != nil {
				t.Fatal(err)
			}
		}

		if i == 5 {
			if !hasSegments(t, processes[0].Process.Pid) {
				t.Fatal("a reader has no shared memory")
			}
			_ = processes[0].Process.Kill()
			_ = processes[0].Wait()
			processes = processes[1:]
			conns = conns[1:]
		}
	}

	for _, c := range conns {
		if err := c.SendValue("end"); err != nil {
			t.Fatal(err)
		}
	}

	left := []int{os.Getpid()}
	for _, p := range processes {
		left = append(left, p.Process.Pid)
	}

	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()

	for deadline := time.Now().Add(time.Minute); len(left) > 0; <-tick.C {
		if !hasSegments(t, left[0]) {
			left = left[1:]
		} else if time.Now().After(deadline) {
			t.Fatalf("processes %v still have shared memory after a minute", left)
		}
	}
}
