// Package bounded keeps the memory of a decoder proportional to the bytes that it has received,
// whatever lengths and counts those bytes announce.
package bounded

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

const (
	// firstStep is how many bytes may be allocated on the strength of a header alone.
	firstStep = 256 << 10

	// growth is large so that all copies together are only a fifteenth of the final size.
	growth = 16
)

// Grow returns b with room for at least n more bytes, on the way to the total size that a peer
// announced. The capacity is at most 256 KiB or about 16 times len(b)+n, and ends at exactly total.
func Grow(b []byte, n int, total int64) []byte {
	needed := int64(len(b)) + int64(n)
	if needed <= int64(cap(b)) || needed > total {
		return slices.Grow(b, n)
	}

	size := total
	for size > firstStep && size/growth >= needed {
		size /= growth
	}
	return append(make([]byte, 0, size), b...)
}

// ReadFull reads the size bytes that a header announced. If r ends early, the error is
// io.ErrUnexpectedEOF.
func ReadFull(r io.Reader, size int64) ([]byte, error) {
	var b []byte
	for int64(len(b)) < size {
		b = Grow(b, 1, size)

		_, err := io.ReadFull(r, b[len(b):cap(b)])
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, err
		}
		b = b[:cap(b)]
	}
	return b, nil
}

// CheckMsgpack returns an error unless b starts with a complete msgpack value, nested no deeper
// than a message may be. Call it before a generated or third-party decoder, since those allocate
// what a count announces. Comparing each count with the remaining bytes would not be enough,
// because nested containers could all claim the same bytes.
func CheckMsgpack(b []byte) error {
	var value wire.Opaque
	_, err := value.UnmarshalMsg(b)

	if tooDeep, ok := errors.AsType[*wire.LimitError](err); ok {
		return fmt.Errorf("msgpack value is nested deeper than the limit of %d levels; flatten it", tooDeep.Limit)
	}
	if err != nil {
		return fmt.Errorf("%d bytes do not hold a complete msgpack value: %w", len(b), err)
	}
	return nil
}
