package state

import (
	"math"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// This file computes Dask's adaptive target for the whole cluster. pool_load.go does the same for each pool.

const (
	// DefaultTargetDuration is how quickly adaptive scaling aims to finish the current
	// workload. It matches Dask's default.
	DefaultTargetDuration = 5 * time.Second

	// maxSampledTasks is the number of ready tasks sampled to estimate their average duration.
	maxSampledTasks = 100

	// scaleUpMemoryFraction is the fraction of total worker memory above which the
	// cluster scales up.
	scaleUpMemoryFraction = 0.6
)

// scaling computes how many workers the current workload needs and which workers can be
// closed. It is read-only: the scaling decisions are made by package
// core/cluster/adaptive or by a Dask cluster. It gets the ready tasks and their estimated
// durations from placement.
type scaling struct {
	*shared
	placement *placement
	shuffles  *shuffleIndex // workers in a shuffle must not be closed
}

// AdaptiveTarget returns the number of workers needed to finish the current workload
// within duration and to hold its results. A zero duration means DefaultTargetDuration.
// If the target is below the current count, [Machine.WorkersToClose] selects the workers
// to close.
func (m *Machine) AdaptiveTarget(duration time.Duration) int {
	if duration <= 0 {
		duration = DefaultTargetDuration
	}

	m.countBatchBacklogs()
	n := len(m.workers.list)
	target := max(m.scaling.targetByWork(duration.Seconds()), m.scaling.targetByMemory())
	target = max(target, m.scaling.countEnvironments(m.workers.list, func(*restrictions) bool { return true }))
	if m.recovery != nil { // the workload is unknown until the workers have reported
		return max(target, n+len(m.workers.awaited))
	}

	// Shrink only by as many workers as can be closed without losing work.
	if target < n {
		return n - len(m.WorkersToClose(ScaleDown{N: -1}))
	}
	return target
}

// targetByWork returns the worker count implied by the estimated seconds of work, capped
// at the threads that the tasks can use.
func (s *scaling) targetByWork(duration float64) int {
	ready := s.tasks.counts[Queued] + s.tasks.counts[NoWorker]
	for _, rs := range s.placement.restrictions {
		ready += rs.batchBacklog
	}

	work := s.workers.occupancy() + s.waitingWork(ready)
	for _, w := range s.workers.list {
		work += w.unsubmittedSeconds()
	}
	threads := math.Ceil(work / duration)
	if !(threads < math.MaxInt32) {
		threads = math.MaxInt32
	}

	// More threads than the tasks can occupy would not finish them sooner.
	most := ready + s.tasks.counts[Processing]
	for _, rs := range s.placement.restrictions {
		most += (rs.queue.length + rs.unrunnable + rs.batchBacklog) * (rs.threads - 1)
	}

	for _, w := range s.workers.list {
		most += w.extraSlots
	}

	threads = min(threads, float64(most))
	if n := len(s.workers.list); n > 0 {
		return int(math.Ceil(threads / float64(s.workers.threads) * float64(n)))
	}

	if ready > 0 {
		return min(max(int(threads), 1), ready)
	}

	return int(threads)
}

// waitingWork estimates the total run time, in seconds, of the queued and no-worker tasks.
func (s *scaling) waitingWork(ready int) float64 {
	sampled := 0
	sum := 0.0
	sample := func(t *task) bool {
		sum += t.threadSeconds(s.placement.estimateSeconds(t) + t.unsubmittedSeconds())
		sampled++
		return sampled < maxSampledTasks
	}
	for _, rs := range s.placement.queues {
		if sampled < maxSampledTasks {
			rs.queue.eachWhile(sample)
		}
	}

	if sampled < maxSampledTasks {
		s.placement.unrunnable.eachWhile(sample)
	}

	if sampled == 0 {
		return 0
	}
	return sum / float64(sampled) * float64(ready)
}

// unsubmittedAnnotation holds the seconds of work that a client holds back until the task has finished. A stream
// submits only a few tasks at a time, which would otherwise look like too little work for another worker.
const unsubmittedAnnotation = "gdask_unsubmitted_seconds"

func (t *task) unsubmittedSeconds() float64 {
	value, ok := t.annotation(unsubmittedAnnotation)
	if !ok {
		return 0
	}

	seconds, _, _ := msgp.ReadUint32Bytes(value.Raw) // any other value counts as none
	return float64(seconds)
}

func (w *worker) unsubmittedSeconds() (sum float64) {
	for _, t := range w.processing {
		if !t.is(flagSeceded) {
			sum += t.threadSeconds(t.unsubmittedSeconds())
		}
	}
	return sum
}

// targetByMemory returns twice the current worker count if worker memory is nearly full,
// and 0 otherwise.
func (s *scaling) targetByMemory() int {
	limit, used := 0.0, 0.0
	for _, w := range s.workers.list {
		limit += float64(w.registration.MemoryLimit)
		used += float64(w.nbytes)
	}

	if limit > 0 && used > scaleUpMemoryFraction*limit {
		return 2 * len(s.workers.list)
	}
	return 0
}
