package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Most workers announce Python before they have started it, so that Go users need no
// interpreter. The first Python task therefore ends in StartedRuntime or WithdrawRuntime.

// pythonRuntime is the default runtime for tasks and workers that do not specify one.
const pythonRuntime = runtimes.Python

// Values of Config.UnsupportedTasks.
const (
	FailUnsupported  = "fail" // fail the task immediately
	AwaitUnsupported = "wait" // keep the task pending, and warn its client
)

func (w *worker) supportsRuntime(runtime string) bool {
	return slices.Contains(w.registration.Runtimes, runtime)
}

func (w *worker) hasWithdrawn(runtime string) bool {
	_, withdrawn := w.registration.Withdrawn[runtime]
	return withdrawn
}

// StartedRuntime reports that a worker started a runtime after registering.
type StartedRuntime struct {
	Worker, Runtime string
	Versions        wire.Opaque // replaces the versions in the worker's registration
}

func (e StartedRuntime) apply(m *Machine) {
	w := m.workers.byAddress[e.Worker]
	if w == nil || !w.supportsRuntime(e.Runtime) {
		return
	}

	w.registration.Versions = e.Versions
	w.startedPython = w.startedPython || e.Runtime == pythonRuntime
	if e.Runtime == pythonRuntime {
		m.placement.bind(w, m.placement.environments.get(wire.OwnEnvironment)) // unless it has reported a binding
		w.learnPython(m.event.now)
		m.addWorkerEvent(w, status.PythonStarted, "worker "+w.registration.Name+" started Python")
	}
	m.pythonChanged(w)
}

// WithdrawRuntime reports that a worker cannot run the tasks of a runtime that it
// announced. The worker's tasks of that runtime are placed again, and none is blamed.
type WithdrawRuntime struct{ Worker, Runtime, Reason string }

func (e WithdrawRuntime) apply(m *Machine) {
	w := m.workers.byAddress[e.Worker]
	if w == nil || !w.supportsRuntime(e.Runtime) {
		return
	}

	r := &w.registration // snapshots share its slices and maps
	r.Runtimes = slices.DeleteFunc(slices.Clone(r.Runtimes), func(name string) bool { return name == e.Runtime })
	withdrawn := map[string]string{e.Runtime: e.Reason}
	maps.Copy(withdrawn, r.Withdrawn)
	r.Withdrawn = withdrawn
	m.workers.propertiesChanged(w)

	if d := m.workers.departed[e.Runtime]; d != nil && d.registration.Host == r.Host {
		delete(m.workers.departed, e.Runtime) // it would fail in the same way
	}

	m.workers.updatePoolOf(w)
	if e.Runtime == pythonRuntime {
		m.shuffles.restartAllOf(w, "cannot run Python")
	}

	for _, t := range w.processing {
		if t.restrictions.runtime == e.Runtime {
			m.transitions.recommend(t, Released)
		}
	}
	m.placement.workersChanged()
}

// restoreWithdrawals restores the reasons why a reconnecting worker lacks some runtimes,
// since its new registration merely omits them.
func (ix *workerIndex) restoreWithdrawals(w *worker) {
	old := ix.lostAt[w.address]
	if old != nil && old.registration.ServerID == w.registration.ServerID && len(old.registration.Withdrawn) > 0 {
		w.registration.Withdrawn = maps.Clone(old.registration.Withdrawn)
		maps.DeleteFunc(w.registration.Withdrawn, func(name, _ string) bool { return w.supportsRuntime(name) })
	}
}

// rememberRuntimes records the runtimes of a worker that left. Whoever started it outside
// the pools, such as a nanny or a batch system, may start it again at any time.
func (ix *workerIndex) rememberRuntimes(w *worker) {
	if !w.inPool {
		for _, name := range w.registration.Runtimes {
			ix.departed[name] = w
		}
	}
}

// runtimeSupport tells whether the runtime is what keeps some tasks from running.
type runtimeSupport struct {
	problem  string // what the cluster supports instead, and the fix; empty if the runtime is not the obstacle
	expected bool   // a worker that left, or a pool that is scaled to zero by hand, may support it
	rejected bool   // the workers have Python, but not the version or environment that the tasks need
}

// findSupport checks the runtime of tasks that no present or upcoming worker can run. If
// their other restrictions select some workers or pools, only those count.
func (ix *workerIndex) findSupport(rs *restrictions) (s runtimeSupport) {
	if rs.needsDedicated {
		return runtimeSupport{problem: standbyProblem, expected: true}
	}

	// The task may be waiting for a pool that has no worker yet, so pools count as providers too.
	pools := ix.ownPools()
	counts := rs.selects
	workers := ix.selected(rs)
	narrowed := anyOf(workers, counts) || slices.ContainsFunc(pools, func(p *workerPool) bool {
		return counts(p.next)
	})
	if !narrowed {
		counts = func(*worker) bool { return true }
		workers = slices.Values(ix.list)
	}

	var providers []runtimes.Provider
	for w := range workers {
		if !counts(w) {
			continue
		}
		if w.supportsRuntime(rs.runtime) {
			return runtimeSupport{}
		}
		provider := runtimes.Provider{Class: w.registration.Class, Runtimes: w.registration.Runtimes}
		if w.hasWithdrawn(rs.runtime) {
			provider.Withdrawal = runtimes.Withdrawal{
				Worker: w.registration.Name,
				Reason: w.registration.Withdrawn[rs.runtime],
			}
		}
		providers = append(providers, provider)
	}

	for _, p := range pools {
		switch next := &p.next.registration; {
		case !counts(p.next):
		case !p.maySupport(rs.runtime):
			providers = append(providers, runtimes.Provider{
				Pool:       p.title(),
				Class:      next.Class,
				Runtimes:   next.Runtimes,
				Withdrawal: p.withdrawn[rs.runtime],
			})
		case p.Maximum > 0: // the pool can start a worker for it
			return runtimeSupport{}
		default: // only a user can scale this pool up
			s.expected = true
		}
	}

	// With no workers or pools at all, the runtime is not what is missing.
	if len(providers) == 0 {
		return runtimeSupport{}
	}

	if d := ix.departed[rs.runtime]; d != nil && counts(d) {
		s.expected = true
	}

	s.problem = runtimes.Explain(rs.runtime, providers)
	if narrowed && !rs.isUnrestricted() {
		s.problem = "among the eligible workers, " + s.problem
	}
	return s
}

// ownPools returns the pools of a cluster that starts its own workers. It returns nil if
// none of them can have a worker.
func (ix *workerIndex) ownPools() []*workerPool {
	if slices.ContainsFunc(ix.pools, func(p *workerPool) bool { return p.Maximum > 0 }) {
		return ix.pools
	}
	return nil
}

// title names the pool in a message.
func (p *workerPool) title() string {
	if p.Name == "" {
		return "the cluster's pool"
	}
	return "pool " + p.Name
}

// ManagedWorkers reports that the cluster starts its own workers even though it has no
// pools, as Python's LocalCluster does.
type ManagedWorkers struct{}

func (ManagedWorkers) apply(m *Machine) {
	m.workers.managed = true
	m.placement.workersChanged()
}

// failsUnsupported reports whether tasks fail immediately if the cluster does not support
// their runtime. The default defers to the other settings that make tasks wait, and never
// applies to Python, whose workers often join a running cluster.
func (p *placement) failsUnsupported(runtime string) bool {
	if p.config.UnsupportedTasks != "" {
		return p.config.UnsupportedTasks == FailUnsupported
	}
	if runtime == pythonRuntime {
		return false
	}
	return p.config.FailFast && p.config.NoWorkersTimeout <= 0 && (p.workers.managed || p.workers.ownPools() != nil)
}

// hasWaitingTasks reports whether any ready task of the runtime has no worker yet.
func (p *placement) hasWaitingTasks(runtime string) bool {
	for _, rs := range p.restrictions {
		if rs.runtime == runtime && rs.unrunnable+rs.queue.length > 0 {
			return true
		}
	}
	return false
}

// UnsupportedTasks identifies a client whose tasks are waiting for an unsupported runtime.
type UnsupportedTasks struct {
	Client, Runtime string
	Problem         string // what the cluster supports instead, and the fix
}

// warnIfUnsupported reports the client of a waiting task if the task's runtime or resources are the
// obstacle and the task is not about to fail.
func (p *placement) warnIfUnsupported(t *task) {
	rs := t.restrictions
	if rs.shortage != "" && rs.checkedVersion == p.workers.version {
		p.output.ClientWarnings = append(p.output.ClientWarnings, ClientWarning{submitterOf(t), rs.shortage})
	}
	if rs.support.problem == "" || rs.checkedVersion != p.workers.version || p.failsUnsatisfiable(rs, false) {
		return
	}
	if rs.support.rejected && p.config.UnsupportedTasks != AwaitUnsupported {
		return
	}

	u := UnsupportedTasks{submitterOf(t), rs.runtime, rs.support.problem}
	if !rs.support.expected && !rs.isBatch() {
		u.Problem += "; to fail such tasks instead, set scheduler.unsupported-tasks to fail"
	}
	if !slices.Contains(p.output.UnsupportedTasks, u) {
		p.output.UnsupportedTasks = append(p.output.UnsupportedTasks, u)
	}
}

// RuntimeInfo describes a runtime that the cluster supports or may come to support.
type RuntimeInfo struct {
	Schema  string // JSON schema of the run specs; empty if there is none
	Workers int    // number of connected workers that support it
}

// Runtimes returns the runtimes of the workers, the pools, and the workers that may
// return. If their schemas differ, the newest worker's is used. complete reports whether a
// task of any other runtime, apart from Python, would fail immediately.
func (m *Machine) Runtimes() (all map[string]RuntimeInfo, complete bool) {
	all = map[string]RuntimeInfo{}
	add := func(w *worker, count int) {
		for _, name := range w.registration.Runtimes {
			all[name] = RuntimeInfo{w.registration.Schemas[name], all[name].Workers + count}
		}
	}

	ix := &m.workers
	for name, w := range ix.departed {
		all[name] = RuntimeInfo{Schema: w.registration.Schemas[name]}
	}

	for _, w := range ix.lost {
		if m.event.now.Sub(w.lastSeen) < rejoinTimeout {
			add(w, 0)
		}
	}

	for _, p := range ix.pools {
		add(p.next, 0)
	}

	for _, w := range ix.list {
		add(w, 1)
	}

	pools := ix.ownPools()
	unknown := slices.ContainsFunc(pools, func(p *workerPool) bool { return !p.knowsRuntimes() })
	return all, m.placement.failsUnsupported("") && len(ix.list)+len(pools) > 0 && !unknown
}

// TaskPrograms returns the programs of all known tasks, in any order and possibly repeated.
// For Python tasks, that is the ID of their environment.
func (m *Machine) TaskPrograms() (programs []string) {
	for _, rs := range m.placement.restrictions {
		if rs.tasks > 0 {
			programs = append(programs, rs.storedProgram())
		}
	}
	return programs
}

// storedProgram returns the ID under which the program store holds the tasks' program.
func (rs *restrictions) storedProgram() string {
	if rs.environment != nil {
		return rs.sentID()
	}
	return rs.program
}
