package spill

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
)

// Values are spilled when memory is low, so writing them must use little extra memory.
// Parts are therefore compressed in blocks, and not at all if sampling predicts savings
// below 10%. Dask samples the same way.
const (
	minCompressedSize = 10_000 // bytes; smaller parts are not compressed
	sampleSize        = 10_000 // bytes
	samples           = 5
	blockSize         = 1 << 20 // bytes before compression
	lengthSize        = 4       // size in bytes of each block's length prefix
)

// isCompressible reports whether samples of part shrink by at least 10%. A small part is
// sampled whole.
func isCompressible(part []byte) bool {
	if len(part) < minCompressedSize {
		return false
	}
	size, count := sampleSize, samples
	if len(part) <= size*count {
		size, count = len(part), 1
	}
	buffer := make([]byte, s2.MaxEncodedLen(size))
	compressed := 0
	for i := range count {
		at := (len(part) - size) / max(count-1, 1) * i
		compressed += len(s2.Encode(buffer, part[at:at+size]))
	}
	return compressed <= size*count/10*9
}

// compressPart compresses part and calls write for each length-prefixed block.
func compressPart(part []byte, write func(block []byte) error) error {
	buffer := make([]byte, lengthSize+s2.MaxEncodedLen(min(blockSize, len(part))))
	for len(part) > 0 {
		n := min(blockSize, len(part))
		size := len(s2.Encode(buffer[lengthSize:], part[:n]))
		binary.LittleEndian.PutUint32(buffer, uint32(size))
		if err := write(buffer[:lengthSize+size]); err != nil {
			return err
		}
		part = part[n:]
	}
	return nil
}

func memoryFor(size int) ([]byte, error) {
	if size < wire.MinShared {
		return make([]byte, size), nil
	}
	return sharedmemory.AllocateAnywhere(size)
}

// decompressPart reverses compressPart. The size is the part's uncompressed size.
func decompressPart(packed []byte, size uint64) ([]byte, error) {
	if size > uint64(len(packed))*blockSize { // each block takes at least one byte
		return nil, fmt.Errorf("%d compressed bytes cannot expand to %d", len(packed), size)
	}
	part, err := memoryFor(int(size))
	if err != nil {
		return nil, err
	}
	for rest := part; len(packed) > 0; {
		if len(packed) < lengthSize {
			return nil, errors.New("compressed block is missing its length prefix")
		}
		n := uint64(binary.LittleEndian.Uint32(packed))
		if packed = packed[lengthSize:]; n > uint64(len(packed)) {
			return nil, fmt.Errorf("truncated compressed block: need %d bytes, have %d", n, len(packed))
		}
		length, err := s2.DecodedLen(packed[:n])
		if err == nil && length > len(rest) {
			err = fmt.Errorf("decompressed block exceeds the remaining %d bytes", size)
		}
		if err == nil {
			_, err = s2.Decode(rest[:length], packed[:n])
		}
		if err != nil {
			return nil, err
		}
		size, rest, packed = size-uint64(length), rest[length:], packed[n:]
	}
	if size > 0 {
		return nil, fmt.Errorf("decompressed data is %d bytes short", size)
	}
	return part, nil
}
