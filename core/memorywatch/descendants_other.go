//go:build !linux

package memorywatch

// descendants returns nil, since listing them is too slow on this platform.
func descendants(int) []int { return nil }
