//go:build amd64 || arm64

package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"testing"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// A peer can send any location. Only ranges within its file are read.
func TestSharedFrames_OutOfBounds(t *testing.T) {
	value, err := sharedmemory.Copy(make([]byte, MinShared))
	if err != nil {
		t.Fatal(err)
	}

	limits := Limits{MaxFrameBytes: math.MaxInt64, MaxBytes: math.MaxInt64}
	for name, c := range map[string]struct {
		offset, length uint64 // offset is relative to the value's offset
		want           error
	}{
		"whole value":              {length: MinShared},
		"end of the value":         {offset: MinShared - 5, length: 5},
		"begins far behind":        {offset: 1 << 40, length: 1, want: errBadLocation},
		"begins at the very end":   {offset: math.MaxUint64 / 2, length: 0, want: errBadLocation},
		"ends far behind":          {length: 1 << 40, want: errBadLocation},
		"sum is beyond 64 bits":    {offset: 8, length: math.MaxUint64 - 7, want: errBadLocation},
		"length is beyond 63 bits": {offset: 8, length: 1 << 63, want: errBadLocation},
	} {
		file, start, err := sharedmemory.Open(value)
		if err != nil {
			t.Fatal(err)
		}

		place := binary.LittleEndian.AppendUint64(nil, uint64(start)+c.offset)
		frames := [][]byte{binary.LittleEndian.AppendUint64(place, c.length)}
		r := sharedReader{socket: &fileSocket{received: []int{file}}, frames: []int{0}}
		if err := r.resolveLocations(frames, limits); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		} else if err == nil && uint64(len(frames[0])) != c.length {
			t.Errorf("%s: %d bytes, want %d", name, len(frames[0]), c.length)
		}
	}
}
