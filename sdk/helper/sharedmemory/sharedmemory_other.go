//go:build !linux || !(amd64 || arm64)

package sharedmemory

import (
	"io"
	"runtime/debug"
	"slices"
	"time"
)

// CanShare returns false.
func CanShare() bool { return false }

// Allocate returns ErrUnsupported.
func Allocate(int) ([]byte, error) { return nil, ErrUnsupported }

// AllocatePart returns ordinary memory.
func AllocatePart(n, _ int) ([]byte, error) { return make([]byte, n), nil }

// AllocateSpillable returns ordinary memory.
func AllocateSpillable(n int) ([]byte, error) { return make([]byte, n), nil }

// Grow calls slices.Grow.
func Grow(b []byte, n int) ([]byte, error) { return slices.Grow(b, n), nil }

// HasRoom returns true.
func HasRoom(int) bool { return true }

// UseDisk does nothing.
func UseDisk(*Disk) {}

// Fill calls io.ReadFull.
func Fill(b []byte, r io.Reader) error {
	_, err := io.ReadFull(r, b)
	return err
}

// Copy returns ErrUnsupported.
func Copy([]byte) ([]byte, error) { return nil, ErrUnsupported }

// Clone calls slices.Clone.
func Clone(b []byte) []byte { return slices.Clone(b) }

// Take calls slices.Clone.
func Take(b []byte) []byte { return slices.Clone(b) }

// CopyPart returns ErrUnsupported.
func CopyPart([]byte, int) ([]byte, error) { return nil, ErrUnsupported }

// Open returns ErrUnsupported.
func Open([]byte) (file, offset int, err error) { return -1, 0, ErrUnsupported }

// Map returns ErrUnsupported.
func Map(int) ([]byte, error) { return nil, ErrUnsupported }

// Contains returns false.
func Contains(uintptr) bool { return false }

// ReadError returns nil.
func ReadError(uintptr) error { return nil }

// FreeOSMemory calls debug.FreeOSMemory.
func FreeOSMemory() { debug.FreeOSMemory() }

// FreeUnused does nothing.
func FreeUnused() {}

// ReleaseUnused does nothing.
func ReleaseUnused(time.Duration) {}

// Own returns a function that does nothing.
func Own(...[]byte) (free func()) { return func() {} }

// SetMemoryLimit calls debug.SetMemoryLimit.
func SetMemoryLimit(bytes int64) { debug.SetMemoryLimit(bytes) }
