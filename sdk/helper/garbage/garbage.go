// Package garbage reduces the frequency of garbage collection in processes with a small heap.
package garbage

import (
	"os"
	"sync"
)

// Minimum is the number of bytes of garbage that may accumulate after [AllowMinimum]. The
// runtime starts collecting slightly earlier.
const Minimum = 16 << 20

var (
	once sync.Once

	// reserved is a heap ballast. It is never touched, so it uses no physical memory, but
	// the runtime counts it as live heap and allows the same amount of garbage between
	// collections.
	reserved []byte //nolint:unused // ballast
)

// AllowMinimum delays garbage collection until at least about [Minimum] bytes of garbage
// have accumulated. By default, a process with a small heap collects every 4 MB, which
// takes a third of the time of a scheduler or worker that handles many short tasks.
// AllowMinimum does nothing if GOGC or GOMEMLIMIT is set.
func AllowMinimum() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		once.Do(func() { reserved = make([]byte, Minimum) })
	}
}
