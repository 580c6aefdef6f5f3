package gdask

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/task"
)

// A bundle holds rows on their way through a shuffle, divided by partition. Rows are encoded when they first leave
// their process, and decoded only in their partition, however many stages lie between.
type bundle struct {
	pieces []piece // by partition, and within one in the original order; none is empty

	// A bundle that is the right side of a join keeps its index for all tasks in the process.
	indexing sync.Mutex
	index    *joinIndex
}

// A piece holds the rows of one part that belong to one partition.
type piece struct {
	partition int
	count     int   // of rows
	size      int64 // in memory

	rows encoding.BinaryMarshaler // a task.Rows, or nil if the piece has been received
	data []byte                   // otherwise, its encoding
}

// SizeBytes implements task.Sizer.
func (b *bundle) SizeBytes() int64 {
	const overhead = 64 // of a piece

	size := int64(overhead)
	for _, p := range b.pieces {
		size += overhead + p.size
	}
	return size
}

// selectPartitions returns the pieces of the partitions from first up to end.
func selectPartitions(b *bundle, first, end int) *bundle {
	byPartition := func(p piece, partition int) int { return cmp.Compare(p.partition, partition) }
	from, _ := slices.BinarySearchFunc(b.pieces, first, byPartition)
	to, _ := slices.BinarySearchFunc(b.pieces, end, byPartition)
	return &bundle{pieces: slices.Clone(b.pieces[from:to])} // a subslice would keep the other pieces in memory
}

// mergeBundles combines the bundles of consecutive parts.
func mergeBundles(bundles []*bundle) *bundle {
	merged := &bundle{}
	for _, b := range bundles {
		merged.pieces = append(merged.pieces, b.pieces...)
	}

	slices.SortStableFunc(merged.pieces, func(a, b piece) int { return cmp.Compare(a.partition, b.partition) })
	return merged
}

// rowsOf returns the rows of all bundles, in a new slice.
func rowsOf[T any](bundles []*bundle) ([]T, error) {
	pieces := mergeBundles(bundles).pieces
	count := 0
	for _, p := range pieces {
		count += p.count
	}

	all := slices.Grow([]T(nil), count)
	for _, p := range pieces {
		rows, isLocal := p.rows.(task.Rows[T])
		if !isLocal {
			if err := rows.UnmarshalBinary(p.data); err != nil {
				return nil, err
			}
		}
		all = append(all, rows...)
	}
	return all, nil
}

// bundleMark is the first byte of an encoded bundle.
const bundleMark = 1

// pieceHeader precedes the data of each piece in an encoded bundle.
type pieceHeader struct{ Partition, Count, Length uint64 }

// MarshalBinary implements encoding.BinaryMarshaler.
func (b *bundle) MarshalBinary() ([]byte, error) {
	// After an empty encoding, the codec would test whether b is zero, and read its index while a join writes it.
	parts := append(make([][]byte, 0, 1+2*len(b.pieces)), []byte{bundleMark})
	for _, p := range b.pieces {
		data := p.data
		if p.rows != nil {
			var err error
			if data, err = p.rows.MarshalBinary(); err != nil {
				return nil, err
			}
		}

		header, err := binary.Append(nil, binary.LittleEndian, pieceHeader{uint64(p.partition), uint64(p.count), uint64(len(data))})
		if err != nil {
			return nil, err
		}
		parts = append(parts, header, data)
	}
	return slices.Concat(parts...), nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (b *bundle) UnmarshalBinary(data []byte) error {
	data = bytes.TrimPrefix(data, []byte{bundleMark})
	for len(data) > 0 {
		var h pieceHeader
		n, err := binary.Decode(data, binary.LittleEndian, &h)
		if err != nil || h.Length > uint64(len(data)-n) || h.Count > h.Length {
			return errors.New("a piece of a shuffle is truncated")
		}

		// Each piece gets its own memory, since it may be spilled or released before the others.
		end := n + int(h.Length)
		b.pieces = append(b.pieces, piece{
			partition: int(h.Partition),
			count:     int(h.Count),
			size:      int64(h.Length),
			data:      slices.Clone(data[n:end]),
		})
		data = data[end:]
	}
	return nil
}
