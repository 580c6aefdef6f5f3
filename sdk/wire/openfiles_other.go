//go:build !unix

package wire

import "math"

// maxOpenFiles returns math.MaxInt32, since this platform has no descriptor limit.
func maxOpenFiles() int { return math.MaxInt32 }
