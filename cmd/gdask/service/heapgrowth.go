package service

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// A live heap of largeHeap bytes or more may grow by largeHeapPercent between garbage
	// collections. A smaller one may double, which is Go's default.
	largeHeap        = 512 << 20
	largeHeapPercent = 50
	defaultPercent   = 100

	// heapInterval is how often the live heap is sampled.
	heapInterval = time.Second
)

// LimitHeapGrowth collects garbage more often while the heap is large, until stop is called.
// A scheduler's heap is mostly tasks that stay for as long as their graph, so a large graph
// would otherwise take twice the memory that it needs. It does nothing if GOGC is set.
func LimitHeapGrowth(ctx context.Context) (stop func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(heapInterval)
		defer tick.Stop()

		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		current := defaultPercent
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}

			metrics.Read(sample)
			if wanted := growthPercent(sample[0].Value.Uint64()); wanted != current {
				current = wanted
				debug.SetGCPercent(wanted)
			}
		}
	})

	return func() {
		cancel()
		wg.Wait()
	}
}

func growthPercent(live uint64) int {
	if live >= largeHeap {
		return largeHeapPercent
	}
	return defaultPercent
}
