//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"errors"
	"hash/crc32"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// allowNoMore leaves no room for copies for the duration of the test.
func allowNoMore(t *testing.T) {
	t.Helper()

	FreeOSMemory()
	before := debug.SetMemoryLimit(1)
	t.Cleanup(func() {
		debug.SetMemoryLimit(before)
		releaseAll(t)
	})
}

// releaseAll releases memory left by earlier tests, which would skew measurements of the
// process.
func releaseAll(t *testing.T) {
	t.Helper()

	collect(t, "nothing is left", func() bool {
		FreeOSMemory()
		replaced.mu.Lock()
		defer replaced.mu.Unlock()
		return len(replaced.sizes) == 0 && segmentsInUse() == 0
	})

	process.mu.Lock()
	defer process.mu.Unlock()
	process.noCacheUntil = time.Time{} // later tests also need caching enabled
}

// peak returns the process's peak memory growth while f runs.
func peak(t *testing.T, f func()) int64 {
	t.Helper()

	read := func(field string) int64 {
		status, err := procfs.Self.Status()
		if err != nil {
			t.Fatal(err)
		}
		return status.Bytes(field)
	}

	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil { // reset the peak RSS
		t.Fatal(err)
	}

	before := read("VmRSS")
	f()
	return read("VmHWM") - before
}

func TestMove_WhenCopyDoesNotFit(t *testing.T) {
	const size = 100<<20 + 17
	whole := pattern(size)
	old := whole[5:]
	want := checksum(whole[5:])
	allowNoMore(t)

	var copied []byte
	var err error
	if more := peak(t, func() { copied, err = Copy(old) }); err != nil || more > size/4 {
		t.Fatalf("copying %d bytes has taken %d more for a moment, %v", size, more, err)
	}
	if checksum(copied) != want || checksum(old) != want || !bytes.Equal(whole[:5], pattern(5)) {
		t.Error("the copy, the value or what is before it has another content")
	}

	old[size/2]++ // the program may reuse its buffer
	if copied[size/2] == old[size/2] {
		t.Error("a write into the old memory has changed the copy")
	}

	again, err := Copy(old)
	if err != nil || !bytes.Equal(again, old) || bytes.Equal(again, copied) {
		t.Errorf("the same memory with another value: another content, or %v", err)
	}
	if checksum(share(t, copied)) != want || !writeFails(copied) {
		t.Error("another process reads something else, or the copy can be changed")
	}
	runtime.KeepAlive(whole)
}

// foreignSegment returns memory that this process has mapped but does not own.
func foreignSegment(t *testing.T, size int) []byte {
	t.Helper()

	file, err := unix.MemfdCreate(fileName, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeAt(file, pattern(size), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, seals); err != nil {
		t.Fatal(err)
	}

	b, err := Map(file)
	if err != nil {
		t.Fatal(err)
	}

	countPages(b)
	return b
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// Tasks may read a value while it is being moved.
func TestMove_ConcurrentRead(t *testing.T) {
	const size = 40 << 20
	b := pattern(size)
	want := checksum(b)
	allowNoMore(t)

	var readers sync.WaitGroup
	moved := make(chan struct{})
	for range 3 {
		readers.Go(func() {
			for done := false; !done; {
				select {
				case <-moved:
					done = true
				default:
				}

				if checksum(b) != want {
					t.Error("a reader has seen another content")
					return
				}
			}
		})
	}

	for range 3 {
		if c, err := Copy(b); err != nil || checksum(c) != want {
			t.Error("another content, or", err)
		}
	}

	close(moved)
	readers.Wait()
}

// The pages of a moved value return to the Go heap once they are unreachable.
func TestMove_ReleasesMemory(t *testing.T) {
	allowNoMore(t)
	before := segments()

	for range 5 {
		if _, err := Copy(pattern(8 << 20)); err != nil {
			t.Fatal(err)
		}
	}

	collect(t, "nothing is left", func() bool {
		FreeOSMemory()
		replaced.mu.Lock()
		defer replaced.mu.Unlock()
		return len(replaced.sizes) == 0 && segments() <= before
	})

	for range 10 { // let the runtime reuse the pages
		if b := make([]byte, 8<<20); bytes.Count(b, []byte{0}) != len(b) {
			t.Fatal("new memory is not clear")
		}
	}
}

var ofTheProgram [1 << 20]byte

// Only memory on the Go heap can be replaced.
func TestMove_SkipsOtherMemory(t *testing.T) {
	allowNoMore(t)
	if _, err := Copy(ofTheProgram[:]); !errors.Is(err, ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}
