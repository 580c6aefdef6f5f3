package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

// This file breaks down a worker's memory as Dask does, and finds the task prefixes that may be leaking.

// MemoryUse is a worker's memory usage in bytes, broken down as in Dask. Process is the sum of
// Managed, UnmanagedOld and UnmanagedRecent.
type MemoryUse struct {
	// Process is the worker's process memory, as reported by the operating system.
	Process int64

	// Managed is the size of the results in memory.
	Managed int64

	// UnmanagedOld is the minimum unmanaged memory over the last 30 seconds.
	// UnmanagedRecent is the excess over that minimum, which may be temporary.
	UnmanagedOld, UnmanagedRecent int64

	// Spilled is the size of the results spilled to disk.
	Spilled int64
}

// Unmanaged returns the memory that is not accounted for by results.
func (u MemoryUse) Unmanaged() int64 { return u.UnmanagedOld + u.UnmanagedRecent }

// Optimistic returns the process memory excluding UnmanagedRecent, which may be released soon.
func (u MemoryUse) Optimistic() int64 { return u.Managed + u.UnmanagedOld }

// ManagedTotal returns the size of all results, in memory and on disk.
func (u MemoryUse) ManagedTotal() int64 { return u.Managed + u.Spilled }

// MemoryMeasures lists the names accepted by MemoryUse.Measure.
var MemoryMeasures = []string{
	"process", "managed", "managed_total", "spilled", "unmanaged", "unmanaged_old", "unmanaged_recent", "optimistic",
}

// Measure returns the measure with the given Dask name, such as "optimistic". It returns
// false if the name is unknown.
func (u MemoryUse) Measure(name string) (int64, bool) {
	switch name {
	case "optimistic":
		return u.Optimistic(), true
	case "process":
		return u.Process, true
	case "managed":
		return u.Managed, true
	case "managed_total":
		return u.ManagedTotal(), true
	case "unmanaged":
		return u.Unmanaged(), true
	case "unmanaged_old":
		return u.UnmanagedOld, true
	case "unmanaged_recent":
		return u.UnmanagedRecent, true
	case "spilled":
		return u.Spilled, true
	}

	return 0, false
}

// isMemoryMeasure reports whether MemoryUse.Measure accepts name.
func isMemoryMeasure(name string) bool {
	_, ok := MemoryUse{}.Measure(name)
	return ok
}

// recentMinimum tracks the minimum over a sliding time window. It discards any sample
// that is followed by a smaller one, since that sample can never be the minimum again.
type recentMinimum struct{ samples []memorySample }

type memorySample struct {
	at clock.Time
	n  int64
}

// Add adds a sample and discards samples older than keep.
func (s *recentMinimum) Add(at clock.Time, n int64, keep time.Duration) {
	s.samples = slices.DeleteFunc(s.samples, func(x memorySample) bool { return x.n >= n || at.Sub(x.at) > keep })
	s.samples = append(s.samples, memorySample{at, n})
}

// Value returns the current minimum, or 0 if there are no samples.
func (s *recentMinimum) Value() int64 {
	if len(s.samples) == 0 {
		return 0
	}
	return s.samples[0].n
}

// memory returns the worker's memory usage. The process size comes from heartbeats, and
// is treated as stale if it is smaller than the managed memory.
func (w *worker) memory() MemoryUse {
	managed := max(w.nbytes-clampBytes(w.metrics.SpilledMem), 0)
	use := MemoryUse{
		Managed: managed,
		Process: max(clampBytes(w.metrics.Memory), managed),
		Spilled: clampBytes(w.metrics.SpilledDisk),
	}

	unmanaged := use.Process - managed
	use.UnmanagedOld = min(w.unmanagedMemory.Value(), unmanaged)
	use.UnmanagedRecent = unmanaged - use.UnmanagedOld
	return use
}

// Memory returns the total memory usage of all workers.
func (m *Machine) Memory() (sum MemoryUse) {
	for _, w := range m.workers.list {
		use := w.memory()
		sum.Process += use.Process
		sum.Managed += use.Managed
		sum.UnmanagedOld += use.UnmanagedOld
		sum.UnmanagedRecent += use.UnmanagedRecent
		sum.Spilled += use.Spilled
	}
	return sum
}

// clampBytes clamps a reported size so that sums cannot overflow.
func clampBytes(n int64) int64 { return min(max(n, 0), maxNbytes) }

// recordUnmanagedMemory samples the part of the worker's memory that is not accounted for
// by results.
func (s *shared) recordUnmanagedMemory(w *worker) {
	n := clampBytes(w.metrics.Memory) - w.nbytes + clampBytes(w.metrics.SpilledMem)
	w.unmanagedMemory.Add(s.event.now, max(n, 0), s.config.RecentToOldTime)
	w.growth.Sample(max(n, 0))
}

// measure returns the value of the named memory measure.
func (w *worker) measure(name string) int64 {
	n, _ := w.memory().Measure(name)
	return n
}

const (
	maxRecentPrefixes     = 16  // task prefixes per sample
	maxAttributedPrefixes = 64  // task prefixes per worker
	maxSampleLag          = 2   // samples by which a measurement may trail the task
	maxLeakSuspects       = 3   // more would not narrow the search
	minExplainedGrowth    = 0.8 // fraction of the growth that the suspects must account for
)

// memoryGrowth attributes the changes of a worker's unmanaged memory to the task prefixes that
// ran at the time. The zero value is ready to use.
type memoryGrowth struct {
	recent   []string         // prefixes that ran since the last sample, or the last ones that ran
	idle     int              // samples since a task ran
	sampled  bool             // Sample has been called, so last is valid
	last     int64            // unmanaged bytes at the previous sample
	byPrefix map[string]int64 // net growth attributed to each prefix, in bytes
}

// Ran records that a task with the given prefix is running or has just finished.
func (g *memoryGrowth) Ran(prefix string) {
	if g.idle > 0 {
		g.recent = g.recent[:0]
		g.idle = 0
	}
	if len(g.recent) < maxRecentPrefixes && !slices.Contains(g.recent, prefix) {
		g.recent = append(g.recent, prefix)
	}
}

// Sample divides the change since the previous sample among the prefixes that ran. If none
// did, the last ones get any decrease, since memory is freed late, and a prompt increase.
func (g *memoryGrowth) Sample(unmanaged int64) {
	if !g.sampled {
		g.byPrefix = map[string]int64{}
		g.last = unmanaged
		g.sampled = true
	}

	// Growth long after the last task is no task's fault.
	if g.idle > maxSampleLag && unmanaged > g.last {
		g.recent = g.recent[:0]
	}

	for _, prefix := range g.recent {
		if _, known := g.byPrefix[prefix]; !known && len(g.byPrefix) == maxAttributedPrefixes {
			delete(g.byPrefix, g.ranked()[maxAttributedPrefixes-1])
		}
		g.byPrefix[prefix] += (unmanaged - g.last) / int64(len(g.recent))
	}

	g.last = unmanaged
	g.idle = g.idle + 1
}

// Suspects returns the few prefixes that ran during most of the growth, largest first. It
// returns nil if there are none, or if the growth is only a small part of the memory.
func (g *memoryGrowth) Suspects() []string {
	var total, sum int64
	for _, n := range g.byPrefix {
		total += max(n, 0)
	}

	ranked := g.ranked()
	for i, prefix := range ranked[:min(len(ranked), maxLeakSuspects)] {
		sum += g.byPrefix[prefix]
		if sum > g.last/4 && float64(sum) >= minExplainedGrowth*float64(total) {
			return ranked[:i+1]
		}
	}
	return nil
}

// ranked returns the prefixes by descending growth.
func (g *memoryGrowth) ranked() []string {
	return slices.SortedFunc(maps.Keys(g.byPrefix), func(a, b string) int {
		return cmp.Or(cmp.Compare(g.byPrefix[b], g.byPrefix[a]), cmp.Compare(a, b))
	})
}
