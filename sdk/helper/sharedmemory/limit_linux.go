//go:build amd64 || arm64

package sharedmemory

import (
	"runtime/debug"
	"sync/atomic"
)

// The Go runtime counts the pages that files are mapped over as heap. If they counted
// toward its memory limit, a process that maps large values would collect garbage
// constantly, although it uses little memory.

// allowanceStep is the granularity of the allowance, since changing the runtime's limit
// stops the world.
const allowanceStep = 32 << 20

// allowance is the number of bytes by which the runtime's limit exceeds pool.limit.
var allowance atomic.Int64

// SetMemoryLimit is like debug.SetMemoryLimit, but memory that belongs to other processes
// or is on disk does not count toward the limit.
func SetMemoryLimit(bytes int64) {
	process.mu.Lock()
	defer process.mu.Unlock()
	process.limit = bytes
	debug.SetMemoryLimit(bytes + allowance.Load())
}

// countElsewhere adds n to elsewhere and adjusts the runtime's limit. The caller must
// hold p.mu.
func (p *pool) countElsewhere(n int) {
	needed, allowed := elsewhere.Add(int64(n)), allowance.Load()
	if p.limit > 0 && (needed > allowed || needed < allowed-2*allowanceStep) {
		allowed = (needed/allowanceStep + 1) * allowanceStep
		debug.SetMemoryLimit(p.limit + allowed)
		allowance.Store(allowed)
	}
}
