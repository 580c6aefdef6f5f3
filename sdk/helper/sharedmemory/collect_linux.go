//go:build amd64 || arm64

package sharedmemory

import (
	"math/bits"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Unused memory is found by the garbage collector, which the runtime triggers based on
// its own allocations. That misses shared memory, which is reused without allocating, and
// idle processes that still hold the memory of their last values. This package therefore
// triggers collections too, except for memory that is freed explicitly; see Own.

const (
	// checkInterval is the interval between checks for memory to release.
	checkInterval = time.Second

	// minAllocatedBytes is the minimum number of bytes handed out between collections while
	// callers are active.
	minAllocatedBytes = 64 << 20

	// scanFactor limits the cost of collections: one must cover at least 1 byte of shared
	// memory for every scanFactor bytes that it scans.
	scanFactor = 4
)

// collector decides when to trigger a garbage collection. It is guarded by the pool's lock.
type collector struct {
	inUseBytes int // total size of the segments in inUse
	allocated  int // bytes handed out since the last collection
	collecting bool
	idleChecks uint        // number of checks since memory was last handed out
	check      *time.Timer // active while the process has segments
}

// recordAllocation records that memory was handed out. Like the Go runtime, it triggers a
// collection once the amount handed out matches what was in use after the previous
// collection.
func (p *pool) recordAllocation(size int) {
	p.inUseBytes += size
	p.allocated += size
	p.idleChecks = 0

	if p.check == nil {
		p.check = time.AfterFunc(checkInterval, p.checkUnused)
	}

	if !p.collecting && p.allocated >= max(minAllocatedBytes, p.inUseBytes-p.allocated) && shouldCollect(p.allocated) {
		p.allocated = 0
		p.collecting = true
		go p.collect()
	}
}

// shouldCollect reports whether size bytes of shared memory justify the cost of a
// collection.
func shouldCollect(size int) bool {
	scanned := []metrics.Sample{{Name: "/gc/scan/total:bytes"}}
	metrics.Read(scanned)
	return uint64(size) >= scanned[0].Value.Uint64()/scanFactor
}

// FreeOSMemory is like debug.FreeOSMemory, but also releases the shared memory cached for
// reuse and suspends caching for a few seconds.
func FreeOSMemory() {
	FreeUnused()
	debug.FreeOSMemory()
	waitForFinalizers()

	process.mu.Lock()
	defer process.mu.Unlock()
	process.forgetPages()
}

// FreeUnused releases the shared memory cached for reuse and suspends caching for two
// seconds. It does not run a collection, so it is cheap when nothing is cached.
func FreeUnused() {
	process.mu.Lock()
	defer process.mu.Unlock()
	process.freeUnusedLocked()
}

// ReleaseUnused releases the shared memory that has been cached for at least age. Unlike
// FreeUnused, it keeps what other processes still read, since that would free nothing and the
// memory would no longer be charged to any process.
func ReleaseUnused(age time.Duration) {
	process.mu.Lock()
	defer process.mu.Unlock()

	now := time.Now()
	process.releaseFree(func(s *segment) bool { return now.Sub(s.freeSince) >= age && !s.hasReaders() })
}

// freeUnusedLocked implements FreeUnused. The caller must hold p.mu.
func (p *pool) freeUnusedLocked() {
	p.noCacheUntil = time.Now().Add(2 * checkInterval)
	p.trimFree()
}

// maxFinalizerWait limits how long FreeOSMemory waits for finalizers, since other
// packages' finalizers may block.
const maxFinalizerWait = 100 * time.Millisecond

// waitForFinalizers waits for the queued finalizers to run. They release unused shared
// memory, which would otherwise still count toward this process's memory usage.
func waitForFinalizers() {
	m := []metrics.Sample{{Name: "/gc/finalizers/queued:finalizers"}, {Name: "/gc/finalizers/executed:finalizers"}}
	metrics.Read(m)
	queued := m[0].Value.Uint64()

	timeout := time.NewTimer(maxFinalizerWait)
	defer timeout.Stop()

	poll := time.NewTicker(100 * time.Microsecond)
	defer poll.Stop()

	for m[1].Value.Uint64() < queued {
		select {
		case <-poll.C:
			metrics.Read(m)
		case <-timeout.C:
			return
		}
	}
}

func (p *pool) collect() {
	runtime.GC()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.collecting = false
}

// checkUnused releases cached memory. After 1, 2, 4, 8, ... seconds without an
// allocation, it also triggers a collection to find unused segments.
func (p *pool) checkUnused() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.trimFree()
	if time.Since(p.freeAt) >= cacheTTL {
		p.forgetPages()
	}

	p.idleChecks++
	if !p.collecting && p.inUseBytes > 0 && bits.OnesCount(p.idleChecks) == 1 && shouldCollect(p.inUseBytes) {
		p.allocated = 0
		p.collecting = true
		go p.collect()
	}

	p.check = nil
	if p.count > 0 || len(p.pages) > 0 {
		p.check = time.AfterFunc(checkInterval, p.checkUnused)
	}
}
