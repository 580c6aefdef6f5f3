//go:build !race

// The race detector makes sync.Pool drop items at random, so the compressor's allocations vary.

package spill

import (
	"bytes"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// allocated returns the number of bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Spilling happens when memory is already low.
func TestStore_WriteAllocations(t *testing.T) {
	const size = 8 << 20
	full := noise(size)
	half := bytes.Clone(full)
	for at := 0; at+500 <= size; at += 1000 {
		clear(half[at : at+500])
	}

	for name, tt := range map[string]struct {
		value []byte
		most  uint64
	}{
		"cannot be compressed": {full, 1 << 20},
		"half as large":        {half, size * 7 / 10},
		"zeros":                {make([]byte, size), 2 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(filepath.Join(t.TempDir(), "storage"), 0, Always)
			value := wire.Opaque{Raw: []byte{0xc0}, Frames: [][]byte{tt.value}}
			var f *file
			var err error
			if n := allocated(func() { f, err = s.write(value) }); n > tt.most || err != nil {
				t.Errorf("%d bytes for a value of %d, want at most %d; %v", n, size, tt.most, err)
			}
			if got, err := f.read(); err != nil || !bytes.Equal(got.Frames[0], tt.value) {
				t.Errorf("another value was read, %v", err)
			}
		})
	}
}
