//go:build amd64 || arm64

package spill

import (
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// fakeHost writes a value like the Python process, except for its last missing bytes.
type fakeHost struct {
	value   wire.Opaque
	missing int
	err     error
	wrote   error
}

func (h *fakeHost) WriteFile(path string) (time.Duration, error) {
	content := Pack(nil, h.value)
	clear(content[:8])
	clear(content[12:16])
	h.wrote = os.WriteFile(path, content[:len(content)-h.missing], 0)
	return time.Millisecond, errors.Join(h.wrote, h.err)
}

func TestHosted_WrittenByHost(t *testing.T) {
	value := wire.Opaque{
		Raw:    []byte{0x90},
		Frames: [][]byte{[]byte("head"), noise(blockSize + 1001), {}, make([]byte, 2*blockSize+3)},
	}

	for name, tt := range map[string]struct {
		host        fakeHost
		maxBytes    int64
		compression Compression
		compressed  bool
		fails       bool
		cause       error
	}{
		"directly":           {compression: Never},
		"pipe":               {compression: Never, maxBytes: 1 << 30},
		"compressed":         {compression: Always, compressed: true},
		"fits if compressed": {compression: Auto, maxBytes: 2 * blockSize, compressed: true},
		"over the limit":     {compression: Never, maxBytes: 1000, fails: true, cause: errFull},
		"short file":         {compression: Never, host: fakeHost{missing: 8}, fails: true},
		"short pipe":         {compression: Always, host: fakeHost{missing: 8}, fails: true},
		"disk full": {
			compression: Never,
			host:        fakeHost{missing: blockSize, err: syscall.ENOSPC},
			fails:       true,
			cause:       syscall.ENOSPC,
		},
		"host gives up": {
			compression: Always,
			host:        fakeHost{missing: 8, err: errors.ErrUnsupported},
			fails:       true,
			cause:       errors.ErrUnsupported,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t.TempDir(), tt.maxBytes, tt.compression)
			tt.host.value = value

			f, err := s.writeHosted(&tt.host)
			if tt.host.wrote != nil || (err != nil) != tt.fails || (tt.cause != nil && !errors.Is(err, tt.cause)) {
				t.Fatalf("host: %v; store: %v", tt.host.wrote, err)
			}

			if tt.fails {
				if left, _ := os.ReadDir(s.dir); len(left) > 0 || s.bytes != 0 {
					t.Errorf("left behind: %v, %d bytes", left, s.bytes)
				}
				return
			}
			if err := (&Value{file: f}).Check(); err != nil || s.bytes != f.size || f.size < 2*blockSize != tt.compressed {
				t.Errorf("%d bytes, %d reserved, %v", f.size, s.bytes, err)
			}
			if got, err := f.read(); err != nil || !bytes.Equal(Pack(nil, got), Pack(nil, value)) {
				t.Errorf("another value was read, %v", err)
			}
		})
	}
}

func TestCompression_OnlyIfEffective(t *testing.T) {
	s := newStore(t.TempDir(), 0, Auto)
	zeros := make([]byte, blockSize)
	if s.savesSpace() { // the test machine's disk is small or in memory
		if !s.mayCompress() || !s.shouldCompress(zeros) {
			t.Error("not compressed although space is short")
		}
		return
	}

	s.speed.add(speedWindow, time.Millisecond)
	if s.mayCompress() {
		t.Error("compressed for a fast disk")
	}

	s.speed.add(speedWindow, 1000*time.Hour)
	if !s.mayCompress() || !s.shouldCompress(zeros) || s.shouldCompress(noise(blockSize)) {
		t.Error("a slow disk must get exactly the compressible data compressed")
	}
}

func TestMappedFile_UnmappedAfterLastReader(t *testing.T) {
	spiller := New(Settings{Dir: t.TempDir(), Compression: Never})
	v, err := spiller.write(values.NewEncoded(largeValue()), "", 0)
	if err != nil {
		t.Fatal(err)
	}
	v.Retain()

	loaded, err := v.Load()
	if err != nil {
		t.Fatal(err)
	}

	forTask, taskDone, taskErr := loaded.(values.Lender).Lend()
	forPeer, peerDone, peerErr := v.Lend()
	if err := errors.Join(taskErr, peerErr); err != nil {
		t.Fatal(err)
	}

	taskDone()
	v.Release()
	if values.HasSharedFrames(forTask) || !bytes.Equal(forPeer.Frames[1], largeValue().Frames[1]) {
		t.Error("the task's mapping must be gone, and the peer's intact")
	}

	peerDone()
	if values.HasSharedFrames(forPeer) {
		t.Error("the peer's mapping is still there")
	}
}
