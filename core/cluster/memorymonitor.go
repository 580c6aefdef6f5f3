package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/helper/units"
)

// defaultMonitorInterval matches Dask's distributed.worker.memory.monitor-interval.
const defaultMonitorInterval = 100 * time.Millisecond

const (
	// descendantsInterval is how often a worker's descendants are measured, which is
	// slower than measuring the worker alone.
	descendantsInterval = time.Second

	// descendantsGrace is how long a worker and its descendants may exceed the limit
	// together. A healthy worker kills its children before then.
	descendantsGrace = 3 * time.Second
)

// memoryMonitor terminates worker processes that exceed their memory limit, before the
// system runs out of memory and kills an unrelated process. The worker's supervisor then
// restarts it. It is safe for concurrent use.
type memoryMonitor struct {
	log         hclog.Logger
	sample      func(pid int) (int64, error)
	descendants func(pid int) []int // lists a process's children, recursively
}

// newMemoryMonitor returns a memoryMonitor that logs the processes it terminates to l.
func newMemoryMonitor(l hclog.Logger) *memoryMonitor {
	return &memoryMonitor{log: l, sample: sysusage.Memory, descendants: sysusage.DescendantsWithoutCommands}
}

// Watch polls a process's memory until ctx is done. The first time the limit is
// exceeded, Watch calls end(false) to ask the process to exit. The second time, it calls
// end(true) to kill the process and returns, because a task can block the exit while
// continuing to allocate. Descendant processes also count toward the limit, but may
// exceed it for a few seconds. Command tasks do not count, since terminating the worker
// would also kill its other commands.
func (m *memoryMonitor) Watch(ctx context.Context, p plugins.WatchedProcess, end func(kill bool)) {
	if p.Limit <= 0 || !(p.Terminate > 0) {
		return
	}

	if p.Interval <= 0 {
		p.Interval = defaultMonitorInterval
	}

	tick := time.NewTicker(p.Interval)
	defer tick.Stop()

	terminating := false
	var descendants descendantsWatch
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}

		used, err := m.sample(p.Pid)
		if err != nil {
			continue // the process just exited, so ctx is about to be cancelled
		}

		if float64(used) <= p.Terminate*float64(p.Limit) {
			used = descendants.exceeded(m, p, used)
			if used == 0 {
				continue
			}
		}

		if terminating {
			m.warn("worker process still exceeds its memory limit, killing it", p, used)
			end(true)
			return
		}

		terminating = true
		m.warn("worker process exceeded its memory limit, terminating it", p, used)
		end(false)
	}
}

// descendantsWatch is the state that Watch keeps for a worker's descendants.
type descendantsWatch struct {
	next  time.Time // time of the next measurement
	since time.Time // when the limit was first exceeded; zero if within the limit
}

// exceeded returns the combined memory of the worker and its descendants if it has been
// over the limit for too long, and 0 otherwise. workerMemory is the memory of the
// worker process alone.
func (d *descendantsWatch) exceeded(m *memoryMonitor, p plugins.WatchedProcess, workerMemory int64) int64 {
	now := time.Now()
	if now.Before(d.next) {
		return 0
	}
	d.next = now.Add(descendantsInterval)

	total := workerMemory
	for _, pid := range m.descendants(p.Pid) {
		if used, err := m.sample(pid); err == nil {
			total += used
		}
	}

	switch {
	case float64(total) <= p.Terminate*float64(p.Limit):
		d.since = time.Time{}
	case d.since.IsZero():
		d.since = now
	case now.Sub(d.since) >= descendantsGrace:
		return total
	}

	return 0
}

func (m *memoryMonitor) warn(message string, p plugins.WatchedProcess, used int64) {
	m.log.Warn(message, "worker", p.Worker, "pid", p.Pid,
		"resident", units.FormatBytes(used), "limit", units.FormatBytes(p.Limit),
		"used", percent(float64(used)/float64(p.Limit)), "allowed", percent(p.Terminate))
}

func percent(part float64) string { return fmt.Sprintf("%.0f%%", 100*part) }
