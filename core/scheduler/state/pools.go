package state

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/wire"
)

// WorkerPool describes a set of identical workers that a cluster starts and stops on demand.
type WorkerPool struct {
	Name string
	// Workers holds the names of the pool's workers, including any that have not joined yet.
	Workers []string
	// Ending holds the names of the workers that the pool is stopping. They must not
	// receive replicas, even if the machine has not seen them leave yet.
	Ending []string
	// Adopted holds the names of the workers whose jobs were submitted before a restart, and
	// may therefore be smaller than Next.
	Adopted []string
	// Next describes the next worker that the pool would start. Only Name, Host, Class,
	// NThreads, MemoryLimit, Lifetime and Resources are used. The program and platform are taken
	// from the pool's most recent worker; until one joins, they are assumed to suit every
	// task.
	Next AddWorker
	// AllCores means that the workers have a thread for each core of their machines, so that
	// Next.NThreads is a guess until one has joined.
	AllCores bool
	// Runtimes maps the runtimes that the pool's workers are expected to offer to their
	// JSON schemas, which are empty for built-in runtimes. It is nil if they are unknown.
	// What the pool's most recent worker announces takes precedence.
	Runtimes map[string]string
	// Maximum is the maximum size of the pool. Tasks that a future worker could run wait
	// instead of failing.
	Maximum int
	// TargetDuration is how quickly the current workload should finish. Zero means
	// DefaultTargetDuration.
	TargetDuration time.Duration
}

// SetWorkerPools declares which workers may still be started. It replaces all previous pools.
type SetWorkerPools struct{ Pools []WorkerPool }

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
}

// workerPool is a WorkerPool plus what the machine has learned about its workers.
type workerPool struct {
	WorkerPool
	next      *worker                        // stands for the workers that have not started
	newest    *AddWorker                     // registration of the most recent worker; nil if none has joined
	withdrawn map[string]runtimes.Withdrawal // runtimes that new workers would announce but fail to start

	newestAdopted bool // see WorkerPool.Adopted
}

func (e SetWorkerPools) apply(m *Machine) {
	old := m.workers.pools
	m.workers.pools = make([]*workerPool, len(e.Pools))
	changed := len(old) != len(e.Pools)
	for i, p := range e.Pools {
		n := &workerPool{WorkerPool: p, next: m.newWorker(p.Next), withdrawn: map[string]runtimes.Withdrawal{}}
		j := slices.IndexFunc(old, func(o *workerPool) bool { return o.Name == p.Name })
		if j >= 0 && maps.Equal(p.Runtimes, old[j].Runtimes) { // otherwise the class has changed
			n.newest, n.newestAdopted = old[j].newest, old[j].newestAdopted
			for name, withdrawal := range old[j].withdrawn {
				// An empty pool has no worker to restart after a repair, so the next task tries again.
				if len(p.Workers)+len(p.Ending) > 0 || m.placement.hasWaitingTasks(name) {
					n.withdrawn[name] = withdrawal
				}
			}
		}
		n.learn(&m.workers)
		changed = changed || j < 0 || !n.suitsSameTasks(old[j])
		m.workers.pools[i] = n
	}
	if changed {
		m.placement.workersChanged()
	}
}

// WorkersGone names workers from before a restart that will not reconnect, so that
// recovered tasks do not wait for them.
type WorkersGone struct{ Names []string }

func (e WorkersGone) apply(m *Machine) {
	r := m.recovery
	if r == nil {
		return
	}
	for _, address := range slices.Sorted(maps.Keys(r.absent)) {
		if slices.Contains(e.Names, r.absent[address].Name) {
			delete(r.absent, address)
			m.journal.add(record.Workers.Delete(address))
		}
	}
	if len(r.absent) == 0 {
		m.finishRecovery()
	}
}

// updatePoolOf updates the pool that w belongs to, if any.
func (ix *workerIndex) updatePoolOf(w *worker) {
	for _, p := range ix.pools {
		if slices.Contains(p.Workers, w.registration.Name) {
			p.learn(ix)
		}
	}
}

// maxStartup is the most of its lifetime that a worker is assumed to spend before it joins.
const maxStartup = 5 * time.Minute

// learn updates the properties that are only known once a worker has registered. A
// withdrawal applies to the whole pool, unless another of its workers started the runtime.
func (p *workerPool) learn(ix *workerIndex) {
	var newest *worker
	startedPython := false
	for _, name := range p.Workers {
		w := ix.byName[name]
		if w == nil {
			continue
		}
		w.inPool = true
		if newest == nil || !w.registeredAt.Before(newest.registeredAt) {
			newest = w
		}
		for runtime, reason := range w.registration.Withdrawn {
			p.withdrawn[runtime] = runtimes.Withdrawal{Worker: name, Reason: reason}
		}
		startedPython = startedPython || w.startedPython && w.supportsRuntime(pythonRuntime)
	}
	if startedPython {
		delete(p.withdrawn, pythonRuntime)
	}
	if newest != nil {
		p.newest, p.newestAdopted = new(newest.registration), slices.Contains(p.Adopted, newest.registration.Name)
	}
	next := &p.next.registration
	next.Runtimes, next.Schemas = slices.Sorted(maps.Keys(p.Runtimes)), p.Runtimes
	next.ReservableMemory = cmp.Or(max(next.MemoryLimit, 0), math.MaxInt64)
	if p.AllCores && p.newest != nil {
		next.NThreads, p.next.nthreads = p.newest.NThreads, p.newest.NThreads
	} else if p.AllCores {
		next.NThreads = math.MaxInt32
	}
	if r := p.newest; r != nil {
		next.Runtimes = slices.Concat(r.Runtimes, slices.Sorted(maps.Keys(r.Withdrawn)))
		next.Schemas, next.Class, next.Program, next.Platform = r.Schemas, r.Class, r.Program, r.Platform
		next.PythonStart = r.PythonStart
		next.Lifetime = cmp.Or(r.Lifetime, next.Lifetime)
		if !p.newestAdopted || next.MemoryLimit <= 0 {
			next.ReservableMemory = r.ReservableMemory
		}
	}
	if next.Lifetime > 0 { // without a margin for startup, every new worker would just miss a long task
		p.next.secondsLeft = (next.Lifetime - min(next.Lifetime/10, maxStartup)).Seconds()
	}
	next.Runtimes = slices.DeleteFunc(next.Runtimes, func(name string) bool { return p.withdrawn[name] != runtimes.Withdrawal{} })
}

// knowsRuntimes reports whether the runtimes of the pool's next worker are known.
func (p *workerPool) knowsRuntimes() bool { return p.newest != nil || p.Runtimes != nil }

// maySupport reports whether a new worker from the pool could support a runtime.
func (p *workerPool) maySupport(runtime string) bool {
	return !p.knowsRuntimes() || p.next.supportsRuntime(runtime)
}

// suitsSameTasks reports whether new workers from p and o can run the same tasks.
func (p *workerPool) suitsSameTasks(o *workerPool) bool {
	a, b := &p.next.registration, &o.next.registration
	return p.knowsRuntimes() == o.knowsRuntimes() && (p.newest == nil) == (o.newest == nil) && (p.Maximum > 0) == (o.Maximum > 0) &&
		a.Name == b.Name && a.Host == b.Host && a.Program == b.Program && a.Platform == b.Platform &&
		a.NThreads == b.NThreads && a.ReservableMemory == b.ReservableMemory && a.Lifetime == b.Lifetime &&
		a.PythonStart == b.PythonStart && slices.Equal(a.Runtimes, b.Runtimes) && maps.Equal(a.Resources, b.Resources)
}

// mayRun reports whether a new worker from the pool could run tasks with restrictions l.
func (p *workerPool) mayRun(l *restrictions) bool {
	if l.skipsStandby(p.next) {
		return false
	}
	return p.Maximum > 0 && l.seconds <= p.next.secondsLeft && l.selects(p.next) && p.maySupport(l.runtime) && (p.newest == nil || l.fitsPlatform(p.next))
}

func (p *workerPool) describe() string {
	if p.Name == "" {
		return " in the cluster"
	}
	return " in pool " + p.Name
}

// tasksAtATime returns the number of tasks with restrictions l that one worker can run
// concurrently.
func (p *workerPool) tasksAtATime(l *restrictions) float64 {
	n := float64(p.next.nthreads)
	for r, need := range l.resources {
		n = min(n, math.Floor(p.next.offers(r)/need+1e-9))
	}
	return max(n, 1)
}

func (p *workerPool) targetSeconds() float64 {
	return cmp.Or(max(p.TargetDuration, 0), DefaultTargetDuration).Seconds()
}

// PoolLoads returns the load of each pool, in the order of the latest SetWorkerPools
// event. If mayClose is not nil, only workers with those addresses are reported as
// closable.
func (m *Machine) PoolLoads(mayClose []string) []PoolLoad {
	loads := make([]PoolLoad, len(m.workers.pools))
	for i, p := range m.workers.pools {
		loads[i] = m.scaling.runningLoad(p, mayClose)
	}
	m.countBacklogs()
	kinds := m.scaling.waitingKinds()
	for i, p := range m.workers.pools {
		m.scaling.discountExpiring(p, kinds, &loads[i])
	}
	for i := range kinds {
		if k := &kinds[i]; len(k.pools) > 0 {
			m.scaling.divideWaiting(k, loads)
		}
	}
	if text := m.scaling.describeUnsuited(kinds); text != "" {
		for i := range loads {
			loads[i].Unsuited = text
		}
	}
	return loads
}

// discountExpiring finds the pool's workers that lack only the time for waiting tasks, or were
// adopted and are too small for them. Such a worker is replaced if it is idle, and otherwise
// counts as fully used.
func (s *scaling) discountExpiring(p *workerPool, kinds []waitingKind, load *PoolLoad) {
	for _, name := range p.Workers {
		w := s.workers.byName[name]
		needsNew := func(k waitingKind) bool {
			l := k.restrictions
			return (l.seconds > w.secondsLeft || !l.hasResources(w) && slices.Contains(p.Adopted, name)) && p.mayRun(l)
		}
		if w == nil || !w.isStaying() || !slices.ContainsFunc(kinds, needsNew) {
			continue
		}
		if slices.Contains(load.Closable, name) {
			load.Expiring = append(load.Expiring, name)
		} else {
			load.Workers += max(1-w.load(p.targetSeconds()), 0)
		}
	}
}

// runningLoad returns the load of a pool, excluding waiting tasks.
func (s *scaling) runningLoad(p *workerPool, mayClose []string) (load PoolLoad) {
	var all, idle []*worker
	for _, name := range p.Workers {
		w := s.workers.byName[name]
		if w == nil || !w.isStaying() && w.status != statusInit {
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
		if w.isStaying() && len(w.processing) == 0 && w.actors == 0 && w.incomingBytes == 0 &&
			!s.shuffles.includes(w) && (mayClose == nil || slices.Contains(mayClose, w.address)) {
			idle = append(idle, w)
		}
	}
	load.Joined, load.Idle = len(all), len(idle)
	load.Closable = s.closable(all, idle)
	slices.SortStableFunc(all, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(a.seceded+a.actors, b.seceded+b.actors), cmp.Compare(a.occupancy/float64(a.nthreads), b.occupancy/float64(b.nthreads)))
	})
	for _, w := range all {
		if !slices.Contains(load.Closable, w.registration.Name) {
			load.Others = append(load.Others, w.registration.Name)
		}
	}
	return load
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
		return cmp.Or(cmp.Compare(min(len(a.hasWhat), 1), min(len(b.hasWhat), 1)), cmp.Compare(a.nbytes, b.nbytes))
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
		case pool.workers > 0 && len(w.hasWhat) > 0 && !pool.isSufficient(), pool.workers == 0 && (cluster.workers == 0 || !cluster.isSufficient()):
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
	return slices.DeleteFunc(slices.Clone(s.workers.list), func(w *worker) bool { return !w.isStaying() || ending[w.registration.Name] })
}

// waitingKind is a set of waiting tasks with the same restrictions.
type waitingKind struct {
	*restrictions
	tasks   int
	seconds float64 // expected duration per task
	pools   []int   // indexes of the pools that could run the tasks
}

// waitingKinds groups the tasks that are waiting for a worker by their restrictions.
// Groups with the fewest eligible pools come first, because the rest have more
// alternatives.
func (s *scaling) waitingKinds() (kinds []waitingKind) {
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
		k := waitingKind{restrictions: l, tasks: l.queue.length + l.unrunnable + l.backlog, seconds: mean.sum / float64(mean.count)}
		for i, p := range s.workers.pools {
			if p.mayRun(l) {
				k.pools = append(k.pools, i)
			}
		}
		kinds = append(kinds, k)
	}
	slices.SortFunc(kinds, func(a, b waitingKind) int {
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
func (s *scaling) divideWaiting(k *waitingKind, loads []PoolLoad) {
	for _, mayGrow := range []bool{false, true} {
		for _, i := range k.pools {
			p := s.workers.pools[i]
			room := len(p.Workers)
			if mayGrow {
				room = p.Maximum
			}
			if free := float64(room) - loads[i].Workers; free > 0 {
				k.countFor(p, &loads[i], int(min(free/k.partOfWorker(p)+1e-9, float64(k.tasks))))
			}
		}
	}
	k.countFor(s.workers.pools[k.pools[0]], &loads[k.pools[0]], k.tasks)
}

// partOfWorker returns the fraction of a worker needed to finish one task within the
// target duration.
func (k *waitingKind) partOfWorker(p *workerPool) float64 {
	return max(min(k.seconds/p.targetSeconds(), 1), 1e-9) / p.tasksAtATime(k.restrictions)
}

// countFor moves n tasks from k to the load of pool p.
func (k *waitingKind) countFor(p *workerPool, load *PoolLoad, n int) {
	k.tasks -= n
	load.Waiting += n
	load.Workers += float64(n) * k.partOfWorker(p)
	load.Seconds += float64(n) * k.seconds / p.tasksAtATime(k.restrictions)
}

// describeUnsuited describes the first group of tasks that no pool can run.
func (s *scaling) describeUnsuited(kinds []waitingKind) string {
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
