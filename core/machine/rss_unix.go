//go:build linux || freebsd

package machine

import (
	"math"

	"golang.org/x/sys/unix"
)

// rssLimit returns the hard limit on resident memory in bytes, or 0 if there is none.
func rssLimit() int64 {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_RSS, &l); err != nil || uint64(l.Max) > math.MaxInt64 {
		return 0
	}
	return int64(l.Max)
}
