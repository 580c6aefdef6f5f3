package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// PoolLoad is the workload attributed to a pool. A task that several pools could run is
// attributed to only one: preferably a pool whose existing workers have capacity for it,
// otherwise the first pool that can still grow.
type PoolLoad struct {
	// Workers is the number of workers needed to finish the workload within the target duration.
	Workers float64

	// Waiting is the number of tasks waiting for a worker, and Running the number
	// assigned to the pool's workers.
	Waiting, Running int

	// Seconds is the time that a single worker would need to run all of the tasks.
	Seconds float64

	// Joined is the number of workers that have joined and are not being retired.
	Joined int

	// Nbytes is the total size of the results on workers that have a memory limit, and
	// MemoryLimit is the sum of those limits.
	Nbytes, MemoryLimit int64

	// Idle is the number of workers without tasks.
	Idle int

	// Closable holds the names of the idle workers whose results fit elsewhere, ordered
	// by ascending bytes held.
	Closable []string

	// Expiring holds the closable workers that will stop too soon, or are too small, for waiting
	// tasks that a new worker could run.
	Expiring []string

	// Others holds the names of the remaining joined workers, ordered by how soon they
	// will be free.
	Others []string

	// Unsuited describes the waiting tasks that no pool can run. It is empty if there are none.
	Unsuited string

	// FailingHosts holds the hosts that new workers should avoid, because tasks fail there.
	FailingHosts []string

	// Revivals changes whenever the pool should forget its failures: a batch that it suits was
	// submitted or retried, or one of its workers died while it had tasks.
	Revivals int
}

// PoolLoads returns the load of each pool, in the order of the latest SetWorkerPools
// event. If mayClose is not nil, only workers with those addresses are reported as
// closable.
func (m *Machine) PoolLoads(mayClose []string) []PoolLoad {
	loads := make([]PoolLoad, len(m.workers.pools))
	for i, p := range m.workers.pools {
		loads[i] = m.scaling.runningLoad(p, mayClose)
		loads[i].Revivals = p.revivals
		m.addInterruptedRuns(p, &loads[i])
	}

	m.countBacklogs()
	kinds := m.scaling.waitingGroups()
	for i, p := range m.workers.pools {
		m.scaling.discountExpiring(p, kinds, &loads[i])
	}

	for i := range kinds {
		if k := &kinds[i]; len(k.pools) > 0 {
			m.scaling.divideWaiting(k, loads)
		}
	}

	for i, p := range m.workers.pools {
		isFirstChoice := func(l *restrictions) bool {
			return slices.IndexFunc(m.workers.pools, func(o *workerPool) bool { return o.mayRun(l) }) == i
		}
		if n := m.scaling.countEnvironments(p.members, isFirstChoice); n > 1 {
			loads[i].Workers = max(loads[i].Workers, float64(n))
		}
		m.addRetries(p, &loads[i])
	}

	if text := m.scaling.describeUnsuited(kinds); text != "" {
		for i := range loads {
			loads[i].Unsuited = text
		}
	}
	return loads
}

// addInterruptedRuns counts the batch tasks that are about to need another worker. Otherwise the
// pool would cancel the job that it has queued for them.
func (m *Machine) addInterruptedRuns(p *workerPool, load *PoolLoad) {
	add := func(w *worker, threads int) {
		if w.inPool && w.poolName == p.Name {
			load.Running++
			load.Workers += float64(threads) / float64(w.nthreads)
		}
	}

	for _, r := range m.stops.sorted() {
		if !r.Started.IsZero() {
			add(r.worker, r.threads)
		}
	}
	for _, w := range m.workers.list {
		if w.isStaying() {
			continue
		}

		for _, t := range w.processing {
			if t.hasStarted() {
				add(w, t.restrictions.threads)
			}
		}
	}
}

// discountExpiring finds the pool's workers that lack only the time for waiting tasks, or were
// adopted and are too small for them. Such a worker is replaced if it is idle, and otherwise
// counts as fully used.
func (s *scaling) discountExpiring(p *workerPool, kinds []waitingGroup, load *PoolLoad) {
	closable := setOf(load.Closable)
	adopted := setOf(p.Adopted)

	for _, name := range p.Workers {
		w := s.workers.byName[name]
		needsNew := func(k waitingGroup) bool {
			l := k.restrictions
			return (l.seconds > w.secondsLeft || (!l.hasResources(w) && adopted[name])) && p.mayRun(l)
		}
		if w == nil || !w.isStaying() || !slices.ContainsFunc(kinds, needsNew) {
			continue
		}

		if closable[name] {
			load.Expiring = append(load.Expiring, name)
		} else {
			load.Workers += max(1-w.load(p.targetSeconds()), 0)
		}
	}
}

// runningLoad returns the load of a pool, excluding waiting tasks.
func (s *scaling) runningLoad(p *workerPool, mayClose []string) (load PoolLoad) {
	allowed := setOf(mayClose)

	var all, idle []*worker
	for _, name := range p.Workers {
		w := s.workers.byName[name]
		if w == nil || (!w.isStaying() && w.duty != Starting) {
			continue
		}

		all = append(all, w)
		load.Running += len(w.processing)
		load.Seconds += w.occupancy / float64(w.nthreads)
		load.Workers += w.load(p.targetSeconds())

		if limit := w.registration.MemoryLimit; limit > 0 {
			load.MemoryLimit += limit
			load.Nbytes += w.nbytes
		}
		if w.isStaying() && w.contact == Connected && len(w.processing) == 0 && w.actors == 0 && w.incomingBytes == 0 &&
			!s.shuffles.includes(w) && (mayClose == nil || allowed[w.address]) {
			idle = append(idle, w)
		}
	}

	load.Joined = len(all)
	load.Idle = len(idle)
	load.Closable = s.closable(all, idle)

	slices.SortStableFunc(all, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(a.seceded+a.actors, b.seceded+b.actors),
			cmp.Compare(a.occupancy/float64(a.nthreads), b.occupancy/float64(b.nthreads)))
	})

	closable := setOf(load.Closable)
	for _, w := range all {
		if !closable[w.registration.Name] {
			load.Others = append(load.Others, w.registration.Name)
		}
	}

	return load
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// load returns the fraction of w needed to finish its tasks within duration seconds. A
// value above 1 means that the tasks need more than one worker.
func (w *worker) load(duration float64) float64 {
	threads := min(w.occupancy/duration, float64(w.usedSlots()))
	part := threads / float64(w.nthreads)
	for r, used := range w.usedResources {
		if total := w.offers(r); total > 0 && r != wire.ThreadsResource {
			part = max(part, min(threads, 1)*used/total)
		}
	}
	return part
}

// closable returns the names of the idle workers that can be closed, in order, while
// leaving the pool with twice the memory that its results need. The last worker can be
// closed only if other pools provide that memory.
func (s *scaling) closable(all, idle []*worker) (names []string) {
	slices.SortStableFunc(idle, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(min(len(a.hasWhat), 1), min(len(b.hasWhat), 1)), cmp.Compare(a.nbytes, b.nbytes),
			cmp.Compare(b.health.streak, a.health.streak))
	})

	pool, cluster := memoryBudgetOf(all), memoryBudgetOf(s.remaining())
	results := 0
	for _, w := range s.workers.list {
		cluster.needed += 2 * float64(w.nbytes)
	}

	for _, w := range all {
		pool.needed += 2 * float64(w.nbytes)
		results += len(w.hasWhat)
	}

	for _, w := range idle {
		one := memoryBudgetOf([]*worker{w})
		pool.subtract(one)
		cluster.subtract(one)

		switch {
		case results == 0:
		case pool.workers > 0 && len(w.hasWhat) > 0 &&
			!pool.isSufficient(), pool.workers == 0 && (cluster.workers == 0 || !cluster.isSufficient()):
			return names
		}
		names = append(names, w.registration.Name)
	}

	return names
}

// remaining returns the workers that are not being stopped and can therefore take over results.
func (s *scaling) remaining() []*worker {
	ending := map[string]bool{}
	for _, p := range s.workers.pools {
		for _, name := range p.Ending {
			ending[name] = true
		}
	}

	return slices.DeleteFunc(slices.Clone(s.workers.list), func(w *worker) bool {
		return !w.isStaying() || ending[w.registration.Name]
	})
}

// waitingGroup is a set of waiting tasks with the same restrictions.
type waitingGroup struct {
	*restrictions
	tasks   int
	seconds float64 // expected duration per task
	pools   []int   // indexes of the pools that could run the tasks
}

// waitingGroups groups the tasks that are waiting for a worker by their restrictions.
// Groups with the fewest eligible pools come first, because the rest have more
// alternatives.
func (s *scaling) waitingGroups() (kinds []waitingGroup) {
	byRestrictions := map[*restrictions]*meanSeconds{}
	sample := func(t *task) bool {
		mean := byRestrictions[t.restrictions]
		if mean == nil {
			mean = &meanSeconds{}
			byRestrictions[t.restrictions] = mean
		}

		mean.sum += s.placement.estimateSeconds(t)
		mean.count++
		return mean.count < maxSampledTasks
	}

	for _, l := range s.placement.queues {
		l.queue.eachWhile(sample)
	}

	looked := 0
	s.placement.unrunnable.eachWhile(func(t *task) bool {
		sample(t)
		looked++
		return looked < 100*maxSampledTasks
	})

	for l, mean := range byRestrictions {
		k := waitingGroup{
			restrictions: l,
			tasks:        l.queue.length + l.unrunnable + l.backlog,
			seconds:      mean.sum / float64(mean.count),
		}
		for i, p := range s.workers.pools {
			if p.mayRun(l) {
				k.pools = append(k.pools, i)
			}
		}
		kinds = append(kinds, k)
	}

	slices.SortFunc(kinds, func(a, b waitingGroup) int {
		return cmp.Or(cmp.Compare(len(a.pools), len(b.pools)), strings.Compare(a.id, b.id))
	})

	return kinds
}

type meanSeconds struct {
	sum   float64
	count int
}

// divideWaiting distributes waiting tasks among their eligible pools. Any overflow is
// attributed to the first pool.
func (s *scaling) divideWaiting(k *waitingGroup, loads []PoolLoad) {
	for _, mayGrow := range []bool{false, true} {
		for _, i := range k.pools {
			p := s.workers.pools[i]
			room := len(p.Workers)
			if mayGrow {
				room = p.Maximum
			}
			if free := float64(room) - loads[i].Workers; free > 0 {
				k.countFor(p, &loads[i], int(min(free/k.workerFraction(p)+1e-9, float64(k.tasks))))
			}
		}
	}
	k.countFor(s.workers.pools[k.pools[0]], &loads[k.pools[0]], k.tasks)
}

// workerFraction returns the fraction of a worker needed to finish one task within the
// target duration.
func (k *waitingGroup) workerFraction(p *workerPool) float64 {
	return max(min(k.seconds/p.targetSeconds(), 1), 1e-9) / p.taskConcurrency(k.restrictions)
}

// countFor moves n tasks from k to the load of pool p.
func (k *waitingGroup) countFor(p *workerPool, load *PoolLoad, n int) {
	k.tasks -= n
	load.Waiting += n
	load.Workers += float64(n) * k.workerFraction(p)
	load.Seconds += float64(n) * k.seconds / p.taskConcurrency(k.restrictions)
}

// describeUnsuited describes the first group of tasks that no pool can run.
func (s *scaling) describeUnsuited(kinds []waitingGroup) string {
	for _, k := range kinds {
		if len(k.pools) == 0 && k.tasks > 0 {
			var next []*worker
			for _, p := range s.workers.pools {
				next = append(next, p.next)
			}

			if shortage := k.describeShortage(next); shortage != "" {
				return k.needs() + ", but " + shortage
			}
			return k.needs()
		}
	}
	return ""
}
