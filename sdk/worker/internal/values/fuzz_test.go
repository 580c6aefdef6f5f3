package values

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	"github.com/gdask/gdask/sdk/wire"
)

func FuzzHeader(f *testing.F) {
	f.Add(append([]byte{0x81}, substituteMark...))
	f.Add(append(testalloc.NestedArrays(""), substituteMark...))

	f.Fuzz(func(t *testing.T, header []byte) {
		o := wire.Opaque{Frames: [][]byte{header, []byte("data")}}
		testalloc.Check(t, len(header), func() {
			IsPlainPython(o)
			_ = CheckReceived(o)
		})
	})
}
