//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// newMemory returns shared memory that has never been used.
func newMemory(tb testing.TB, size int) []byte {
	tb.Helper()

	for {
		b, err := Allocate(size)
		if err != nil {
			tb.Fatal(err)
		}

		if file, _ := process.freshBackingFile(b); file >= 0 {
			return b
		}
		defer runtime.KeepAlive(b) // force the next allocation to use a different segment
	}
}

// zeros is an infinite reader of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestFill_AnyMemory(t *testing.T) {
	want := pattern(5<<20 + 17)
	used := newMemory(t, len(want))

	process.mu.Lock()
	i, _ := process.find(addressOf(used))
	process.inUse[i].freeSince = time.Now()
	process.mu.Unlock()

	for name, b := range map[string][]byte{
		"new":           newMemory(t, len(want)),
		"a part of new": newMemory(t, len(want)+100)[100:],
		"used":          used,
		"of Go":         make([]byte, len(want)),
	} {
		if err := Fill(b, bytes.NewReader(want)); err != nil || !bytes.Equal(b, want) {
			t.Errorf("%s memory: another content, or %v", name, err)
		}
		if err := Fill(b, bytes.NewReader(want[1:])); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s memory: too few bytes: %v", name, err)
		}
	}
}

// Faulting in a page is slower than writing it, but every page must still count toward
// the process's memory limit.
func TestFill_PageFaultsAndAccounting(t *testing.T) {
	runtime.LockOSThread() // count only this thread's faults, not the GC's
	defer runtime.UnlockOSThread()

	usage := func() (faults, resident int64) {
		var u unix.Rusage
		if err := unix.Getrusage(unix.RUSAGE_THREAD, &u); err != nil {
			t.Fatal(err)
		}

		status, err := procfs.Self.Status()
		if err != nil {
			t.Fatal(err)
		}
		return u.Minflt, status.Bytes("RssShmem")
	}

	const size = 64 << 20
	b := newMemory(t, size)
	faults, resident := usage()

	if err := Fill(b, zeros{}); err != nil {
		t.Fatal(err)
	}

	faultsAfter, residentAfter := usage()
	if n, pages := faultsAfter-faults, int64(size/unix.Getpagesize()); n > pages/2 {
		t.Errorf("%d page faults for %d pages", n, pages)
	}
	if n := residentAfter - resident; n < size*9/10 { // Linux updates the counter in batches
		t.Errorf("%d bytes count of %d", n, size)
	}
	runtime.KeepAlive(b)
}

// BenchmarkFill compares Fill with io.ReadFull on fresh memory.
func BenchmarkFill(b *testing.B) {
	readFull := func(p []byte, r io.Reader) error {
		_, err := io.ReadFull(r, p)
		return err
	}

	for name, fill := range map[string]func([]byte, io.Reader) error{"Fill": Fill, "ReadFull": readFull} {
		b.Run(name, func(b *testing.B) {
			const size = 64 << 20
			b.SetBytes(size)

			for range b.N {
				b.StopTimer()
				FreeOSMemory()
				memory := newMemory(b, size)
				b.StartTimer()
				if err := fill(memory, zeros{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
