package spill

import (
	"bytes"
	"testing"
)

func TestCompression_CorruptBlocks(t *testing.T) {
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
		"too short":           {packed, size + 1},
		"too long":            {packed, size - 1},
		"far too long":        {packed, 1 << 60},
		"cut off":             {packed[:len(packed)-1], size},
		"a length is missing": {append(bytes.Clone(packed), 1), size},
		"no block":            {append(bytes.Clone(packed), 1, 0, 0, 0, 0xff), size},
	} {
		if got, err := decompressPart(tt.packed, tt.size); err == nil {
			t.Errorf("%s: got %d bytes", name, len(got))
		}
	}
}
