package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// This file rebuilds the machine from the journal after a scheduler restart, and adopts the results and runs that the
// workers bring back.

// recovery is the phase in which a restarted scheduler waits for its workers. The journal
// does not say which tasks had finished, so recovered tasks are neither started nor
// released until the workers have reported what they hold. Other tasks are not delayed.
type recovery struct {
	tasks      []*task          // recovered tasks, and the running tasks that batches add meanwhile
	actorHomes map[*task]string // addresses, until the actor is found there
	handles    []heldResult     // actor handles that were reported before their actor
	runs       []deferredRun    // runs that wait for an actor's home to reconnect
	held       bool             // the recovery must not finish yet; set by Recover and HoldRecovery
	holdReason string           // what it is held for, for explanations
}

// HoldRecovery keeps the recovered tasks from starting even if no worker is absent, or lifts
// that hold. It has no effect once the recovery is over.
type HoldRecovery struct {
	Hold   bool
	Reason string // what the tasks are waiting for, for explanations
}

func (e HoldRecovery) apply(m *Machine) {
	if m.recovery == nil {
		return
	}

	m.recovery.held = e.Hold
	m.recovery.holdReason = e.Reason
	if len(m.workers.awaited) == 0 {
		m.finishRecovery()
	}
}

// heldResult is a result that a reconnecting worker has reported.
type heldResult struct {
	worker *worker
	wire.KeySize
}

// recoveryTimeout is how long workers have to reconnect after a scheduler restart.
const recoveryTimeout = rejoinTimeout

// idsPerEpoch keeps the run IDs of successive schedulers apart.
const idsPerEpoch = 1 << 40

// Recover loads the journal into a new machine, and makes the machine produce records
// from then on. See [Machine.TakeRecords].
type Recover struct {
	State   *record.State
	Epoch   int64
	Batches bool          // some batch is unfinished, so workers may be running its tasks
	Hold    bool          // recovered tasks must not start until HoldRecovery allows it
	Grace   time.Duration // for absent workers; at least recoveryTimeout applies
}

func (e Recover) apply(m *Machine) {
	// Workers may still report runs that the previous scheduler assigned, so this one must not reuse their IDs.
	m.placement.lastRunID = max(e.Epoch-1, 0) * idsPerEpoch
	m.shuffles.lastRunID = m.placement.lastRunID
	for _, p := range record.Platforms.All(e.State) {
		ProgramPlatforms{Program: p.Key, Platforms: p.Value}.apply(m)
	}

	r := &recovery{actorHomes: map[*task]string{}}
	m.recovery = r
	m.workers.returning = true
	m.workers.awaitedUntil = m.event.now.Add(max(e.Grace, recoveryTimeout))
	m.workers.awaited = map[string]record.Worker{}

	for _, w := range record.Workers.All(e.State) {
		m.workers.awaited[w.Key] = w.Value
		m.workers.awaitedNamed.Add(w.Key, w.Key, w.Value.Name, w.Value.Nanny)
		if w.Value.Python {
			AwaitDedicatedPython{}.apply(m)
		}
	}

	for _, w := range record.Weights.All(e.State) {
		m.shareOf(w.Key).weight = w.Value
	}

	// A task can refer to any other, so all are created before their dependencies and amendments are applied.
	saved := e.State.Tasks()
	r.tasks = make([]*task, len(saved))
	for i, s := range saved {
		r.tasks[i] = m.recoverTask(s)
	}

	for i, t := range r.tasks {
		m.addDependencies(t, saved[i].Dependencies())
	}

	for i, t := range r.tasks {
		if a := saved[i].Amendment; a != nil {
			m.recoverAmendment(t, a)
		}
	}

	for _, c := range record.KeyConflicts.All(e.State) {
		why := rejection{origin: c.Value.Origin, admission: c.Value.Admission, isOtherCall: c.Value.OtherCall}
		m.getOrAddClient(c.Value.Client).addRejection(c.Value.Key, why)
	}

	m.recoverHistory(e.State, r.tasks)

	// Recording starts only now, or the steps above would write the journal's contents again.
	m.journal = &recorder{}

	for _, c := range m.clients.byID {
		c.journal = m.journal
	}

	m.shuffles.recover(e.State)
	m.recoverSuspects(e.State)

	hasWork := len(r.tasks) > 0 || e.Batches
	r.held = e.Hold && hasWork
	if len(m.workers.awaited) == 0 || !hasWork {
		m.finishRecovery()
	}
}

// recoverTask creates a task, without linking it to its dependencies.
func (m *Machine) recoverTask(s *record.Task) *task {
	t := m.newTask(s.Key)
	if s.Definition != nil {
		m.defineTask(t, s.Definition, graphPrograms{s.Graph.Program, s.Graph.Python}, s.Graph.Generation, m.shareOf(s.Graph.Client))
		t.setLineage(s.Graph.Lineage)
		m.tasks.graphPriority = max(m.tasks.graphPriority, s.Graph.Generation)
	}

	t.set(flagRecovering | flagInherited)
	t.generation = s.KeyGeneration()
	m.tasks.lastGeneration = max(m.tasks.lastGeneration, t.generation)

	for _, id := range s.Clients {
		m.getOrAddClient(id).addWant(t)
	}
	return t
}

// recoverAmendment applies what had changed about t since its definition; see recorder.amend.
func (m *Machine) recoverAmendment(t *task, a *record.Amendment) {
	t.rareFields().retries = a.Retries
	t.rare.retried = a.Attempts
	t.rare.renewed = a.KeyGeneration != 0
	t.suspicious = uint8(min(a.Deaths, 255))
	m.replicas.setTarget(t, a.Replicas)

	if t.restrictions != nil {
		m.restrictWorkers(t, a.Workers, a.AllowOther)
	}
	if a.Lost != "" {
		t.markLostDependencies(a.Lost)
	}

	if a.Failure != nil {
		t.setCause(failure.FromRecord(a.Failure))
		t.clear(flagRecovering)
		m.setState(t, Erred)
	} else if a.ActorHome != "" {
		m.recovery.actorHomes[t] = a.ActorHome
	}
}

// reviseWhileRecovering drops the recommendations that depend on knowing which results exist.
func (t *task) reviseWhileRecovering(s State) State {
	if s == Waiting && (t.state.active() || t.state == Erred) {
		return Released // it lost an input, or one was retried
	}
	if s == Waiting || s == releasedIfUnneeded || (s == Forgotten && !t.unreferenced()) {
		return noRecommendation
	}
	return s
}

// shouldDefer reports whether h is the handle of an actor whose home has not reconnected
// yet. Such a handle is adopted at the end of the recovery.
func (r *recovery) shouldDefer(t *task, h heldResult) bool {
	home, missing := r.actorHomes[t]
	if missing && home != h.worker.address {
		r.handles = append(r.handles, h)
		return true
	}
	delete(r.actorHomes, t)
	return false
}

// adoptRun handles a task that a reconnecting worker is still running.
func (m *Machine) adoptRun(w *worker, run wire.RunningTask) {
	t := m.tasks.Get(run.Key)
	if t != nil && m.deferRun(w, t, run) {
		return
	}

	if t == nil || !m.awaitsRun(t, run) || !m.canAdoptRun(t, w) {
		if t == nil || (t.whoHas.find(w) == nil && t.processingOn != w) {
			m.freeKey(w, run.Key)
		}
		return
	}

	if t.isTakenOver(run) {
		t.recommended = noRecommendation
	}
	if t.state == Released {
		m.setState(t, Waiting) // scheduler plugins expect Dask's sequence of states
	} else {
		m.placement.removeFromQueue(t)
	}

	m.setState(t, Processing)
	expected, _ := m.placement.estimateOn(t, w)

	// The worker will report the outcome under the ID that the run already has.
	t.runID = run.RunID
	t.markStarted(m.event.wall)
	m.placement.addProcessing(t, w, expected)

	if run.Seceded {
		LongRunning{
			Worker:      w.address,
			LongRunning: &wire.LongRunning{Key: run.Key, RunID: run.RunID, StimulusID: m.event.stimulus},
		}.apply(m)
	}
}

// awaitsRun reports whether t has no worker, and run has been reported in time.
func (m *Machine) awaitsRun(t *task, run wire.RunningTask) bool {
	switch {
	case t.isTakenOver(run):
		return true
	case run.Seceded && m.recovery == nil: // a late task's client may have expired
		return false
	}
	return t.state == Queued || t.state == NoWorker || (t.state == Released && t.is(flagRecovering))
}

// canAdoptRun reports whether t can be treated as assigned to w, which is already running it.
func (m *Machine) canAdoptRun(t *task, w *worker) bool {
	// A batch's limits may have changed since the run started.
	compatible := t.hasRunSpec() && (t.item() != nil || t.restrictions.isCompatible(w))
	if !compatible || t.is(flagLostDependencies) || !m.shuffles.continuesOn(w, t.barriers()) {
		return false
	}

	// The actor has been created before, and a new instance would lack its state.
	if m.recovery != nil && m.recovery.actorHomes[t] != "" {
		return false
	}

	// A processing task must have all of its inputs in memory.
	return !slices.ContainsFunc(t.dependencies, func(e edge) bool { return e.task.state != Memory })
}

// workerReturned stops waiting for the workers that w is or replaces: those with its
// address, its name or its nanny.
func (m *Machine) workerReturned(w *worker) {
	joined := &w.registration
	for _, address := range m.workers.awaitedLike(w) {
		old := m.workers.awaited[address]
		if address != w.address && old.Switching != "" { // w may be an early successor, which proves no exit
			continue
		}
		if address == w.address || old.Name == joined.Name || (old.Nanny != "" && old.Nanny == joined.Nanny) {
			delete(m.workers.awaited, address)
			m.journal.add(record.Workers.Delete(address))
		}
	}

	m.recordWorker(w)

	if m.recovery != nil && len(m.workers.awaited) == 0 {
		m.finishRecovery()
	}
}

// awaitedLike returns the sorted addresses of the awaited workers that may share w's address, name or nanny.
func (ix *workerIndex) awaitedLike(w *worker) []string {
	addresses := ix.awaitedNamed.Get(w.address, w.registration.Name, w.registration.Nanny)
	slices.Sort(addresses)

	return slices.DeleteFunc(addresses, func(address string) bool {
		_, awaited := ix.awaited[address]
		return !awaited
	})
}

// recordWorker journals what the next scheduler cannot learn from w or its successor.
func (m *Machine) recordWorker(w *worker) {
	m.journal.add(record.Workers.Put(w.address, record.Worker{
		Name:        w.registration.Name,
		Nanny:       w.registration.Nanny,
		Pid:         w.registration.Pid,
		ID:          w.registration.ServerID,
		Principal:   w.registration.Principal,
		Python:      w.isDedicatedToPython(),
		Switching:   w.python.askedFor,
		FormerNames: slices.Sorted(maps.Keys(w.python.formerNames)),
	}))
}

// checkRecoveryTimeout gives up on the absent workers once they have had enough time.
func (m *Machine) checkRecoveryTimeout() {
	ix := &m.workers
	if !m.event.now.After(ix.awaitedUntil) {
		return
	}

	if m.recovery != nil {
		m.finishRecovery()
		m.runTransitions()
	}
	if m.recovery == nil { // otherwise it is held
		ix.awaited = nil
	}
}

// Recovery describes the end of a recovery.
type Recovery struct {
	Tasks, Results, Running int
	AbsentWorkers           []string   // names of the workers that did not reconnect
	Lost                    []wire.Key // scattered data and actors that no worker has
}

// finishRecovery starts the tasks that are needed and releases the results that are not. It
// does nothing while the recovery is held.
func (m *Machine) finishRecovery() {
	r := m.recovery
	if r.held {
		return
	}

	m.recovery = nil
	m.workers.returning = false
	m.settleDeferredRuns(r)

	tasks := slices.DeleteFunc(r.tasks, func(t *task) bool { return t.state == Forgotten || !t.is(flagRecovering) })
	summary := &Recovery{Tasks: len(tasks), AbsentWorkers: m.workers.awaitedNames()}

	for _, address := range slices.Sorted(maps.Keys(m.workers.awaited)) {
		m.journal.add(record.Workers.Delete(address))
	}

	for _, t := range tasks { // recommendations are LIFO, so these run after the ones below
		t.clear(flagRecovering)
		m.settleRecovered(t, r.actorHomes[t] != "", summary)
	}

	for _, t := range slices.Backward(tasks) {
		if t.state == Released && t.needed() && t.hasRunSpec() {
			m.transitions.recommend(t, Waiting)
		}
	}

	// A handle is valid only if its actor's home came back.
	for _, h := range r.handles {
		t := m.tasks.Get(h.Key)
		if !h.worker.isRegistered() {
			continue
		}

		if t != nil && t.state == Memory {
			m.replicas.add(t, h.worker)
		} else {
			m.freeKey(h.worker, h.Key)
		}
	}

	m.shuffles.finishRecovery()
	m.placement.workersChanged()
	m.output.Recovery = summary
}

// settleRecovered decides what happens to a task unless a wanted task turns out to need it.
func (m *Machine) settleRecovered(t *task, lostActor bool, summary *Recovery) {
	switch {
	case t.state == Erred:
	case t.state == Memory:
		summary.Results++
		m.transitions.recommend(t, releasedIfUnneeded)
		m.releaseFireAndForget(t)
	case t.state == Processing:
		summary.Running++
		m.transitions.recommend(t, releasedIfUnneeded)
	case lostActor:
		summary.Lost = append(summary.Lost, t.key)
		t.setCause(failure.ActorLost(t.key))
		m.toErred(t)
	case !t.hasRunSpec():
		summary.Lost = append(summary.Lost, t.key)
		t.markLostDependencies(fmt.Sprintf("the scheduler restarted, "+
			"and no worker that holds %s reconnected; scatter it again", t.key))
		m.transitions.recommend(t, Forgotten)
	case t.is(flagLostDependencies):
		m.transitions.recommend(t, Forgotten)
	}
}

// awaitedNames returns the sorted names of the previous scheduler's workers that have not reconnected.
func (ix *workerIndex) awaitedNames() (names []string) {
	for address, w := range ix.awaited {
		names = append(names, cmp.Or(w.Name, address))
	}
	slices.Sort(names)
	return names
}

// Recovering reports whether the machine is waiting for the workers of its predecessor.
func (m *Machine) Recovering() bool { return m.recovery != nil }

// AwaitsWorkers reports whether recovered tasks are waiting for a worker to reconnect.
func (m *Machine) AwaitsWorkers() bool { return m.recovery != nil && len(m.workers.awaited) > 0 }

// AbsentWorkers returns the names of the workers that recovered tasks are waiting for.
func (m *Machine) AbsentWorkers() []string {
	if m.recovery == nil {
		return nil
	}
	return m.workers.awaitedNames()
}

// A deferredRun is a recovered task that is still running on a worker, but uses an actor whose
// home has not reconnected yet. It cannot be adopted until then, and running it again would
// repeat its calls to the actor.
type deferredRun struct {
	worker *worker
	task   *task
	wire.RunningTask
}

// deferRun reports whether a run has to wait for an actor, and keeps it if so.
func (m *Machine) deferRun(w *worker, t *task, run wire.RunningTask) bool {
	r := m.recovery
	if r == nil || t.state != Released || !t.is(flagRecovering) {
		return false
	}
	if !slices.ContainsFunc(t.dependencies, func(e edge) bool { return r.actorHomes[e.task] != "" }) {
		return false
	}

	r.runs = append(r.runs, deferredRun{worker: w, task: t, RunningTask: run})
	return true
}

// takeDeferredRun removes and returns w's deferred run of a task, if it has one.
func (m *Machine) takeDeferredRun(w *worker, key wire.Key) (run deferredRun, ok bool) {
	if m.recovery == nil {
		return run, false
	}

	runs := m.recovery.runs
	i := slices.IndexFunc(runs, func(r deferredRun) bool { return r.worker == w && r.Key == key })
	if i < 0 {
		return run, false
	}

	run = runs[i]
	m.recovery.runs = slices.Delete(runs, i, i+1)

	// The key may have been forgotten and defined again since the run was deferred.
	return run, m.tasks.Get(key) == run.task
}

// settleDeferredRuns adopts the runs whose actors are back. The others are deferred again, or
// stopped if the recovery is over.
func (m *Machine) settleDeferredRuns(r *recovery) {
	runs := r.runs
	r.runs = nil

	for _, run := range runs {
		switch {
		case !run.worker.isRegistered():
		case m.tasks.Get(run.Key) != run.task:
			m.freeKey(run.worker, run.Key)
		default:
			m.adoptRun(run.worker, run.RunningTask)
		}
	}
}
