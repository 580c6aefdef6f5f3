// Package testalloc checks that a decoder allocates in proportion to its input.
package testalloc

import (
	"encoding/binary"
	"runtime"
	"testing"
)

// HugeArray is the msgpack header of an array with 16 million items. That is enough to fail
// [Check], but not to exhaust the memory of the machine that runs the test.
const HugeArray = "\xdd\x01\x00\x00\x00"

// Check fails the test if decode allocates far more than the size of its input. It counts the
// allocations of the whole process, so the test must not be parallel.
func Check(t testing.TB, inputSize int, decode func()) {
	t.Helper()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	decode()
	runtime.ReadMemStats(&after)

	limit := 512*uint64(inputSize) + 4<<20
	if got := after.TotalAlloc - before.TotalAlloc; got > limit {
		t.Errorf("allocated %d bytes for an input of %d; the limit is %d", got, inputSize, limit)
	}
}

// NestedArrays returns 400 nested msgpack arrays that all claim the same 16 KiB of zeros. The
// bytes in first follow each header.
func NestedArrays(first string) []byte {
	const items = 16 << 10

	var b []byte
	for range 400 {
		b = binary.BigEndian.AppendUint16(append(b, 0xdc), items)
		b = append(b, first...)
	}
	return append(b, make([]byte, items)...)
}
