package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// An operator adds dedicated Python workers because they have the right interpreter and modules.
// From then on, workers that start Python on demand are on standby: they run only the Python
// tasks whose restrictions rule out every dedicated worker. That continues after the dedicated
// workers have left, since a batch system may take hours to replace them, and a task that waits
// loses nothing.

// standbyState records the dedicated Python workers that are not connected.
type standbyState struct {
	active   bool      // workers that start Python on demand are on standby
	departed []*worker // dedicated workers that have left, newest last

	// awaitedUntil is set by AwaitDedicatedPython to when each wait ends, by the nanny's address.
	awaitedUntil map[string]clock.Time
}

// standbyProblem explains why Python tasks wait although workers could start Python.
const standbyProblem = "the cluster's workers of class python or dask are not connected, and the others leave Python tasks to them; " +
	"start one, or start the others with --runtimes=go,python,command (cluster.runtimes)"

// PythonStandby reports whether workers that start Python on demand are on standby, or would be.
func (m *Machine) PythonStandby() bool { return m.workers.expectsDedicated() }

// isDedicatedToPython reports whether w was started specifically to run Python tasks.
func (w *worker) isDedicatedToPython() bool {
	return w.registration.PythonStart == wire.PythonDedicated
}

// skipsStandby reports whether the tasks must not run on w because it is on standby.
func (rs *restrictions) skipsStandby(w *worker) bool {
	return rs.needsDedicated && w.registration.PythonStart == wire.PythonOnDemand
}

// remember records a worker that left.
func (s *standbyState) remember(w *worker) {
	if !w.isDedicatedToPython() {
		return
	}

	if len(s.departed) == maxLostWorkers {
		s.departed = slices.Delete(s.departed, 0, 1)
	}
	s.departed = append(s.departed, w)
}

// anyDedicated reports whether a connected, departed or upcoming dedicated worker that rs selects matches.
func (ix *workerIndex) anyDedicated(rs *restrictions, matches func(*worker) bool) bool {
	counts := func(w *worker) bool { return w.isDedicatedToPython() && matches(w) && rs.selects(w) }
	return anyOf(ix.search(workerQuery{restrictions: rs, onlySelects: true, dedicated: true}), counts) ||
		slices.ContainsFunc(ix.standby.departed, counts) ||
		slices.ContainsFunc(ix.pools, func(p *workerPool) bool { return counts(p.next) })
}

// needsDedicated computes restrictions.needsDedicated.
func (ix *workerIndex) needsDedicated(rs *restrictions) bool {
	if !ix.standby.active || rs.runtime != pythonRuntime {
		return false
	}
	if rs.environment.isSent() { // their interpreter and modules are of no use if they cannot receive it
		return ix.anyDedicated(rs, func(w *worker) bool { return w.capabilities().Environments })
	}
	return rs.isUnrestricted() || ix.anyDedicated(rs, func(*worker) bool { return true })
}

// updateStandby must be called whenever the workers change. It reports whether standby began or ended.
func (p *placement) updateStandby() (changed bool) {
	ix := &p.workers
	hasOnDemand := ix.count(selector{kind: pythonOnDemand}) > 0 || slices.ContainsFunc(ix.pools, func(p *workerPool) bool {
		return p.next.registration.PythonStart == wire.PythonOnDemand
	})

	active := hasOnDemand && ix.expectsDedicated()
	if active == ix.standby.active {
		return false
	}

	ix.standby.active = active
	p.output.StandbyChanged = true
	for _, rs := range p.restrictions {
		rs.needsDedicated = false // until the evaluation that follows
	}
	return true
}

// expectsDedicated reports whether the cluster has, had or can start a dedicated Python worker.
func (ix *workerIndex) expectsDedicated() bool {
	return len(ix.standby.awaitedUntil) > 0 || len(ix.standby.departed) > 0 || ix.count(selector{kind: pythonDedicated}) > 0 ||
		slices.ContainsFunc(ix.pools, func(p *workerPool) bool { return p.next.isDedicatedToPython() })
}

// AwaitDedicatedPython reports that a dedicated Python worker is starting, or was connected to the
// previous scheduler.
type AwaitDedicatedPython struct {
	Nanny string // address of a starting worker's nanny
}

func (e AwaitDedicatedPython) apply(m *Machine) {
	s := &m.workers.standby
	if s.awaitedUntil == nil {
		s.awaitedUntil = map[string]clock.Time{}
	}
	s.awaitedUntil[e.Nanny] = m.event.now.Add(rejoinTimeout)
	m.placement.workersChanged()
}

// WorkerNotAdmitted reports that a nanny's worker may not join, so that no task waits for it.
type WorkerNotAdmitted struct{ Nanny string }

func (e WorkerNotAdmitted) apply(m *Machine) {
	s := &m.workers.standby
	if _, isAwaited := s.awaitedUntil[e.Nanny]; isAwaited && e.Nanny != "" {
		delete(s.awaitedUntil, e.Nanny)
		m.placement.workersChanged()
	}
}

// checkAwaitedDedicated gives up on an awaited worker. It may have failed to start, or belong to an
// earlier deployment.
func (p *placement) checkAwaitedDedicated() {
	s := &p.workers.standby
	if len(s.awaitedUntil) == 0 {
		return
	}

	maps.DeleteFunc(s.awaitedUntil, func(_ string, until clock.Time) bool { return p.event.now.After(until) })
	if len(s.awaitedUntil) == 0 {
		p.workersChanged()
	}
}
