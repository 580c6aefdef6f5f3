package state

import (
	"cmp"
	"maps"
	"slices"
)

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
	recent   []string // prefixes that ran since the last sample, or the last ones that ran
	idle     int      // samples since a task ran
	sampled  bool
	last     int64
	byPrefix map[string]int64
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

func (g *memoryGrowth) ranked() []string {
	return slices.SortedFunc(maps.Keys(g.byPrefix), func(a, b string) int {
		return cmp.Or(cmp.Compare(g.byPrefix[b], g.byPrefix[a]), cmp.Compare(a, b))
	})
}
