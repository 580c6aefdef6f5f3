package delivery

import (
	"bytes"
	"compress/zlib"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/klauspost/compress/s2"
)

// PieceSize is the uncompressed size in bytes of the chunks in which executables are
// sent. The last chunk may be smaller.
const PieceSize = 4 << 20

// Values of [Upload.Encoding].
const (
	Raw  = "raw"  // for layers, which are already compressed
	Zlib = "zlib" // for clients that lack s2
)

// Piece returns the decompressed chunk.
func (m *Upload) Piece() ([]byte, error) {
	switch {
	case len(m.Data) == 0 || m.Encoding == Raw:
		return m.Data, nil
	case m.Encoding == "":
		return Decompress(m.Data)
	case m.Encoding != Zlib:
		return nil, fmt.Errorf("program chunk has the unknown encoding %.20q; upgrade the scheduler", m.Encoding)
	}

	r, err := zlib.NewReader(bytes.NewReader(m.Data))
	if err != nil {
		return nil, fmt.Errorf("decompress program chunk: %w", err)
	}

	piece, err := io.ReadAll(io.LimitReader(r, PieceSize+1))
	if len(piece) > PieceSize {
		return nil, fmt.Errorf("program chunk exceeds the limit of %d bytes", PieceSize)
	}
	return piece, err
}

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

// Checksums returns the value of [Source.Checksums] for the file that read returns parts of.
func Checksums(read func(offset int64, size int) ([]byte, error)) (sums []byte, err error) {
	for offset := int64(0); ; offset += PieceSize {
		piece, err := read(offset, PieceSize)
		if err != nil || len(piece) == 0 {
			return sums, err
		}

		sum := sha256.Sum256(piece)
		sums = append(sums, sum[:]...)
		if len(piece) < PieceSize {
			return sums, nil
		}
	}
}

// verify returns an error unless piece is the file's chunk at offset.
func (s *Source) verify(offset int64, piece []byte) error {
	sum := sha256.Sum256(piece)
	start := min(offset/PieceSize*sha256.Size, int64(len(s.Checksums)))
	if !bytes.HasPrefix(s.Checksums[start:], sum[:]) {
		return fmt.Errorf("checksum mismatch for the chunk at offset %d", offset)
	}
	return nil
}
