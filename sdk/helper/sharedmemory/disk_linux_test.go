//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// useDisk stores values that do not fit in memory on disk for the duration of the test.
// used counts the bytes on disk.
func useDisk(t *testing.T) (used *atomic.Int64) {
	t.Helper()

	dir, err := os.MkdirTemp(".", "disk-") //nolint:usetesting // the temp directory may be a tmpfs
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	used = new(atomic.Int64)

	UseDisk(&Disk{
		Reserve: func(bytes int64) (string, error) {
			used.Add(bytes)
			return dir, nil
		},
		Free: func(bytes int64) { used.Add(-bytes) },
	})

	t.Cleanup(func() { UseDisk(nil) })
	return used
}

func TestReceive_OnDiskWhenMemoryLow(t *testing.T) {
	used := useDisk(t)
	allowNoMore(t)

	want := pattern(64<<20 + 17)
	func() {
		var received []byte
		var err error
		more := peak(t, func() {
			if received, err = AllocateSpillable(len(want)); err == nil {
				err = Fill(received, bytes.NewReader(want))
			}
		})

		if err != nil || !bytes.Equal(received, want) || used.Load() != int64(len(want)) {
			t.Fatalf("%d bytes on disk, %v", used.Load(), err)
		}

		t.Log("the process has grown by", more, "bytes, with the pages of the file")
		if b := share(t, received); !bytes.Equal(b, want) || !writeFails(received) {
			t.Error("another process reads something else, or the memory can be changed")
		}
	}()

	collect(t, "the disk is free again", func() bool { return used.Load() == 0 })
}

func TestReceive_InMemory(t *testing.T) {
	used := useDisk(t)
	if _, err := AllocateSpillable(8 << 20); err != nil || used.Load() != 0 {
		t.Errorf("%d bytes on disk, %v", used.Load(), err)
	}
}

// A task may produce a value of the same size while the received one is still being read.
func TestReceive_LeavesHeadroom(t *testing.T) {
	const size = 128 << 20
	releaseAll(t)
	FreeOSMemory()
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(size * 5 / 4)) // HasRoom allows 25% more

	if !HasRoom(size) {
		t.Fatal("there is no room for one")
	}

	UseDisk(&Disk{Reserve: func(int64) (string, error) { return "", errors.New("the disk is full") }})
	if b, err := AllocateSpillable(size); err != nil || len(b) != size {
		t.Errorf("there is room in memory, but: %v", err)
	}

	releaseAll(t)
	used := useDisk(t)
	if _, err := AllocateSpillable(size); err != nil || used.Load() != size {
		t.Errorf("%d bytes on disk, %v", used.Load(), err)
	}
	releaseAll(t)
}

func TestReceive_NoSpace(t *testing.T) {
	full := errors.New("the disk is full")
	UseDisk(&Disk{Reserve: func(int64) (string, error) { return "", full }})
	defer UseDisk(nil)
	defer func(before time.Duration) { maxRoomWait = before }(maxRoomWait)

	maxRoomWait = time.Millisecond
	allowNoMore(t)

	_, err := AllocateSpillable(8 << 20)
	if _, ok := errors.AsType[*NoRoomError](err); !ok || !errors.Is(err, full) || !strings.Contains(err.Error(), "8.00 MiB") {
		t.Errorf("got %v", err)
	}
}

// Encoding a large list briefly holds both the list and an encoding of the same size.
func TestBuffer_GrowsOnDisk(t *testing.T) {
	used := useDisk(t)
	allowNoMore(t)

	want := pattern(20 << 20)
	var b []byte
	for part := range slices.Chunk(want, 100_000) {
		var err error
		if b, err = Grow(b, len(part)); err != nil {
			t.Fatal(err)
		}
		b = append(b, part...)
	}

	if !bytes.Equal(b, want) || used.Load() < int64(len(want)) {
		t.Errorf("the buffer has other content, or only %d bytes are on disk", used.Load())
	}
}

// Mapping other processes' memory must not use up this process's own limit.
func TestHasRoom_IgnoresForeignMappings(t *testing.T) {
	FreeOSMemory()
	runtime.GC()
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(256 << 20))

	others := foreignSegment(t, 300<<20)
	if !HasRoom(32 << 20) {
		t.Error("there is no room")
	}

	runtime.KeepAlive(others)
	releaseAll(t)
}
