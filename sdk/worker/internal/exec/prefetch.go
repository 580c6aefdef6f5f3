package exec

import "cmp"

// Queuing a task takes about a microsecond and waking a slot takes several, so very short
// tasks are submitted to the executor in batches.
const (
	prefetchSeconds = 200e-6 // default amount of work to queue beyond the running tasks
	maxPrefetch     = 64     // tasks per slot
	tasksPerUpdate  = 32
)

// A PrefetchTuner uses the average task duration to decide how many tasks to queue in the
// executor beyond those that have a slot.
type PrefetchTuner struct {
	// Seconds is the amount of work to queue beyond the running tasks. It should scale
	// with the cost of starting a task. The default is 200 µs.
	Seconds float64

	mean     float64 // seconds
	measured int     // tasks since the last update
	prefetch int
}

// Add records a task that ran for the given duration.
func (p *PrefetchTuner) Add(seconds float64) {
	seconds = max(seconds, 1e-7)
	if p.measured == 0 {
		p.mean = seconds
	}
	p.mean += (seconds - p.mean) / 16
	p.measured++
}

// AddReturned records a task that a program host returned because it waited too long
// behind others. Prefetching stops until subsequent tasks prove short.
func (p *PrefetchTuner) AddReturned() {
	p.mean = max(p.mean, 2*p.seconds())
	p.measured = tasksPerUpdate
}

// Update returns the number of tasks to prefetch for the given slot count and reports
// whether it changed.
func (p *PrefetchTuner) Update(slots int) (prefetch int, changed bool) {
	if p.measured < tasksPerUpdate {
		return 0, false
	}

	p.measured = 1 // 0 would reset the average
	prefetch = slots * int(min(p.seconds()/p.mean, maxPrefetch))
	changed = prefetch != p.prefetch
	p.prefetch = prefetch
	return prefetch, changed
}

func (p *PrefetchTuner) seconds() float64 { return cmp.Or(p.Seconds, prefetchSeconds) }
