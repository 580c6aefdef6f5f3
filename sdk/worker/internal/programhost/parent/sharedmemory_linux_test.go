//go:build amd64 || arm64

package parent

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// isMapped reports whether b is read-only shared memory.
func isMapped(b []byte) (mapped bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { mapped = recover() != nil }()
	b[0]++
	return false
}

// Data in shared memory is not copied when sent to a peer or another program host.
func TestSharedMemory_FetchedValues(t *testing.T) {
	const size = 1 << 20
	encoded, err := task.EncodeValue(make([]byte, size))
	if err != nil {
		t.Fatal(err)
	}

	for _, noSharing := range []string{"", "1"} {
		t.Setenv(noSharingEnv, noSharing)
		p := newPrograms(t, Settings{})
		v := call(t, p, "a", fmt.Sprint("keep ", size))[0].(*Value)
		o, err := v.Encode()
		if err != nil || len(o.Frames) != 2 || len(o.Frames[1]) != size {
			t.Fatalf("got %d frames, %v", len(o.Frames), err)
		}
		if got := isMapped(o.Frames[1]); got != (noSharing == "") {
			t.Errorf("with %s=%q the value is in shared memory: %v", noSharingEnv, noSharing, got)
		}

		c := borrow(t, p, "b")
		if got := do(t, c, prepare(t, c, "lengths", v)); got[0] != size {
			t.Errorf("another program gets %v bytes, want %d", got[0], size)
		}

		input := values.NewEncoded(encoded)
		if got := do(t, c, prepare(t, c, "lengths", input)); got[0] != size {
			t.Errorf("another program gets %v bytes, want %d", got[0], size)
		}
		if again, err := input.Encode(); err != nil || isMapped(again.Frames[1]) != (noSharing == "") {
			t.Errorf("with %s=%q the next process needs another copy: %v", noSharingEnv, noSharing, err)
		}

		c.Return()
		v.Release()
	}
}

// The process that allocated the memory cannot reuse it until the program host releases it.
func TestSharedMemory_InputsExpire(t *testing.T) {
	p := newPrograms(t, Settings{})
	c := borrow(t, p, "a")
	defer c.Return()

	for _, size := range []int{100_000, 1 << 20} {
		o, err := task.EncodeValue(make([]byte, size))
		if err != nil {
			t.Fatal(err)
		}
		do(t, c, prepare(t, c, "lengths", values.NewEncoded(o)))
	}

	c.programHost.handles.expireInputs(time.Now().Add(sharedInputTTL))
	if got := do(t, c, prepare(t, c, "handles")); got[0] != 1 {
		t.Errorf("the program host has %v inputs, want the one that was sent", got)
	}
}

// Fetched values remain intact after the program host is killed, and each eventually
// releases its file descriptor.
func TestSharedMemory_OutlivesHost(t *testing.T) {
	const size, transfers = 1 << 20, 50
	p := newPrograms(t, Settings{})
	call(t, p, "a", "return 1")
	before := openFiles(t)

	fetched := make([][]byte, transfers)
	for i := range fetched {
		v := call(t, p, "a", fmt.Sprint("keep ", size))[0].(*Value)
		o, err := v.Encode()
		if err != nil {
			t.Fatal(err)
		}
		fetched[i] = o.Frames[1]
		v.Release()
	}

	if n := openFiles(t); n < before+transfers/2 { // some of the earlier files may have been closed
		t.Errorf("%d files are open, and %d before %d transfers", n, before, transfers)
	}

	for _, h := range p.programHosts("a") {
		h.process.Kill()
		<-h.gone
	}

	for i, b := range fetched {
		if len(b) != size || bytes.Count(b, []byte{7}) != size {
			t.Errorf("value %d has changed", i)
		}
	}

	clear(fetched)
	for deadline := time.Now().Add(30 * time.Second); openFiles(t) > before; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatalf("%d files are open, and %d before", openFiles(t), before)
		}
	}
}

// This process may be out of file descriptors when it fetches a value from a program host.
func TestSharedMemory_FetchAtFileLimit(t *testing.T) {
	p := newPrograms(t, Settings{})
	v := call(t, p, "a", fmt.Sprint("keep ", 1<<20))[0].(*Value)
	defer v.Release()

	free := useAllFiles(t)
	for range 2 {
		if o, err := v.Encode(); err != nil || len(o.Frames) != 2 || !bytes.Equal(o.Frames[1], bytes.Repeat([]byte{7}, 1<<20)) {
			t.Errorf("got %d frames, %v", len(o.Frames), err)
		}
	}

	free()
	if v.Lost() != nil {
		t.Error(v.Lost())
	}
}

// useAllFiles exhausts the process's file descriptors and returns a function that releases them.
func useAllFiles(t *testing.T) (free func()) {
	t.Helper()

	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}

	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(openFiles(t) + 10), Max: limit.Max}); err != nil {
		t.Fatal(err)
	}

	var files []int
	for {
		file, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			break
		}
		files = append(files, file)
	}

	return func() {
		for _, file := range files {
			_ = unix.Close(file)
		}
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			t.Error(err)
		}
	}
}

func openFiles(t *testing.T) int {
	t.Helper()
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(files)
}
