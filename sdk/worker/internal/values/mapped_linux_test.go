//go:build amd64 || arm64

package values

import (
	"bytes"
	"testing"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
)

type countingCache struct{ forgotten int }

func (c *countingCache) Forget(*Mapped) { c.forgotten++ }

func TestMapped_UnmappedUnlessExposed(t *testing.T) {
	want := bytes.Repeat([]byte{7}, wire.MinShared)
	for _, exposed := range []bool{false, true} {
		frame, err := sharedmemory.Copy(want)
		if err != nil {
			t.Fatal(err)
		}

		m := NewMapped(wire.Opaque{Raw: []byte{0xc0}, Frames: [][]byte{frame}})
		cache := &countingCache{}
		m.CachedIn(cache)
		m.CachedIn(cache)

		data, release, err := m.Lend()
		if exposed && err == nil {
			_, err = m.Encode()
		}

		m.Release()
		if err != nil || !HasSharedFrames(data) || !bytes.Equal(data.Frames[0], want) || cache.forgotten > 0 {
			t.Fatalf("freed while it is lent, %v", err)
		}

		release()
		if HasSharedFrames(data) != exposed || cache.forgotten != 1 {
			t.Errorf("exposed: %v, mapped: %v, forgotten %d times", exposed, HasSharedFrames(data), cache.forgotten)
		}
		if _, _, err := m.Lend(); err == nil {
			t.Error("lent after its last release")
		}
	}
}
