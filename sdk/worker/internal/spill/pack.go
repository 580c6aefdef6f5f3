package spill

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Pack appends data to b in the format of a spill file, without compression. Worker
// classes store the output, so [Unpack] must be able to read it in every later release.
func Pack(b []byte, data wire.Opaque) []byte {
	parts := append([][]byte{data.Raw}, data.Frames...)
	entries := make([]byte, 0, len(parts)*entrySize)
	size := fixedSize
	var sum uint32
	for _, p := range parts {
		for _, field := range []int{codecNone, len(p), len(p)} {
			entries = binary.LittleEndian.AppendUint64(entries, uint64(field))
		}
		sum = crc32.Update(sum, checksumTable(), p)
		sum = crc32.Update(sum, checksumTable(), paddingOf(p))
		size += entrySize + paddedSize(len(p))
	}

	b = slices.Grow(b, size)
	b = append(b, magic...)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(parts)))
	b = binary.LittleEndian.AppendUint32(b, crc32.Update(sum, checksumTable(), entries))
	b = append(b, entries...)

	for _, p := range parts {
		b = append(b, p...)
		b = append(b, paddingOf(p)...)
	}
	return b
}

func paddingOf(part []byte) []byte { return padding[:paddedSize(len(part))-len(part)] }

// Unpack verifies the output of [Pack] and returns the data, which aliases content.
func Unpack(content []byte) (wire.Opaque, error) {
	if err := checkContent(content); err != nil {
		return wire.Opaque{}, err
	}
	return new(store).unpack(content)
}
