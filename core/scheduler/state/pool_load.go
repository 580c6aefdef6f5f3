package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// This file divides the running and waiting tasks among the pools, so that each pool can decide how many workers it
// needs.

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
	// by ascending memory limit and then bytes held.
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

	m.countBatchBacklogs()
	groups := m.scaling.waitingGroups()
	for i, p := range m.workers.pools {
		m.scaling.discountExpiring(p, groups, &loads[i])
	}

	for i := range groups {
		if g := &groups[i]; len(g.pools) > 0 {
			m.scaling.divideWaiting(g, loads)
		}
	}

	for i, p := range m.workers.pools {
		isFirstChoice := func(rs *restrictions) bool {
			return slices.IndexFunc(m.workers.pools, func(o *workerPool) bool { return o.mayRun(rs) }) == i
		}
		if n := m.scaling.countEnvironments(p.members, isFirstChoice); n > 1 {
			loads[i].Workers = max(loads[i].Workers, float64(n))
		}
		m.addRetries(p, &loads[i])
	}

	if text := m.scaling.describeUnsuited(groups); text != "" {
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
func (s *scaling) discountExpiring(p *workerPool, groups []waitingGroup, load *PoolLoad) {
	closable := setOf(load.Closable)
	adopted := setOf(p.Adopted)

	for _, name := range p.Workers {
		w := s.workers.byName[name]
		needsNew := func(g waitingGroup) bool {
			rs := g.restrictions
			return (rs.timeLimit > w.secondsLeft || (!rs.hasResources(w) && adopted[name])) && p.mayRun(rs)
		}
		if w == nil || !w.isStaying() || !slices.ContainsFunc(groups, needsNew) {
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
	threads := min((w.occupancy+w.unsubmittedSeconds())/duration, float64(w.usedSlots()))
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
		return cmp.Or(
			compareMemoryLimits(a, b),
			cmp.Compare(min(len(a.hasWhat), 1), min(len(b.hasWhat), 1)),
			cmp.Compare(a.nbytes, b.nbytes),
			cmp.Compare(b.health.streak, a.health.streak),
		)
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

	moved := 0 // results of the workers so far, for which even an empty worker may be needed
	for _, w := range idle {
		moved += len(w.hasWhat)
		one := memoryBudgetOf([]*worker{w})
		pool.subtract(one)
		cluster.subtract(one)

		// Results stay within the pool while it has workers. Those of its last worker go to the other pools.
		overfillsPool := pool.workers > 0 && moved > 0 && !pool.isSufficient()
		overfillsCluster := pool.workers == 0 && (cluster.workers == 0 || !cluster.isSufficient())
		if results > 0 && (overfillsPool || overfillsCluster) {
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
	tasks   int     // number of tasks not yet attributed to a pool
	seconds float64 // expected duration per task
	pools   []int   // indexes of the pools that could run the tasks
}

// waitingGroups groups the tasks that are waiting for a worker by their restrictions.
// Groups with the fewest eligible pools come first, because the rest have more
// alternatives.
func (s *scaling) waitingGroups() (groups []waitingGroup) {
	byRestrictions := map[*restrictions]*meanSeconds{}
	sample := func(t *task) bool {
		mean := byRestrictions[t.restrictions]
		if mean == nil {
			mean = &meanSeconds{}
			byRestrictions[t.restrictions] = mean
		}

		mean.sum += s.placement.estimateSeconds(t) + t.unsubmittedSeconds()
		mean.count++
		return mean.count < maxSampledTasks
	}

	for _, rs := range s.placement.queues {
		rs.queue.eachWhile(sample)
	}

	looked := 0
	s.placement.unrunnable.eachWhile(func(t *task) bool {
		sample(t)
		looked++
		return looked < 100*maxSampledTasks
	})

	for rs, mean := range byRestrictions {
		g := waitingGroup{
			restrictions: rs,
			tasks:        rs.queue.length + rs.unrunnable + rs.batchBacklog,
			seconds:      mean.sum / float64(mean.count),
		}
		for i, p := range s.workers.pools {
			if p.mayRun(rs) {
				g.pools = append(g.pools, i)
			}
		}
		groups = append(groups, g)
	}

	slices.SortFunc(groups, func(a, b waitingGroup) int {
		return cmp.Or(cmp.Compare(len(a.pools), len(b.pools)), strings.Compare(a.id, b.id))
	})

	return groups
}

type meanSeconds struct {
	sum   float64
	count int
}

// divideWaiting distributes waiting tasks among their eligible pools. Any overflow is
// attributed to the first pool.
func (s *scaling) divideWaiting(g *waitingGroup, loads []PoolLoad) {
	// Fill the workers that the pools already have before letting any pool grow.
	for _, mayGrow := range []bool{false, true} {
		for _, i := range g.pools {
			p := s.workers.pools[i]
			room := len(p.Workers)
			if mayGrow {
				room = p.Maximum
			}
			if free := float64(room) - loads[i].Workers; free > 0 {
				g.countFor(p, &loads[i], int(min(free/g.workerFraction(p)+1e-9, float64(g.tasks))))
			}
		}
	}
	g.countFor(s.workers.pools[g.pools[0]], &loads[g.pools[0]], g.tasks)
}

// workerFraction returns the fraction of a worker needed to finish one task within the
// target duration.
func (g *waitingGroup) workerFraction(p *workerPool) float64 {
	return max(min(g.seconds/p.targetSeconds(), 1), 1e-9) / p.taskConcurrency(g.restrictions)
}

// countFor moves n tasks from g to the load of pool p.
func (g *waitingGroup) countFor(p *workerPool, load *PoolLoad, n int) {
	g.tasks -= n
	load.Waiting += n
	load.Workers += float64(n) * g.workerFraction(p)
	load.Seconds += float64(n) * g.seconds / p.taskConcurrency(g.restrictions)
}

// describeUnsuited describes the first group of tasks that no pool can run.
func (s *scaling) describeUnsuited(groups []waitingGroup) string {
	for _, g := range groups {
		if len(g.pools) == 0 && g.tasks > 0 {
			var next []*worker
			for _, p := range s.workers.pools {
				next = append(next, p.next)
			}

			if shortage := g.describeShortage(next); shortage != "" {
				return g.describeRequirements() + ", but " + shortage
			}
			return g.describeRequirements()
		}
	}
	return ""
}
