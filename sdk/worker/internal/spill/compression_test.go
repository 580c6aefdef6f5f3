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
func TestWritingTakesLittleMemory(t *testing.T) {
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
		"cannot be compressed": {full, 1 << 20}, "half as large": {half, size * 7 / 10}, "zeros": {make([]byte, size), 2 << 20},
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

func TestDamagedBlocksAreErrors(t *testing.T) {
	part := bytes.Repeat([]byte("ab"), blockSize)
	packed := append(compressBlock(nil, part[:blockSize]), compressBlock(nil, part[blockSize:])...)
	size := uint64(len(part))
	if got, err := decompressPart(packed, size); err != nil || !bytes.Equal(got, part) {
		t.Fatalf("another value was read, %v", err)
	}
	for name, tt := range map[string]struct {
		packed []byte
		size   uint64
	}{
		"too short": {packed, size + 1}, "too long": {packed, size - 1}, "far too long": {packed, 1 << 60}, "cut off": {packed[:len(packed)-1], size},
		"a length is missing": {append(bytes.Clone(packed), 1), size}, "no block": {append(bytes.Clone(packed), 1, 0, 0, 0, 0xff), size},
	} {
		if got, err := decompressPart(tt.packed, tt.size); err == nil {
			t.Errorf("%s: got %d bytes", name, len(got))
		}
	}
}
