package cluster

import (
	"strings"

	"github.com/gdask/gdask/core/machine"
)

// divideMemory records how many workers fit in this machine's memory and, unless they have
// an explicit limit, how much memory they share.
func (s *poolSettings) divideMemory(m machine.Capacity) {
	if !s.onThisMachine() || m.Memory == 0 {
		return
	}
	s.maximum = max(int(m.Memory/machine.MinMemoryLimit), 1)
	if s.hasAutoMemory() {
		s.sharedMemory = m.Memory
	}
}

// hasAutoMemory reports whether the memory limit is derived from the machine's memory.
func (s *PoolOptions) hasAutoMemory() bool {
	limit := strings.ToLower(strings.TrimSpace(s.MemoryLimit))
	return limit == "" || limit == "auto"
}

// totalMemoryLimit returns the combined memory limit of all workers that may run on this
// machine. An adaptive pool without a maximum is counted at its initial size.
func totalMemoryLimit(pools []poolSettings) (total int64) {
	for _, p := range pools {
		workers := p.Workers
		if p.Adapt != nil {
			workers = max(workers, p.Adapt.Maximum)
		}
		if p.onThisMachine() {
			total += int64(workers) * p.worker.MemoryLimit
		}
	}
	return total
}

// MemoryLimits returns the combined memory limit of all workers that a cluster with these
// options may run on this machine, and the machine's memory, both in bytes. If workers
// exceeds available, the cluster still starts, but the operating system may kill workers.
func (o LocalOptions) MemoryLimits() (workers, available int64, err error) {
	m := machine.LocalCapacity()
	p, err := newPlan(o, m)
	return totalMemoryLimit(p.pools), m.Memory, err
}

// memoryLimit returns the limit for newly started workers. An even share of the machine's
// memory shrinks as the cluster grows beyond its initial size.
func (p *workerPool) memoryLimit(spec *poolSpec) int64 {
	limit := spec.worker.MemoryLimit
	if spec.sharedMemory == 0 {
		return limit
	}
	share := spec.sharedMemory / int64(max(p.localWorkerCount(spec.group), 1))
	return min(limit, max(share, machine.MinMemoryLimit))
}

// localWorkerCount returns the target number of a group's workers on this machine. Other groups do not count,
// since a worker keeps its limit after they have gone.
func (a *agent) localWorkerCount(group string) (n int) {
	for _, p := range a.allPools() {
		if p.spec().onThisMachine() && p.spec().group == group {
			n += p.snapshot().Target
		}
	}
	return n
}
