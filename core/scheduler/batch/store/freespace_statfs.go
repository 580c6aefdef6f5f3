//go:build linux || darwin

package store

import (
	"math"

	"golang.org/x/sys/unix"
)

// freeSpace returns the bytes that can still be written in a directory, or the maximum if that is unknown.
func freeSpace(directory string) int64 {
	var stat unix.Statfs_t
	if err := unix.Statfs(directory, &stat); err != nil || stat.Blocks == 0 {
		return math.MaxInt64
	}
	return int64(min(stat.Bavail*uint64(stat.Bsize), math.MaxInt64))
}
