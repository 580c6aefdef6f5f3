package spill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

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

// Compression selects the values that are compressed. Data that does not shrink never is.
type Compression string

// The values of Compression. Any other value means Auto.
const (
	Auto   Compression = "auto" // only if the disk is slow or space is short
	Always Compression = "always"
	Never  Compression = "none"
)

const (
	// slowDisk is the write speed in bytes per second below which compression can save
	// time. A compressed value cannot be used in its file, and decompressing it into new
	// memory is not much faster than this.
	slowDisk = 200e6

	// compressionPasses is the cost of compressing and decompressing data, as a multiple of
	// the time that compressing takes.
	compressionPasses = 3

	// Space is short if the disk has room for less than spareBytes plus spareFactor times
	// what has been spilled.
	spareBytes  = 1 << 30
	spareFactor = 3
)

// mayCompress reports whether the next value should be sampled.
func (s *store) mayCompress() bool {
	return s.compression != Never && (s.savesSpace() || s.speed.secondsPerByte() > 1/slowDisk)
}

// savesSpace reports whether compression is worthwhile even if it takes longer.
func (s *store) savesSpace() bool {
	if s.compression == Always || s.maxBytes > 0 || s.failed.Load() {
		return true
	}

	s.mu.Lock()
	spilled := s.bytes
	s.mu.Unlock()

	dir := s.dir
	if spilled == 0 { // it may not exist yet
		dir = filepath.Dir(dir)
	}
	return isLowOnSpace(dir, spareBytes+spareFactor*spilled)
}

// shouldCompress reports whether samples of data shrink by at least 10%, and by enough to
// make up for the time that it takes. Small data is sampled whole.
func (s *store) shouldCompress(data []byte) bool {
	if len(data) < minCompressedSize {
		return false
	}

	size := sampleSize
	count := samples
	if len(data) <= size*count {
		size = len(data)
		count = 1
	}

	buffer := make([]byte, s2.MaxEncodedLen(size))
	saved := 0
	fastest := time.Duration(math.MaxInt64) // the others may have been preempted
	for i := range count {
		offset := (len(data) - size) / max(count-1, 1) * i
		start := time.Now()
		saved += size - len(s2.Encode(buffer, data[offset:offset+size]))
		fastest = min(fastest, time.Since(start))
	}

	if saved < size*count/10 {
		return false
	}

	secondsSaved := float64(saved/count) * s.speed.secondsPerByte()
	secondsSpent := compressionPasses * fastest.Seconds()
	return secondsSaved > secondsSpent || s.savesSpace()
}

// speed measures how fast files are written. That is the speed of the page cache until the
// kernel makes writers wait for the disk.
type speed struct {
	mu    sync.Mutex
	bytes int64 // in the current window
	took  time.Duration
	last  float64 // seconds per byte in the previous window
}

const (
	speedWindow = 128 << 20 // bytes
	minMeasured = 64 << 10  // bytes; the time for smaller files is mostly overhead
)

func (s *speed) add(bytes int64, took time.Duration) {
	if bytes < minMeasured {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.bytes += bytes
	s.took += took

	if s.bytes >= speedWindow {
		s.last = s.took.Seconds() / float64(s.bytes)
		s.bytes = 0
		s.took = 0
	}
}

// secondsPerByte returns 0 until enough has been written.
func (s *speed) secondsPerByte() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// compressBlock returns the compressed block with a length prefix, reusing buffer.
func compressBlock(buffer, block []byte) []byte {
	maxSize := lengthSize + s2.MaxEncodedLen(len(block))
	buffer = slices.Grow(buffer[:0], maxSize)[:maxSize]
	size := len(s2.Encode(buffer[lengthSize:], block))
	binary.LittleEndian.PutUint32(buffer, uint32(size))
	return buffer[:lengthSize+size]
}

func memoryFor(size int) ([]byte, error) {
	if size < wire.MinShared {
		return make([]byte, size), nil
	}
	return sharedmemory.AllocateSpillable(size)
}

// decompressPart decompresses a sequence of blocks from compressBlock. The size is the
// part's uncompressed size.
func decompressPart(packed []byte, size uint64) ([]byte, error) {
	if size > uint64(len(packed))*blockSize { // each block takes at least one byte
		return nil, fmt.Errorf("%d compressed bytes cannot expand to %d", len(packed), size)
	}

	part, err := memoryFor(int(size))
	if err != nil {
		return nil, err
	}

	rest := part
	for len(packed) > 0 {
		if len(packed) < lengthSize {
			return nil, errors.New("compressed block is missing its length prefix")
		}

		n := uint64(binary.LittleEndian.Uint32(packed))
		packed = packed[lengthSize:]
		if n > uint64(len(packed)) {
			return nil, fmt.Errorf("truncated compressed block: need %d bytes, have %d", n, len(packed))
		}

		length, err := s2.DecodedLen(packed[:n])
		if err != nil {
			return nil, err
		}
		if length > len(rest) {
			return nil, fmt.Errorf("decompressed block exceeds the remaining %d bytes", size)
		}
		if _, err := s2.Decode(rest[:length], packed[:n]); err != nil {
			return nil, err
		}

		size -= uint64(length)
		rest = rest[length:]
		packed = packed[n:]
	}

	if size > 0 {
		return nil, fmt.Errorf("decompressed data is %d bytes short", size)
	}

	return part, nil
}
