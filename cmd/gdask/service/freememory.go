package service

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"sync"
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
)

// allocations decides when to return memory to the OS: in the first quiet second after
// startup or a burst of work. Otherwise the Go runtime keeps the garbage until there is
// more work, which for a scheduler may be the next day.
type allocations struct {
	last  uint64 // total bytes allocated at the last sample
	freed uint64 // total bytes allocated when memory was last freed
}

// shouldFree reports whether to free memory now. It is called once per allocationInterval
// with the total number of bytes allocated since the process started.
func (a *allocations) shouldFree(total uint64) bool {
	grown := total - a.last
	a.last = total
	if grown > idleBytes || (a.freed > 0 && total-a.freed < minBytesToFree) {
		return false
	}
	a.freed = total
	return true
}

// FreeMemoryWhenIdle returns memory to the OS after each burst of work, until stop is called.
func FreeMemoryWhenIdle(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		var a allocations
		tick := time.NewTicker(allocationInterval)
		defer tick.Stop()

		sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}

			metrics.Read(sample)
			if a.shouldFree(sample[0].Value.Uint64()) {
				debug.FreeOSMemory()
			}
		}
	})

	return func() {
		cancel()
		wg.Wait()
	}
}
