package garbage

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// allocationInterval is how often allocations are sampled.
	allocationInterval = time.Second

	// idleBytes is the most that an idle process allocates per interval.
	idleBytes = 4 << 20

	// minBytesToFree is how many bytes must be allocated before another garbage collection
	// is worthwhile.
	minBytesToFree = 32 << 20

	// smallHeap is the most bytes that a collection scans in a few milliseconds. It is then
	// worthwhile after as little as smallBytesToFree.
	smallHeap        = 16 << 20
	smallBytesToFree = 2 << 20
)

// allocations decides when to return memory to the OS: in the first quiet second after
// startup or a burst of work. Otherwise the Go runtime keeps the garbage until there is
// more work, which for a scheduler may be the next day.
//
// A small heap is also collected during moderate work. [AllowMinimum] would save it less than
// one collection per interval, and make the process several times as large.
type allocations struct {
	last  uint64 // total bytes allocated at the last sample
	freed uint64 // total bytes allocated when memory was last freed
}

// shouldFree reports whether to free memory now. It is called once per allocationInterval
// with the total number of bytes allocated since the process started, and the number that
// a collection would scan.
func (a *allocations) shouldFree(total, scannable uint64) bool {
	grown := total - a.last
	a.last = total

	maxGrowth := uint64(idleBytes)
	minGarbage := max(minBytesToFree, scannable) // the heartbeats of a large cluster would otherwise cause frequent, long collections
	if scannable <= smallHeap {
		maxGrowth = Minimum
		minGarbage = max(smallBytesToFree, scannable/2) // scannable includes the garbage
	}

	if grown > maxGrowth || (a.freed > 0 && total-a.freed < minGarbage) {
		return false
	}
	a.freed = total
	return true
}

// FreeWhenIdle returns memory to the OS whenever that costs little, until ctx is done.
func FreeWhenIdle(ctx context.Context) {
	var a allocations
	tick := time.NewTicker(allocationInterval)
	defer tick.Stop()

	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/scan/total:bytes"}}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		metrics.Read(samples)
		if a.shouldFree(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}
