package delivery

import (
	"fmt"

	"github.com/klauspost/compress/s2"
)

// PieceSize is the uncompressed size in bytes of the chunks in which executables are
// sent. The last chunk may be smaller.
const PieceSize = 4 << 20

// Compress compresses a chunk for sending.
func Compress(piece []byte) []byte { return s2.Encode(nil, piece) }

// Decompress decompresses a received chunk. It rejects data that would expand beyond PieceSize.
func Decompress(data []byte) ([]byte, error) {
	if n, err := s2.DecodedLen(data); err == nil && n > PieceSize {
		return nil, fmt.Errorf("program chunk of %d bytes exceeds the limit of %d", n, PieceSize)
	}

	piece, err := s2.Decode(nil, data)
	if err != nil {
		return nil, fmt.Errorf("decompress program chunk: %w", err)
	}
	return piece, nil
}
