package history

import (
	"math"
	"slices"
	"sort"
	"time"
)

const (
	// maxMemorySteps is the length at which the older half of the memory series is thinned.
	maxMemorySteps = 2048

	// Sizes that differ by less than memoryNoise of the process memory, or by less than
	// minMemoryChange, extend the current step.
	memoryNoise     = 0.01
	minMemoryChange = 2 << 20
)

// Memory is the memory use that the workers reported, in bytes, summed over all of them.
type Memory struct {
	Process, Managed, Spilled int64
	Limit                     int64   // 0 if any worker has none
	MaxUtilization            float64 // the highest fraction of its limit that a worker uses
	Worker                    string  // the name of that worker
}

// Raise sets each value to the higher one of m and other. Limit remains the one that
// applied when Process was highest.
func (m *Memory) Raise(other *Memory) {
	if other.Process > m.Process {
		m.Process = other.Process
		m.Limit = other.Limit
	}
	if other.MaxUtilization > m.MaxUtilization {
		m.MaxUtilization = other.MaxUtilization
		m.Worker = other.Worker
	}

	m.Managed = max(m.Managed, other.Managed)
	m.Spilled = max(m.Spilled, other.Spilled)
}

func (m *Memory) isNear(other *Memory) bool {
	change := max(m.Process-other.Process, other.Process-m.Process, m.Managed-other.Managed, other.Managed-m.Managed,
		m.Spilled-other.Spilled, other.Spilled-m.Spilled)
	return float64(change) < max(memoryNoise*float64(m.Process), minMemoryChange) && m.Limit == other.Limit &&
		(m.Spilled == 0) == (other.Spilled == 0) && math.Abs(m.MaxUtilization-other.MaxUtilization) < memoryNoise
}

// MemoryStep holds the highest values of a period.
type MemoryStep struct {
	Start, End int64 // Unix seconds
	Memory
}

// memorySeries is a contiguous sequence of steps. It is separate from the timeline, which
// collapses idle periods, because that is when results are released or scattered.
type memorySeries struct {
	steps   []MemoryStep
	first   Memory // the first sample of the last step
	steady  bool   // all samples of the last step are near the first
	changes uint64
}

// SampleMemory records the current memory use.
func (h *History) SampleMemory(now time.Time, m *Memory) {
	s := &h.memory
	second := now.Unix()
	if n := len(s.steps); n > 0 {
		last := &s.steps[n-1]
		s.steady = s.steady && s.first.isNear(m)
		if s.steady || second <= last.Start {
			last.End = max(last.End, second+1)
			last.Raise(m)
			return
		}
		last.End = second
	}

	if len(s.steps) >= maxMemorySteps {
		s.downsample()
	}

	s.steps = append(s.steps, MemoryStep{second, second + 1, *m})
	s.first = *m
	s.steady = true
	s.changes++
}

// downsample merges old steps that lie in the same interval of a grid. Merging pairs instead
// would stretch a short peak over the long idle period next to it.
func (s *memorySeries) downsample() {
	for width := int64(2); len(s.steps) > maxMemorySteps*3/4; width *= 2 {
		old := len(s.steps) - maxMemorySteps/2
		kept := 0
		for _, next := range s.steps[1:old] {
			if step := &s.steps[kept]; step.Start/width == (next.End-1)/width {
				step.End = next.End
				step.Raise(&next.Memory)
			} else {
				kept++
				s.steps[kept] = next
			}
		}
		s.steps = slices.Delete(s.steps, kept+1, old)
	}
}

// MemoryChanges returns a counter that increases whenever memory use changes noticeably.
func (h *History) MemoryChanges() uint64 { return h.memory.changes }

// MemorySteps returns a copy of the steps between two Unix times, cut to that period, and their peak.
func (h *History) MemorySteps(from, to int64) (steps []MemoryStep, peak Memory) {
	all := h.memory.steps
	for _, s := range all[sort.Search(len(all), func(i int) bool { return all[i].End > from }):] {
		s.Start = max(s.Start, from)
		s.End = min(s.End, to)
		if s.Start >= s.End {
			break
		}
		steps = append(steps, s)
		peak.Raise(&s.Memory)
	}
	return steps, peak
}
