package spill

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func FuzzHeader(f *testing.F) {
	for _, parts := range []uint32{1, maxParts} {
		header := make([]byte, fixedSize+entrySize)
		copy(header, magic)
		binary.LittleEndian.PutUint32(header[len(magic):], parts)
		f.Add(header)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		testalloc.Check(t, len(data), func() {
			_, _, _ = readHeader(bytes.NewReader(data))
			_ = checkContent(data)
		})
	})
}
