package state

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/wire"
)

// This file turns a submitted graph into tasks: it defines them, adds their dependencies, and starts those that a
// client wants.

// UpdateGraph submits tasks. Keys lists the results that the client wants.
type UpdateGraph struct {
	Client         string
	Tasks          []wire.TaskDef
	Program        string // default for Go tasks that do not specify a program
	Binding        string // environment of the Python tasks; empty for the client's
	Keys           []wire.Key
	SubmittingTask wire.Key
	Lineage        string // who submitted the graph, for admission plugins; empty without them
	FifoTimeout    time.Duration
	StimulusID     string
	Generation     int64 // the client's number for this point in its stream, to be acknowledged; 0 if none
}

func (e UpdateGraph) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	c := m.getOrAddClient(e.Client)
	c.unreportedGeneration = max(e.Generation, c.unreportedGeneration)
	for _, collector := range m.records.collectors {
		collector.add(e.Keys)
	}

	parent, s := m.submitter(&e)
	programs := graphPrograms{executable: e.Program, python: c.pythonProgramOf(e.Binding, parent)}
	e = m.rejectConflicts(c, e, programs)

	priority := m.nextGraphPriority(parent, e.FifoTimeout)
	generation := m.newGeneration()
	created := m.createTasks(e.Tasks, programs, priority, s)
	for _, t := range created {
		t.generation = generation
		t.modules = c.modulesFor(parent)
		t.clear(flagInherited)
		t.setLineage(e.Lineage)
	}

	inheritOrigin(created, parent)
	m.inheritSuspicion(created, parent)
	m.journal.graph(record.Graph{
		Client:        s.client,
		Program:       programs.executable,
		Python:        programs.python,
		Lineage:       e.Lineage,
		Generation:    priority,
		KeyGeneration: generation,
		Tasks:         e.Tasks,
	}, created)

	// Dependencies are added only now, because a graph may list a task before its inputs.
	m.addAllDependencies(created, e.Tasks)
	m.markCycles(created)
	m.placement.alignUsage(s)
	m.chooseLane(s, parent, created, e.Keys)

	if c.submitted && parent == nil {
		m.records.history.AddGraph(m.event.wall, len(created))
	} else {
		m.records.history.AddWork(m.event.wall)
	}
	c.submitted = true

	m.traceGraph(c, created, e.Keys)
	unfinished := m.wantKeys(c, e.Keys, created)

	// Recommendations are handled last in, first out, so the first task of the graph is recommended last. Tasks that no
	// client wants start when a dependent needs them.
	for _, t := range slices.Backward(created) {
		switch {
		case t.is(flagLostDependencies) || t.unreferenced():
			m.transitions.recommend(t, Forgotten)
		case t.whoWants.len() > 0:
			m.transitions.recommend(t, Waiting)
		}
	}

	for _, t := range unfinished {
		m.transitions.recommend(t, Waiting)
	}
	m.noteSubmitted(e.Keys, created)
}

// submitter returns the task that submitted a graph, or nil, and the share that the graph belongs
// to. Nested graphs belong to the program of their parent, whichever client sends them.
func (m *Machine) submitter(e *UpdateGraph) (*task, *share) {
	if e.SubmittingTask != "" {
		if parent := m.tasks.Get(e.SubmittingTask); parent != nil && parent.lane != nil {
			return parent, parent.lane.share
		}
	}
	return nil, m.shareOf(e.Client)
}

// addAllDependencies adds the dependencies of the new tasks. created must be in the same order as defs.
func (m *Machine) addAllDependencies(created []*task, defs []wire.TaskDef) {
	next := 0
	for i := range defs {
		if next < len(created) && created[next].key == defs[i].Key && created[next].is(flagNewInGraph) {
			t := created[next]
			t.clear(flagNewInGraph)
			m.addDependencies(t, defs[i].Dependencies)
			next++
		}
	}
}

// wantKeys records that c wants keys, and returns the preexisting tasks that must be
// rerun. Keys are usually in the same order as created, which avoids a lookup.
func (m *Machine) wantKeys(c *client, keys []wire.Key, created []*task) (unfinished []*task) {
	for i, k := range keys {
		var t *task
		if i < len(created) && created[i].key == k {
			t = created[i]
		} else {
			t = m.tasks.Get(k)
		}

		if t == nil {
			m.sendCancelled(c, k, "lost dependencies",
				"the key is not known to the scheduler, and the graph has no task for it")
			continue
		}

		c.addWant(t)
		m.reportToClient(c, t)
		if t.state == Released && t.stamp != m.placement.lastStamp { // new tasks have the current stamp
			unfinished = append(unfinished, t)
		}
	}

	return unfinished
}

// createTasks creates and returns the tasks that do not exist yet. Existing tasks keep
// their definition.
func (m *Machine) createTasks(defs []wire.TaskDef, programs graphPrograms, priority float64, s *share) []*task {
	created := make([]*task, 0, len(defs))
	for i := range defs {
		d := &defs[i]
		t := m.tasks.Get(d.Key)
		if t == nil {
			t = m.newTask(d.Key)
		}

		// Keys identify results, so a key that is already defined or scattered is shared, not replaced.
		if t.hasRunSpec() || t.state != Released {
			continue
		}

		m.defineTask(t, d, programs, priority, s)
		t.set(flagNewInGraph)
		created = append(created, t)
	}

	return created
}

// defineTask copies a definition into t, except for the dependencies.
func (m *Machine) defineTask(t *task, d *wire.TaskDef, programs graphPrograms, graphPriority float64, s *share) {
	t.set(flagRunSpec)
	t.setLane(&s.lanes[mainLane])
	t.runSpec = d.RunSpec
	t.restrictions = m.placement.restrictionsOf(d, programs.of(d))
	t.restrictions.tasks++

	t.priority = [3]float64{-d.Priority, graphPriority, float64(d.Order)}
	if math.IsNaN(d.Priority) { // NaN cannot be ordered
		t.priority[0] = 0
	}

	if d.Actor {
		t.set(flagActor)
	}
	if d.Retries > 0 {
		t.rareFields().retries = d.Retries
	}
	if d.Timeout > 0 {
		t.rareFields().timeout = d.Timeout
	}
	if !d.Annotations.IsNil() {
		t.rareFields().annotations = d.Annotations
	}
	for _, name := range d.Functions {
		if !slices.Contains(t.group.functions, name) {
			t.group.functions = append(t.group.functions, name)
		}
	}
	if len(d.CallDigests) > 0 {
		t.rareFields().callDigests = d.CallDigests
	}
}

// graphPrograms holds the programs that define the functions of a graph.
type graphPrograms struct {
	executable string // default for Go tasks, or the mark of a batch
	python     string // a wire.PythonProgram
}

// of returns a task's program. Workers supply everything that runtimes other than Go and Python need.
func (g graphPrograms) of(d *wire.TaskDef) string {
	switch {
	case strings.HasPrefix(g.executable, batchProgram):
		return g.executable
	case d.Runtime == runtimes.Go:
		return cmp.Or(d.Program, g.executable)
	case isPythonTask(d):
		return g.python
	}
	return ""
}

func isPythonTask(d *wire.TaskDef) bool { return d.Runtime == "" || d.Runtime == pythonRuntime }

// pythonProgramOf returns the program of the Python tasks that c submits from parent, which may be nil.
func (c *client) pythonProgramOf(binding string, parent *task) string {
	// The graph was sent before the client moved to another environment, or is being sent again.
	if binding != "" && binding != c.python.Binding() {
		program := wire.PythonProgram{Version: c.python.Version}
		if binding != wire.OwnEnvironment {
			program.Environment = binding
		}
		return program.String()
	}

	// Dask's client does not know that the task that created it runs in a sent environment.
	if parent != nil && c.python.Environment == "" && parent.restrictions.environment.isSent() {
		return parent.restrictions.program
	}
	return c.pythonProgram
}

// addDependencies adds the dependencies of a new task. A task with an unknown dependency can never run.
func (m *Machine) addDependencies(t *task, dependencies []wire.Key) {
	if len(dependencies) > 0 {
		t.dependencies = make([]edge, 0, len(dependencies))
	}

	for _, k := range dependencies {
		d := m.tasks.Get(k)
		switch {
		case d == nil:
			t.markLostDependencies("task " + t.key.Short() + " depends on " + k.Short() +
				", which is not known to the scheduler; submit it together with the task, or keep a future for it")
		case d.is(flagLostDependencies) && d.state == Released: // a result in memory is usable even if its inputs are lost
			t.markLostDependencies(d.lostDependenciesReason())
		case len(d.dependents) > 0 && d.dependents[len(d.dependents)-1].task == t: // duplicate dependency
		default:
			m.withdrawInlinedResult(d)
			addDependency(t, d)
			t.prefix.addInput(d.prefix)
			addGroupEdge(t, d)
		}
	}
}

func (t *task) dependsOn(d *task) bool {
	for i := range t.dependencies {
		if t.dependencies[i].task == d {
			return true
		}
	}
	return false
}

// nextGraphPriority returns the middle part of a new graph's priorities. Later graphs run
// later, unless they are submitted within FifoTimeout of each other. As in Dask, a
// graph submitted by a task takes precedence over its program's other graphs, and more deeply
// nested graphs take precedence over that, so nested work finishes first.
func (m *Machine) nextGraphPriority(parent *task, fifoTimeout time.Duration) float64 {
	priority, isNew := m.graphPriority(m.event.now, parent, fifoTimeout)
	if isNew {
		m.tasks.graphPriority = priority
		m.tasks.lastGraph = m.event.now
	}
	return priority
}

// graphPriority returns what nextGraphPriority would, without using it up.
func (m *Machine) graphPriority(now clock.Time, parent *task, fifoTimeout time.Duration) (priority float64, isNew bool) {
	if parent != nil {
		return min(parent.priority[0], parent.priority[1], 0) - 0.01, false
	}

	if m.tasks.lastGraph.IsZero() || now.Sub(m.tasks.lastGraph) > fifoTimeout {
		return m.tasks.graphPriority + 1, true
	}
	return m.tasks.graphPriority, false
}
