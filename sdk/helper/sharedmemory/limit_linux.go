//go:build amd64 || arm64

package sharedmemory

import (
	"runtime/debug"
	"sync/atomic"
)

// The Go runtime counts the pages that files are mapped over as heap. If they counted
// toward its memory limit, a process that maps large values would collect garbage
// constantly, although it uses little memory.

// allowanceSteps limits how often the allowance changes, since that stops the world. It may
// be off by the limit divided by this number.
const allowanceSteps = 16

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

// addExternal adds n to elsewhere and adjusts the runtime's limit. The caller must
// hold p.mu.
func (p *pool) addExternal(n int) {
	needed := externalBytes.Add(int64(n))
	allowed := allowance.Load()
	if step := p.limit / allowanceSteps; p.limit > 0 && (needed > allowed+step || needed < allowed-step) {
		debug.SetMemoryLimit(p.limit + needed)
		allowance.Store(needed)
	}
}
