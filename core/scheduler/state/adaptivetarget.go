package state

import (
	"cmp"
	"math"
	"slices"
	"time"
)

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
	m.countBacklogs()
	n := len(m.workers.list)
	target := max(m.scaling.targetByWork(duration.Seconds()), m.scaling.targetByMemory())
	if m.recovery != nil { // the workload is unknown until the workers have reported
		return max(target, n+len(m.recovery.absent))
	}
	if target < n {
		return n - len(m.WorkersToClose(ScaleDown{N: -1}))
	}
	return target
}

// targetByWork returns the worker count implied by the estimated seconds of work, capped
// at the threads that the tasks can use.
func (s *scaling) targetByWork(duration float64) int {
	ready := s.tasks.counts[Queued] + s.tasks.counts[NoWorker]
	for _, l := range s.placement.restrictions {
		ready += l.backlog
	}
	work := s.workers.occupancy() + s.waitingWork(ready)
	threads := math.Ceil(work / duration)
	if !(threads < math.MaxInt32) {
		threads = math.MaxInt32
	}
	most := ready + s.tasks.counts[Processing]
	for _, l := range s.placement.restrictions {
		most += (l.queue.length + l.unrunnable + l.backlog) * (l.threads - 1)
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
	sampled, sum := 0, 0.0
	sample := func(t *task) bool {
		sum += t.work(s.placement.estimateSeconds(t))
		sampled++
		return sampled < maxSampledTasks
	}
	for _, l := range s.placement.queues {
		if sampled < maxSampledTasks {
			l.queue.eachWhile(sample)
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

// ScaleDown holds the options for [Machine.WorkersToClose].
type ScaleDown struct {
	// N is the number of workers to close. A negative value closes every idle worker
	// whose memory is not needed to hold results.
	N int
	// Minimum is the minimum number of workers to keep.
	Minimum int
	// MemoryRatio is the required ratio of the remaining workers' memory to the size of
	// the results. It applies only if N is negative, and defaults to 2.
	MemoryRatio float64
	// Valid lists the addresses of the workers that may be closed; nil allows any worker.
	// Ties are broken in favor of closing earlier entries.
	Valid []string
	// Group maps a worker to a group name, such as its host. Workers in a group are
	// closed together or not at all. If Group is nil, workers are closed individually.
	Group func(WorkerInfo) string
}

// WorkersToClose returns the workers that are cheapest to close: idle workers first, then
// those closest to finishing, with ties going to the worker that holds less data. It
// skips workers that have long-running tasks or participate in a shuffle, since that work
// would have to restart, and workers that host actors, whose state would be lost.
func (m *Machine) WorkersToClose(options ScaleDown) (addresses []string) {
	if options.N == 0 || options.N < 0 && m.recovery != nil { // workers only look idle during a recovery
		return nil
	}
	if !(options.MemoryRatio > 0) {
		options.MemoryRatio = 2
	}
	budget := memoryBudgetOf(m.workers.list)
	for _, w := range m.workers.list {
		budget.needed += float64(w.nbytes) * options.MemoryRatio
	}
	for _, g := range m.scaling.closeGroups(options) {
		n := len(addresses) + len(g.workers)
		if options.N >= 0 && n > options.N || len(m.workers.list)-n < options.Minimum {
			break
		}
		budget.subtract(memoryBudgetOf(g.workers))
		if options.N < 0 && (g.cost.busy > 0 || !budget.isSufficient()) {
			break
		}
		for _, w := range g.workers {
			addresses = append(addresses, w.address)
		}
	}
	return addresses
}

// closeGroup is a group of workers that are closed together.
type closeGroup struct {
	workers []*worker
	cost    struct {
		busy      int     // number of workers with tasks
		occupancy float64 // highest occupancy of any member, in seconds per thread
		nbytes    int64
	}
}

// closeGroups returns the groups of workers that can be closed, cheapest first.
func (s *scaling) closeGroups(options ScaleDown) []*closeGroup {
	var groups []*closeGroup
	byName := map[string]*closeGroup{}
	valid := make(map[string]int, len(options.Valid)) // 1-based positions
	for i, a := range options.Valid {
		valid[a] = i + 1
	}
	for _, w := range s.workers.list {
		name := w.address
		if options.Group != nil {
			name = options.Group(w.info())
		}
		g := byName[name]
		if g == nil {
			g = &closeGroup{}
			byName[name] = g
			groups = append(groups, g)
		}
		// When a fixed number must close, workers that just joined are eligible too.
		// Otherwise a worker that holds results would have to transfer them to the new
		// one.
		canEnd := w.isStaying() || w.status == statusInit && options.N > 0
		if (options.Valid == nil || valid[w.address] > 0) && w.seceded == 0 && w.actors == 0 && !s.shuffles.includes(w) && canEnd {
			g.add(w)
		}
	}
	groups = slices.DeleteFunc(groups, func(g *closeGroup) bool { return len(g.workers) == 0 })
	slices.SortStableFunc(groups, func(a, b *closeGroup) int {
		return cmp.Or(compareCloseCost(a, b), cmp.Compare(valid[a.workers[0].address], valid[b.workers[0].address]))
	})
	return groups
}

func (g *closeGroup) add(w *worker) {
	g.workers = append(g.workers, w)
	g.cost.busy += min(len(w.processing), 1)
	g.cost.occupancy = max(g.cost.occupancy, w.occupancy/float64(w.nthreads))
	g.cost.nbytes += w.nbytes
}

// memoryBudget compares the memory limits of a set of workers with the memory needed for
// results.
type memoryBudget struct {
	workers, unlimited int
	bytes, needed      float64
}

func memoryBudgetOf(ws []*worker) (r memoryBudget) {
	r.workers = len(ws)
	for _, w := range ws {
		if w.registration.MemoryLimit <= 0 {
			r.unlimited++ // counts as infinite memory
		}
		r.bytes += float64(max(w.registration.MemoryLimit, 0))
	}
	return r
}

func (r *memoryBudget) subtract(o memoryBudget) {
	r.workers -= o.workers
	r.unlimited -= o.unlimited
	r.bytes -= o.bytes
}

// isSufficient reports whether the results fit in the budget.
func (r *memoryBudget) isSufficient() bool {
	return r.unlimited > 0 || r.bytes >= r.needed && (r.workers > 0 || r.needed == 0)
}

func compareCloseCost(a, b *closeGroup) int {
	return cmp.Or(
		cmp.Compare(min(a.cost.busy, 1), min(b.cost.busy, 1)),
		cmp.Compare(a.cost.occupancy, b.cost.occupancy), // 0 for idle workers
		cmp.Compare(a.cost.nbytes, b.cost.nbytes),
	)
}
