//go:build linux || darwin

package program

import "golang.org/x/sys/unix"

// freeSpace returns the bytes that can still be written in a directory.
func freeSpace(dir string) (free int64, known bool) {
	const maxFree = 1 << 60 // some file systems report an unlimited size, and sums must not overflow

	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil || stat.Blocks == 0 {
		return 0, false
	}

	blocks := stat.Bavail
	if unix.Geteuid() == 0 { // root may use the reserved blocks
		blocks = stat.Bfree
	}
	return int64(min(float64(blocks)*float64(stat.Bsize), maxFree)), true
}
