package state

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/multimap"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/wire"
)

// This file tracks the cluster's worker pools, and predicts what a pool's next worker could run. That decides whether a
// task without a worker waits or fails.

// WorkerPool describes a set of identical workers that a cluster starts and stops on demand.
type WorkerPool struct {
	Name  string
	Group string // name of its pool group; empty if it is not started for batches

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

	// Remote means that a new worker may start on another host than the existing ones.
	Remote bool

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

	// WaitReason says what keeps workers from starting, and Paused that the pool has given up.
	WaitReason string
	Paused     bool

	// HostProblem names the hosts on which workers fail to start, while some run on others.
	HostProblem string

	// Revivals is the latest PoolLoad.Revivals that the pool has acted on.
	Revivals int
}

// SetWorkerPools declares which workers may still be started. It replaces all previous pools.
type SetWorkerPools struct{ Pools []WorkerPool }

// workerPool is a WorkerPool plus what the machine has learned about its workers.
type workerPool struct {
	WorkerPool                                // as last declared by SetWorkerPools
	next       *worker                        // stands for the workers that have not started
	members    []*worker                      // its workers that have joined
	newest     *AddWorker                     // registration of the most recent worker; nil if none has joined
	withdrawn  map[string]runtimes.Withdrawal // runtimes that new workers would announce but fail to start

	named map[string]*worker // has an entry for each name in Workers, which is nil until that worker joins

	newestAdopted bool // that worker's job was submitted before a restart, so it may be smaller than the next
	revivals      int  // incremented whenever the pool should forget its failed starts

	retries poolRetries // keeps the pool's size while a batch's failed tasks are retried
}

func (e SetWorkerPools) apply(m *Machine) {
	old := m.workers.pools
	m.workers.pools = make([]*workerPool, len(e.Pools))

	changed := len(old) != len(e.Pools)
	for i, p := range e.Pools {
		p.Next.Capabilities.Environments = true // until a member shows otherwise
		n := &workerPool{WorkerPool: p, next: m.newWorker(p.Next), withdrawn: map[string]runtimes.Withdrawal{}}
		n.next.group = p.Group

		// The event replaces the pools, so carry over what the machine has learned about this one.
		j := slices.IndexFunc(old, func(o *workerPool) bool { return o.Name == p.Name })
		if j >= 0 {
			n.revivals = old[j].revivals
			n.retries = old[j].retries
		}
		if j >= 0 && maps.Equal(p.Runtimes, old[j].Runtimes) { // otherwise the class has changed
			n.newest = old[j].newest
			n.newestAdopted = old[j].newestAdopted
			for name, withdrawal := range old[j].withdrawn {
				// An empty pool has no worker to restart after a repair, so the next task tries again.
				if len(p.Workers)+len(p.Ending) > 0 || m.placement.hasWaitingTasks(name) {
					n.withdrawn[name] = withdrawal
				}
			}
		}

		n.learn(&m.workers)
		changed = changed || j < 0 || !n.runsSameTasks(old[j])
		m.workers.pools[i] = n
	}

	if changed {
		for _, w := range m.workers.list {
			m.workers.assignGroup(w)
		}
		m.placement.workersChanged()
	}
}

// WorkersGone names workers from before a restart that will not reconnect, so that
// recovered tasks do not wait for them.
type WorkersGone struct{ Names []string }

func (e WorkersGone) apply(m *Machine) {
	for _, address := range slices.Sorted(maps.Keys(m.workers.awaited)) {
		if slices.Contains(e.Names, m.workers.awaited[address].Name) {
			delete(m.workers.awaited, address)
			m.journal.add(record.Workers.Delete(address))
		}
	}

	if m.recovery != nil && len(m.workers.awaited) == 0 {
		m.finishRecovery()
	}
}

// updatePoolOf updates the pool that w belongs to, if any.
func (ix *workerIndex) updatePoolOf(w *worker) {
	ix.assignGroup(w)
	for _, p := range ix.pools {
		if !p.includes(w) {
			continue
		}

		// Only a withdrawal depends on the other members.
		if len(p.withdrawn)+len(w.registration.Withdrawn) > 0 || len(p.members) <= maxComparedWorkers {
			p.learn(ix)
		}
	}
}

// addToPool is like updatePoolOf for a worker that has just joined, and avoids visiting the other members.
func (ix *workerIndex) addToPool(w *worker) {
	ix.assignGroup(w)
	for _, p := range ix.pools {
		switch {
		case !p.includes(w):
		case len(p.withdrawn)+len(w.registration.Withdrawn) > 0:
			p.learn(ix)
		default:
			p.addMember(w)
			p.learnFrom(w)
		}
	}
}

// includes reports whether w has one of the pool's worker names.
func (p *workerPool) includes(w *worker) bool {
	_, ok := p.named[w.registration.Name]
	return ok
}

// addMember records that w has joined the pool, instead of any earlier worker with its name.
func (p *workerPool) addMember(w *worker) {
	if old := p.named[w.registration.Name]; old != nil {
		p.members = multimap.Without(p.members, old)
	}

	w.inPool = true
	w.poolName = p.Name
	p.named[w.registration.Name] = w
	p.members = append(p.members, w)
}

// maxStartup is the most of its lifetime that a worker is assumed to spend before it joins.
const maxStartup = 5 * time.Minute

// UsableLifetime returns the longest time limit of a task for which a pool starts a worker with the given lifetime.
func UsableLifetime(lifetime time.Duration) time.Duration {
	return lifetime - min(lifetime/10, maxStartup)
}

// learn updates the properties that are only known once a worker has registered. A
// withdrawal applies to the whole pool, unless another of its workers started the runtime.
func (p *workerPool) learn(ix *workerIndex) {
	var newest *worker
	startedPython := false
	p.members = nil
	p.named = make(map[string]*worker, len(p.Workers))

	for _, name := range p.Workers {
		p.named[name] = nil
		w := ix.byName[name]
		if w == nil {
			continue
		}
		p.addMember(w)

		if newest == nil || !w.registeredAt.Before(newest.registeredAt) {
			newest = w
		}

		for runtime, reason := range w.registration.Withdrawn {
			p.withdrawn[runtime] = runtimes.Withdrawal{Worker: name, Reason: reason}
		}
		startedPython = startedPython || (w.startedPython && w.supportsRuntime(pythonRuntime))
	}

	if startedPython {
		delete(p.withdrawn, pythonRuntime)
	}
	p.learnFrom(newest)
}

// learnFrom describes the pool's next worker after its newest member, which may be nil.
func (p *workerPool) learnFrom(newest *worker) {
	if newest != nil {
		p.newest = new(newest.registration)
		p.newestAdopted = slices.Contains(p.Adopted, newest.registration.Name)
	}

	next := &p.next.registration
	next.Runtimes = slices.Sorted(maps.Keys(p.Runtimes))
	next.Schemas = p.Runtimes
	next.ReservableMemory = cmp.Or(max(next.MemoryLimit, 0), math.MaxInt64)

	// Until a worker has shown how many cores there are, assume that any task fits.
	if p.AllCores && p.newest != nil {
		next.NThreads = p.newest.NThreads
		p.next.nthreads = p.newest.NThreads
	} else if p.AllCores {
		next.NThreads = math.MaxInt32
	}

	// What a real worker announced is more reliable than the configuration.
	if r := p.newest; r != nil {
		next.Runtimes = slices.Concat(r.Runtimes, slices.Sorted(maps.Keys(r.Withdrawn)))
		next.Schemas = r.Schemas
		next.Class = r.Class
		next.Program = r.Program
		next.Platform = r.Platform
		next.PythonStart = r.PythonStart
		next.Capabilities.Environments = r.Capabilities.Environments
		next.Lifetime = cmp.Or(r.Lifetime, next.Lifetime)

		if !p.newestAdopted || next.MemoryLimit <= 0 {
			next.ReservableMemory = r.ReservableMemory
		}
	}

	if next.Lifetime > 0 { // without a margin for startup, every new worker would just miss a long task
		p.next.secondsLeft = UsableLifetime(next.Lifetime).Seconds()
	}

	next.Runtimes = slices.DeleteFunc(next.Runtimes, func(name string) bool {
		return p.withdrawn[name] != runtimes.Withdrawal{}
	})
}

// knowsRuntimes reports whether the runtimes of the pool's next worker are known.
func (p *workerPool) knowsRuntimes() bool { return p.newest != nil || p.Runtimes != nil }

// maySupport reports whether a new worker from the pool could support a runtime.
func (p *workerPool) maySupport(runtime string) bool {
	return !p.knowsRuntimes() || p.next.supportsRuntime(runtime)
}

// runsSameTasks reports whether new workers from p and o can run the same tasks.
func (p *workerPool) runsSameTasks(o *workerPool) bool {
	a := &p.next.registration
	b := &o.next.registration
	return p.knowsRuntimes() == o.knowsRuntimes() && (p.newest == nil) == (o.newest == nil) &&
		(p.Maximum > 0) == (o.Maximum > 0) &&
		a.Name == b.Name && a.Host == b.Host && a.Program == b.Program && a.Platform == b.Platform &&
		a.NThreads == b.NThreads && a.ReservableMemory == b.ReservableMemory && a.Lifetime == b.Lifetime &&
		a.PythonStart == b.PythonStart && slices.Equal(a.Runtimes, b.Runtimes) && maps.Equal(a.Resources, b.Resources)
}

// mayRun reports whether a new worker from the pool could run tasks with restrictions rs.
func (p *workerPool) mayRun(rs *restrictions) bool { return p.Maximum > 0 && p.suits(rs) }

// suits is like mayRun, but also applies to a pool that starts no workers at present.
func (p *workerPool) suits(rs *restrictions) bool {
	if rs.skipsStandby(p.next) {
		return false
	}
	return rs.timeLimit <= p.next.secondsLeft && rs.selects(p.next) && p.maySupportPythonOf(rs) &&
		(p.newest == nil || rs.fitsPlatform(p.next))
}

// maySupportPythonOf is like maySupport for the runtime of rs. A new worker is unbound, but is
// assumed to reject a Python version or environment that all of the pool's workers reject.
func (p *workerPool) maySupportPythonOf(rs *restrictions) bool {
	if rs.environment == nil {
		return p.maySupport(rs.runtime)
	}

	_, lacksOwnPython := p.withdrawn[pythonRuntime]
	accepted := len(p.members) == 0 || slices.ContainsFunc(p.members, func(w *worker) bool { return !rs.rulesOut(w) })
	return accepted && (p.maySupport(rs.runtime) || (lacksOwnPython && rs.environment.isSent()))
}

func (p *workerPool) describe() string {
	if p.Name == "" {
		return " in the cluster"
	}
	return " in pool " + p.Name
}

// taskConcurrency returns the number of tasks with restrictions rs that one worker can run
// concurrently.
func (p *workerPool) taskConcurrency(rs *restrictions) float64 {
	n := float64(p.next.nthreads)
	for r, need := range rs.resources {
		n = min(n, math.Floor(p.next.offers(r)/need+1e-9))
	}
	return max(n, 1)
}

func (p *workerPool) targetSeconds() float64 {
	return cmp.Or(max(p.TargetDuration, 0), DefaultTargetDuration).Seconds()
}

// RevivePools asks the pools that suit a task to forget their failed starts, because a user has
// submitted or retried its batch.
type RevivePools struct{ Task wire.Key }

func (e RevivePools) apply(m *Machine) {
	t := m.tasks.Get(e.Task)
	for _, p := range m.workers.pools {
		if t != nil && p.suits(t.restrictions) {
			p.revivals++
		}
	}
}

// revivePoolOf keeps the death of w from counting against its pool if it had tasks. It counts
// against them, which limits the number of jobs that they can kill.
func (ix *workerIndex) revivePoolOf(w *worker) {
	for _, p := range ix.pools {
		if (len(w.processing) > 0 || w.interruptedRun) && p.includes(w) {
			p.revivals++
		}
	}
}

// explainPools says why the pools that suit a batch's task have no worker for it. The text is
// empty if workers are on their way. found is false if no pool has a problem.
func (ix *workerIndex) explainPools(t *task) (text string, found bool) {
	var reasons []string
	for _, p := range ix.pools {
		if p.WaitReason == "" || !p.suits(t.restrictions) {
			continue
		}
		found = true

		reason := p.WaitReason
		if p.Name != "" {
			reason = "pool " + p.Name + ": " + reason
		}

		switch {
		case !p.Paused:
			reasons = append(reasons, reason)
		case p.Revivals == p.revivals: // otherwise the pool is about to resume
			reasons = append(reasons, fmt.Sprintf("%s; fix the cause, then run `gdask retry %s`", reason, t.rare.batch))
		}
	}
	return strings.Join(reasons, "; "), found
}
