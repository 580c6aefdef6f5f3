// Package memoryuse breaks worker memory down into the same categories as Dask.
package memoryuse

import (
	"slices"
	"time"
)

// Use is a worker's memory usage in bytes, broken down as in Dask. Process is the sum of
// Managed, UnmanagedOld and UnmanagedRecent.
type Use struct {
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
func (u Use) Unmanaged() int64 { return u.UnmanagedOld + u.UnmanagedRecent }

// Optimistic returns the process memory excluding UnmanagedRecent, which may be released soon.
func (u Use) Optimistic() int64 { return u.Managed + u.UnmanagedOld }

// ManagedTotal returns the size of all results, in memory and on disk.
func (u Use) ManagedTotal() int64 { return u.Managed + u.Spilled }

// Measures lists the names accepted by Use.Measure.
var Measures = []string{
	"process", "managed", "managed_total", "spilled", "unmanaged", "unmanaged_old", "unmanaged_recent", "optimistic",
}

// Measure returns the measure with the given Dask name, such as "optimistic". It returns
// false if the name is unknown.
func (u Use) Measure(name string) (int64, bool) {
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

// IsMeasure reports whether Use.Measure accepts name.
func IsMeasure(name string) bool {
	_, ok := Use{}.Measure(name)
	return ok
}

// RecentMinimum tracks the minimum over a sliding time window. It discards any sample
// that is followed by a smaller one, since that sample can never be the minimum again.
type RecentMinimum struct{ samples []sample }

type sample struct {
	at time.Time
	n  int64
}

// Add adds a sample and discards samples older than keep.
func (s *RecentMinimum) Add(at time.Time, n int64, keep time.Duration) {
	s.samples = slices.DeleteFunc(s.samples, func(x sample) bool { return x.n >= n || at.Sub(x.at) > keep })
	s.samples = append(s.samples, sample{at, n})
}

// Value returns the current minimum, or 0 if there are no samples.
func (s *RecentMinimum) Value() int64 {
	if len(s.samples) == 0 {
		return 0
	}
	return s.samples[0].n
}
