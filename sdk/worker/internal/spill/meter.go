package spill

import (
	"sync/atomic"
	"time"
)

type activity int

const (
	diskRead activity = iota
	diskWrite
	serialize
	deserialize
	compress
	decompress
	numActivities
)

// activityNames holds Dask's name for each activity.
var activityNames = [numActivities]string{"disk-read", "disk-write", "serialize", "deserialize", "compress", "decompress"}

// meter accumulates the count, bytes and duration of each activity.
type meter struct {
	sums [numActivities]struct{ count, bytes, nanoseconds atomic.Int64 }
}

func (m *meter) add(a activity, bytes int64, took time.Duration) {
	s := &m.sums[a]
	s.count.Add(1)
	s.bytes.Add(bytes)
	s.nanoseconds.Add(int64(took))
}

// ActivityStats holds the totals for one activity since the worker started.
type ActivityStats struct {
	Activity     string // Dask's name: disk-read, disk-write, serialize, deserialize, compress or decompress
	Count, Bytes int64
	Duration     time.Duration
}

func (m *meter) stats() []ActivityStats {
	all := make([]ActivityStats, numActivities)
	for a := range all {
		s := &m.sums[a]
		all[a] = ActivityStats{
			Activity: activityNames[a],
			Count:    s.count.Load(),
			Bytes:    s.bytes.Load(),
			Duration: time.Duration(s.nanoseconds.Load()),
		}
	}
	return all
}
