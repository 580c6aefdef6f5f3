//go:build !linux

package sharedmemory

// ExternalBytes returns 0, since this platform has no shared memory.
func ExternalBytes(int) int64 { return 0 }
