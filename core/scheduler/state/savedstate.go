package state

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// Saved is the state that a scheduler passes to its successor in a planned restart: all
// tasks, plus the workers that are expected to reconnect with their results. Future
// releases read it, so fields may be added but existing fields must keep their meaning.
type Saved struct {
	Workers    []AddWorker
	Failures   []failure.Cause // causes of the erred tasks
	Tasks      []SavedTask     // in topological order, dependencies first
	Generation float64         // priority of the latest graph
	Platforms  map[string][]string
}

// SavedTask is the saved state of a task. Definition holds everything that the client submitted.
type SavedTask struct {
	Definition wire.TaskDef
	PureData   bool // scattered data; only the key is set in Definition
	Priority   [3]float64
	Clients    []string // clients that want the result
	Unwanted   bool     // the clients that wanted the result will not reconnect
	Lost       string   // why the task can never run again; empty if it can

	Holders   []string // addresses of the workers that hold the result, if any
	ActorHome string
	Nbytes    int64
	Type      wire.Opaque
	Typename  string
	Replicas  int // requested number of replicas

	Failure    int // 1-based index into Saved.Failures; 0 if the task has not failed
	Suspicious uint8
	Worker     string // address of the assigned worker
	Run        int64
	Seceded    bool
}

// Save returns a snapshot of all tasks and workers. It omits the clients for which
// comesBack returns false.
func (m *Machine) Save(comesBack func(client string) bool) Saved {
	s := Saved{Generation: m.tasks.generation, Platforms: maps.Clone(m.placement.platforms)}
	for _, w := range m.workers.list {
		r := w.registration
		r.Status = w.status
		s.Workers = append(s.Workers, r)
	}
	failures := map[*failure.Cause]int{}
	for _, t := range m.tasks.inOrder() {
		saved := t.save(comesBack)
		if c := t.cause(); t.state == Erred && c != nil {
			if failures[c] == 0 {
				s.Failures = append(s.Failures, *c)
				failures[c] = len(s.Failures)
			}
			saved.Failure = failures[c]
		}
		s.Tasks = append(s.Tasks, saved)
	}
	return s
}

// inOrder returns all tasks in topological order, dependencies first.
func (ix *taskIndex) inOrder() []*task {
	all, listed := make([]*task, 0, ix.Len()), make(map[*task]bool, ix.Len())
	var stack []*task
	for t := range ix.All() {
		stack = append(stack, t)
		for len(stack) > 0 {
			t := stack[len(stack)-1]
			if listed[t] {
				stack = stack[:len(stack)-1]
				continue
			}
			n := len(stack)
			for i := range t.dependencies {
				if d := t.dependencies[i].task; !listed[d] {
					stack = append(stack, d)
				}
			}
			if len(stack) == n {
				listed[t] = true
				all = append(all, t)
			}
		}
	}
	return all
}

func (t *task) save(comesBack func(client string) bool) SavedTask {
	s := SavedTask{
		Definition: wire.TaskDef{Key: t.key, RunSpec: t.runSpec, Actor: t.is(flagActor)}, PureData: !t.hasRunSpec(), Priority: t.priority,
		Nbytes: t.nbytes, Holders: t.allAddresses(), Suspicious: t.suspicious, Run: t.runID, Seceded: t.is(flagSeceded),
	}
	d := &s.Definition
	if l := t.restrictions; l != nil {
		d.Runtime, d.Program, d.Workers, d.AllowOther, d.Resources = l.runtime, l.program, l.workers, l.loose, l.resources
	}
	for i := range t.dependencies {
		d.Dependencies = append(d.Dependencies, t.dependencies[i].task.key)
	}
	for i := range t.whoWants.len() {
		if id := t.whoWants.at(i).id; comesBack(id) {
			s.Clients = append(s.Clients, id)
		}
	}
	s.Unwanted = t.whoWants.len() > 0 && len(s.Clients) == 0
	if t.resultType != nil {
		s.Type, s.Typename = t.resultType.class, t.resultType.name
	}
	if w := t.processingOn; w != nil {
		s.Worker = w.address
	}
	if w := t.actorHome(); w != nil {
		s.ActorHome = w.address
	}
	if x := t.rare; x != nil {
		d.Retries, d.Timeout, d.Annotations, s.Replicas = x.retries, x.timeout, x.annotations, x.replicaTarget
	}
	if t.is(flagLostDependencies) {
		s.Lost = t.lostDependenciesReason()
	}
	return s
}

// Restore loads the previous scheduler's state into a new machine. The saved workers are
// expected to reconnect. Until they do, their results are treated as available, since
// other workers can still fetch them.
type Restore struct{ Saved }

func (e Restore) apply(m *Machine) {
	m.tasks.generation = max(m.tasks.generation, e.Generation)
	m.placement.platforms = maps.Clone(e.Platforms)
	for _, w := range e.Workers {
		m.expectWorker(w)
	}
	failures := make([]*failure.Cause, len(e.Failures))
	for i := range failures {
		failures[i] = &e.Failures[i]
	}
	tasks := m.defineSaved(e.Tasks)
	for i, t := range tasks {
		if t != nil {
			m.restoreTask(t, &e.Tasks[i], failures)
		}
	}
	for i, t := range tasks { // recommendations are LIFO, so these run after the ones below
		switch {
		case t == nil:
		case t.state == Memory && !t.needed() && t.is(flagRunSpec):
			m.transitions.recommend(t, releasedIfUnneeded)
		case t.unreferenced() && e.Tasks[i].Unwanted, t.state != Memory && (t.unreferenced() || e.Tasks[i].PureData):
			m.transitions.recommend(t, Forgotten)
		}
	}
	for _, t := range slices.Backward(tasks) {
		if t != nil && t.state == Released && t.whoWants.len() > 0 {
			m.transitions.recommend(t, Waiting)
		}
	}
	m.placement.workersChanged()
}

// defineSaved creates the saved tasks and returns them in the same order.
func (m *Machine) defineSaved(saved []SavedTask) []*task {
	tasks := make([]*task, len(saved))
	for i := range saved {
		s := &saved[i]
		if s.PureData && m.tasks.Get(s.Definition.Key) == nil {
			tasks[i] = m.newTask(s.Definition.Key)
		} else if created := m.createTasks([]wire.TaskDef{s.Definition}, s.Definition.Program, 0); len(created) == 1 {
			tasks[i] = created[0]
			tasks[i].clear(flagNewInGraph)
			m.linkDependencies(created[0], s.Definition.Dependencies)
		}
	}
	return tasks
}

// restoreTask restores a task's saved fields, and its state if it was erred or in memory.
func (m *Machine) restoreTask(t *task, s *SavedTask, failures []*failure.Cause) {
	t.priority, t.suspicious, t.runID = s.Priority, s.Suspicious, s.Run
	m.setNbytes(t, s.Nbytes)
	if s.Typename != "" || !s.Type.IsNil() {
		t.resultType = &resultType{s.Type, s.Typename}
	}
	if s.Lost != "" {
		t.markLostDependencies(s.Lost)
	}
	for _, id := range s.Clients {
		m.getOrAddClient(id).addWant(t)
	}
	if s.Replicas > 1 {
		m.replicas.setTarget(t, s.Replicas)
	}
	if s.Failure > 0 && s.Failure <= len(failures) {
		t.setCause(failures[s.Failure-1])
		m.setState(t, Erred)
		return
	}
	for _, address := range s.Holders {
		if w := m.workers.byAddress[address]; w != nil {
			m.replicas.add(t, w)
			if address == s.ActorHome {
				t.setActorHome(w)
			}
		}
	}
	if t.whoHas.len() > 0 {
		m.setState(t, Memory)
	}
}

// statusAway is the status of a worker that was connected to the previous scheduler and
// has not reconnected yet.
const statusAway = "away"

// awayTimeout is how long a worker has to reconnect after a scheduler restart.
const awayTimeout = rejoinTimeout

// expectWorker adds a worker that has not reconnected yet. It receives no tasks or messages.
func (m *Machine) expectWorker(e AddWorker) {
	e.Status = statusAway
	w := m.newWorker(e)
	if m.workers.byAddress[w.address] != nil || m.workers.byName[w.registration.Name] != nil {
		return
	}
	m.workers.byAddress[w.address], m.workers.byName[w.registration.Name] = w, w
	m.workers.list = append(m.workers.list, w)
	m.workers.threads += w.nthreads
	m.workers.lastJoin = m.event.now
}

// awayWorkersMatching returns the away workers that a registering worker replaces: the
// ones with its address, its name or its nanny.
func (m *Machine) awayWorkersMatching(address, name, nanny string) (found []*worker) {
	for _, w := range m.workers.list {
		sameNanny := nanny != "" && w.registration.Nanny == nanny
		if w.status == statusAway && (w.address == address || w.registration.Name == name || sameNanny) {
			found = append(found, w)
		}
	}
	return found
}

// replaceAway unregisters an away worker. Its replicas are left in place until
// resultsOfAway is called.
func (m *Machine) replaceAway(old *worker) {
	delete(m.workers.byAddress, old.address)
	delete(m.workers.byName, old.registration.Name)
	m.workers.list = slices.DeleteFunc(m.workers.list, func(x *worker) bool { return x == old })
	m.workers.threads -= old.nthreads
}

// resultsOfAway removes the replicas of an away worker. by is the worker that replaced it
// and has already registered the results it still holds, or nil. Results with no
// remaining holder are lost.
func (m *Machine) resultsOfAway(old, by *worker) {
	m.replicas.cancelWhere(func(p *pendingReplica) bool { return p.recipient == old })
	for len(old.hasWhat) > 0 {
		t := old.hasWhat[len(old.hasWhat)-1]
		home := t.is(flagActor) && t.actorHome() == old
		m.replicas.remove(t, old)
		if home && by != nil && t.whoHas.find(by) != nil {
			t.setActorHome(by)
		}
		if t.hasNoHolder() {
			m.transitions.recommend(t, Released)
		}
	}
}

// forgetAway removes the workers that did not reconnect in time, and reports whether
// there were any.
func (m *Machine) forgetAway(now time.Time) (forgotten bool) {
	for _, w := range slices.Clone(m.workers.list) {
		if w.status == statusAway && now.Sub(w.registeredAt) > awayTimeout {
			m.replaceAway(w)
			m.resultsOfAway(w, nil)
			m.placement.workersChanged()
			forgotten = true
		}
	}
	return forgotten
}
