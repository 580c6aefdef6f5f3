package message

import (
	"bytes"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// Retaining a small value must not retain the megabytes it arrived with.
func TestClone_SharesNoMemory(t *testing.T) {
	batch := []byte("\xa3one and all the rest")
	frame := []byte("frame")
	o := wire.Opaque{Raw: batch[:4], Frames: [][]byte{frame}}
	own := Clone(o)
	batch[1] = 'X'

	frame[0] = 'X'
	if !bytes.Equal(own.Raw, []byte("\xa3one")) || cap(own.Raw) > 64 {
		t.Errorf("%q of capacity %d", own.Raw, cap(own.Raw))
	}

	for _, f := range own.Frames {
		if f[0] == 'X' {
			t.Error("a frame is shared")
		}
	}
}
