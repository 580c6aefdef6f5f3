//go:build unix

package wire

import (
	"math"

	"golang.org/x/sys/unix"
)

// maxOpenFiles returns the process's file descriptor limit.
func maxOpenFiles() int {
	var limit unix.Rlimit
	err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	if err != nil || uint64(limit.Cur) > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(limit.Cur)
}
