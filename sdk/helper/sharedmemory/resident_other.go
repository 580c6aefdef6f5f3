//go:build !linux

package sharedmemory

// CountedElsewhere returns 0, since this platform has no shared memory.
func CountedElsewhere(int) int64 { return 0 }
