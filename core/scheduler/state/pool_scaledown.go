package state

import (
	"cmp"
	"math"
	"slices"
)

// This file chooses the workers to close when a cluster shrinks, like Dask's workers_to_close.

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

	// SmallestFirst closes workers with a lower memory limit before equally busy ones that hold less data.
	SmallestFirst bool

	// Group maps a worker to a group name, such as its host. Workers in a group are
	// closed together or not at all. If Group is nil, workers are closed individually.
	Group func(WorkerInfo) string
}

// WorkersToClose returns the workers that are cheapest to close: idle workers first, then
// those closest to finishing, with ties going to the worker that holds less data. It
// skips workers that have long-running tasks or participate in a shuffle, since that work
// would have to restart, and workers that host actors, whose state would be lost.
func (m *Machine) WorkersToClose(options ScaleDown) (addresses []string) {
	if options.N == 0 || (options.N < 0 && m.recovery != nil) { // workers only look idle during a recovery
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
		if (options.N >= 0 && n > options.N) || len(m.workers.list)-n < options.Minimum {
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
	storage := make([]closeGroup, len(s.workers.list))
	groups := make([]*closeGroup, 0, len(storage))
	byName := map[string]*closeGroup{}
	valid := make(map[string]int, len(options.Valid)) // 1-based positions
	for i, a := range options.Valid {
		valid[a] = i + 1
	}

	for i, w := range s.workers.list {
		g := &storage[i]
		if options.Group != nil {
			name := options.Group(w.info())
			g = cmp.Or(byName[name], g)
			byName[name] = g
		}
		if g == &storage[i] {
			groups = append(groups, g)
		}

		// When a fixed number must close, workers that just joined are eligible too.
		// Otherwise a worker that holds results would have to transfer them to the new
		// one.
		canEnd := w.isStaying() || (w.duty == Starting && options.N > 0)
		if (options.Valid == nil || valid[w.address] > 0) && w.seceded == 0 && w.actors == 0 &&
			!s.shuffles.includes(w) && canEnd && w.contact == Connected {
			g.add(w)
		}
	}

	groups = slices.DeleteFunc(groups, func(g *closeGroup) bool { return len(g.workers) == 0 })
	slices.SortStableFunc(groups, func(a, b *closeGroup) int {
		return cmp.Or(options.compareCost(a, b), cmp.Compare(valid[a.workers[0].address], valid[b.workers[0].address]))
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
	return r.unlimited > 0 || (r.bytes >= r.needed && (r.workers > 0 || r.needed == 0))
}

// compareMemoryLimits orders a pool's workers for closing. Those that were added to a local cluster
// have a smaller share of the machine's memory, and must not be the ones that remain.
func compareMemoryLimits(a, b *worker) int {
	return cmp.Compare(cmp.Or(a.registration.MemoryLimit, math.MaxInt64), cmp.Or(b.registration.MemoryLimit, math.MaxInt64))
}

func (o *ScaleDown) compareCost(a, b *closeGroup) int {
	bySize := 0
	if o.SmallestFirst {
		bySize = compareMemoryLimits(a.workers[0], b.workers[0])
	}

	return cmp.Or(
		cmp.Compare(min(a.cost.busy, 1), min(b.cost.busy, 1)),
		cmp.Compare(a.cost.occupancy, b.cost.occupancy), // 0 for idle workers
		bySize,
		cmp.Compare(a.cost.nbytes, b.cost.nbytes),
	)
}
