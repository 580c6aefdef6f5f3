//go:build amd64 || arm64

package spill

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"
	"weak"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/testing/testlocks"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// dropFromCache evicts an unused file from the page cache so that it must be read from
// disk again.
func dropFromCache(tb testing.TB, path string, size int64) {
	tb.Helper()

	file, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Fsync(file)
	}

	for deadline := time.Now().Add(10 * time.Second); err == nil && isCached(file, size); {
		runtime.GC()
		err = unix.Fadvise(file, 0, 0, unix.FADV_DONTNEED)
		if time.Now().After(deadline) {
			err = errors.New("the file is still in the cache; is it on a disk?")
		}
	}

	if err = errors.Join(err, unix.Close(file)); err != nil {
		tb.Fatal(err)
	}
}

// BenchmarkLoad loads a 100 MB value and reads all of it.
func BenchmarkLoad(b *testing.B) {
	const size = 100 << 20
	numbers := make([]int64, size/8)
	for i := range numbers {
		numbers[i] = int64(i)
	}

	data, err := task.EncodeValue(numbers)
	if err != nil {
		b.Fatal(err)
	}

	s := newStore(b.TempDir(), 0, Never)
	f, err := s.write(data)
	if err != nil {
		b.Fatal(err)
	}

	for _, from := range []string{"cache", "disk"} {
		b.Run("from="+from, func(b *testing.B) {
			b.SetBytes(size)

			for b.Loop() {
				b.StopTimer()
				if from == "disk" {
					dropFromCache(b, f.path, f.size)
				}

				f.mapping = weak.Pointer[byte]{} // simulate the mapping being garbage collected
				b.StartTimer()

				o, err := f.read()
				if err != nil {
					b.Fatal(err)
				}

				v, err := task.DecodeValue(o, nil)
				if err != nil {
					b.Fatal(err)
				}

				sum := int64(0)
				for _, x := range v.([]int64) {
					sum += x
				}

				if n := int64(len(numbers)); sum != n*(n-1)/2 {
					b.Fatal("the value has another content")
				}
			}
		})
	}
}

// largeValue returns an incompressible value with one large frame between two small ones.
func largeValue() wire.Opaque {
	return wire.Opaque{Raw: []byte{0x90}, Frames: [][]byte{[]byte("head"), noise(wire.MinShared + 1001), noise(5000)}}
}

func isInFile(t *testing.T, frame []byte, path string) bool {
	t.Helper()

	file, _, err := sharedmemory.Open(frame)
	if errors.Is(err, sharedmemory.ErrUnsupported) {
		return false
	}

	var opened, named unix.Stat_t
	if err = errors.Join(err, unix.Fstat(file, &opened), unix.Stat(path, &named), unix.Close(file)); err != nil {
		t.Fatal(err)
	}
	return opened.Ino == named.Ino
}

// Other processes on the host receive the file rather than a copy. Frames in use remain
// valid after the file is removed.
func TestMappedFile_LargeFrames(t *testing.T) {
	s := newStore(t.TempDir(), 0, Always)
	want := largeValue()
	f, err := s.write(want)
	if err != nil {
		t.Fatal(err)
	}

	got, err := f.read()
	if err != nil {
		t.Fatal(err)
	}

	again, err := f.read()
	if err != nil || unsafe.SliceData(again.Frames[1]) != unsafe.SliceData(got.Frames[1]) {
		t.Error("the file was mapped twice: ", err)
	}

	for i, frame := range got.Frames {
		if isInFile(t, frame, f.path) != (i == 1) {
			t.Errorf("frame %d of %d bytes is in the file: %v", i, len(frame), i != 1)
		}
	}

	if err := f.remove(); err != nil {
		t.Fatal(err)
	}

	for i, frame := range got.Frames {
		if !bytes.Equal(frame, want.Frames[i]) {
			t.Errorf("frame %d has another content", i)
		}
	}
}

// A removed file occupies disk space while any process is still reading it.
func TestMappedFile_RemovedCountsWhileRead(t *testing.T) {
	t.Run("local disk", testRemovedFilesCount)
	t.Run("NFS", func(t *testing.T) {
		testlocks.NFS(t)
		testRemovedFilesCount(t)
	})
}

func testRemovedFilesCount(t *testing.T) {
	value := largeValue()
	s := newStore(t.TempDir(), 2*int64(wire.MinShared), Never)
	f, err := s.write(value)
	if err != nil {
		t.Fatal(err)
	}

	read, err := f.read()
	if err == nil {
		err = f.remove()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.write(value); !errors.Is(err, errFull) {
		t.Errorf("while this process reads it: %v", err)
	}

	other, _, err := sharedmemory.Open(read.Frames[1])
	if err != nil {
		t.Fatal(err)
	}

	pages := weak.Make(unsafe.SliceData(read.Frames[1]))
	for deadline := time.Now().Add(10 * time.Second); pages.Value() != nil; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatal("this process does not unmap it")
		}
	}

	sharedmemory.FreeOSMemory() // waits for the pages to be unmapped
	if _, err := s.write(value); !errors.Is(err, errFull) {
		t.Errorf("while another process reads it: %v", err)
	}

	if err := unix.Close(other); err != nil {
		t.Fatal(err)
	}

	if f, err = s.write(value); err != nil {
		t.Errorf("when nobody reads it any more: %v", err)
	} else if err := f.remove(); err != nil || s.bytes != 0 || len(s.removed) > 0 {
		t.Errorf("%v; %d bytes are left", err, s.bytes)
	}
}

// changeFile applies change to a read-only file.
func changeFile(t *testing.T, path string, change func(file int) error) {
	t.Helper()

	if err := os.Chmod(path, 0o600); err != nil {
		t.Fatal(err)
	}

	file, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(change(file), unix.Close(file), os.Chmod(path, 0o400)); err != nil {
		t.Fatal(err)
	}
}

// Data that has left the page cache is verified before use, because the disk may have
// corrupted it.
func TestMappedFile_Corrupt(t *testing.T) {
	s := newStore(t.TempDir(), 0, Never)
	for name, change := range map[string]func(file int) error{
		"lost blocks": func(file int) error {
			return unix.Fallocate(file, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 1<<17, 1<<17)
		},
		"shorter":     func(file int) error { return unix.Ftruncate(file, 1<<17) },
		"much longer": func(file int) error { return unix.Ftruncate(file, 1<<20) },
	} {
		f, err := s.write(largeValue())
		if err != nil {
			t.Fatal(err)
		}

		changeFile(t, f.path, change)
		if _, err := f.read(); err == nil {
			t.Error(name, "was not noticed")
		}
	}
}

// The disk fails or the file is truncated while the value is in use.
func TestMappedFile_ReadErrors(t *testing.T) {
	s := newStore(t.TempDir(), 0, Never)
	f, err := s.write(largeValue())
	if err != nil {
		t.Fatal(err)
	}

	got, err := f.read()
	if err != nil {
		t.Fatal(err)
	}

	changeFile(t, f.path, func(file int) error { return unix.Ftruncate(file, 1<<17) })
	if _, err := s.write(got); err == nil || !strings.Contains(err.Error(), "failed to read value from disk at offset 131") {
		t.Errorf("writing it to another file: %v", err)
	}
	if _, err := f.read(); err == nil {
		t.Error("it can still be read")
	}
}
