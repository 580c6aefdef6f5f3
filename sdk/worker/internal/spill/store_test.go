package spill

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// noise returns n incompressible bytes.
func noise(n int) []byte {
	rng := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

func TestStore_RoundTrip(t *testing.T) {
	values := map[string]wire.Opaque{
		"nil":    {Raw: []byte{0xc0}},
		"small":  {Raw: []byte{0xa1, 'x'}},
		"frames": {Raw: []byte{0x90}, Frames: [][]byte{[]byte("head"), bytes.Repeat([]byte("ab"), 50_000), {}, noise(50_000)}},
	}

	for _, compress := range []Compression{Never, Always} {
		s := newStore(filepath.Join(t.TempDir(), "storage"), 0, compress)
		for name, v := range values {
			f, err := s.write(v)
			if err != nil {
				t.Fatal(err)
			}

			got, err := f.read()
			if err != nil || !bytes.Equal(got.Raw, v.Raw) || len(got.Frames) != len(v.Frames) {
				t.Fatalf("%s: %v, %v", name, got, err)
			}

			for i := range v.Frames {
				if !bytes.Equal(got.Frames[i], v.Frames[i]) {
					t.Errorf("%s: frame %d differs", name, i)
				}
			}
			if info, err := os.Stat(f.path); err != nil || info.Size() != f.size {
				t.Errorf("%s: %v, %v, says %d", name, info, err, f.size)
			}
			if small := f.size < 100_000; name == "frames" && small != (compress == Always) {
				t.Errorf("%d bytes with compression %v", f.size, compress)
			}
			if err := f.remove(); err != nil {
				t.Error(err)
			}
		}

		if left, err := os.ReadDir(s.dir); err != nil || len(left) > 0 || s.bytes != 0 {
			t.Errorf("left behind: %v, %v, %d bytes", left, err, s.bytes)
		}
	}
}

func TestStore_AlignsFrames(t *testing.T) {
	s := newStore(t.TempDir(), 0, Never)
	f, err := s.write(wire.Opaque{Raw: []byte{0xa3, 'o', 'd', 'd'}, Frames: [][]byte{[]byte("seven b"), make([]byte, 8)}})
	if err != nil {
		t.Fatal(err)
	}

	o, err := f.read()
	if err != nil || reflect.ValueOf(o.Frames[1]).Pointer()%8 != 0 {
		t.Errorf("%v, %v", o.Frames, err)
	}
}

func TestStore_SizeLimit(t *testing.T) {
	s := newStore(t.TempDir(), 1000, Never)
	f, err := s.write(wire.Opaque{Raw: noise(600)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.write(wire.Opaque{Raw: noise(600)}); !errors.Is(err, errFull) ||
		!strings.Contains(err.Error(), "of 1000 bytes in use") {
		t.Errorf("%v", err)
	}
	if err := f.remove(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.write(wire.Opaque{Raw: noise(600)}); err != nil {
		t.Errorf("after the removal: %v", err)
	}
}

func TestStore_FailedWriteCleansUp(t *testing.T) {
	dir := t.TempDir()
	blocked := filepath.Join(dir, "file")
	if err := os.WriteFile(blocked, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	s := newStore(filepath.Join(blocked, "storage"), 0, Never)
	if _, err := s.write(wire.Opaque{Raw: noise(10)}); err == nil || s.bytes != 0 {
		t.Errorf("%v, %d bytes", err, s.bytes)
	}

	s = newStore(dir, 0, Never)
	s.dirMade = true
	if err := os.Mkdir(filepath.Join(dir, "1"), 0o700); err != nil { // collides with the first spill file
		t.Fatal(err)
	}
	if _, err := s.write(wire.Opaque{Raw: noise(10)}); err == nil || s.bytes != 0 {
		t.Errorf("%v, %d bytes", err, s.bytes)
	}
}

// The checksum must cover every bit of the file.
func TestStore_CorruptFiles(t *testing.T) {
	s := newStore(t.TempDir(), 0, Always)
	f, err := s.write(wire.Opaque{Raw: []byte("raw"), Frames: [][]byte{bytes.Repeat([]byte("ab"), 8000)}})
	if err != nil {
		t.Fatal(err)
	}

	whole, err := os.ReadFile(f.path)
	if err != nil {
		t.Fatal(err)
	}

	for i := range whole {
		damaged := bytes.Clone(whole)
		damaged[i] ^= 1

		err := checkContent(damaged)
		if err == nil {
			_, err = s.unpack(damaged)
		}
		if err == nil {
			t.Fatalf("byte %d of %d was changed unnoticed", i, len(whole))
		}
	}

	if err := os.Truncate(f.path, f.size-1); err != nil {
		t.Fatal(err)
	}
	if _, err := f.read(); err == nil {
		t.Error("a cut-off file was read")
	}
	if err := os.Remove(f.path); err != nil {
		t.Fatal(err)
	}
	if _, err := f.read(); !errors.Is(err, os.ErrNotExist) || f.remove() == nil {
		t.Errorf("a missing file: %v", err)
	}
}

func TestStore_CountsActivities(t *testing.T) {
	s := newStore(t.TempDir(), 0, Always)
	f, err := s.write(wire.Opaque{Raw: bytes.Repeat([]byte("ab"), 8000)})
	if err != nil {
		t.Fatal(err)
	}

	for range 2 {
		if _, err := f.read(); err != nil {
			t.Fatal(err)
		}
	}

	want := map[string][2]int64{
		"disk-write": {1, f.size},
		"disk-read":  {2, 2 * f.size},
		"compress":   {1, 16_000},
		"decompress": {2, 32_000},
	}
	for _, a := range s.meter.stats() {
		if w := want[a.Activity]; a.Count != w[0] || a.Bytes != w[1] {
			t.Errorf("%+v, want %v", a, w)
		}
	}
}
