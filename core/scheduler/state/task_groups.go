package state

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// This file tracks task groups, as in Dask, and the graph of them that the dashboard draws.

// group is a task group: the tasks with the same name and token, typically from one
// collection.
type group struct {
	name           string    // the part of the key that its tasks share
	prefix         *prefix   // the prefix that all of them have
	functions      []string  // as in wire.TaskDef; set by defineTask
	tasks          int       // number of known tasks; the group is removed at 0
	counts         Counts    // number of tasks in each state; updated by setState
	nbytes         int64     // total size of the results in memory
	producedBytes  int64     // total size of all results so far, each counted once; updated by setNbytes
	computeSeconds float64   // total compute time of the finished runs; added by recordRun
	start, stop    float64   // time span of those runs, in Unix seconds on the workers' clocks
	node           groupNode // its place in the dashboard's graph
}

// groupOf returns the group for k, creating it if necessary.
func (s *shared) groupOf(k wire.Key) *group {
	name := k.Group()
	if g := s.tasks.lastGroup; g != nil && g.name == name {
		return g
	}

	g := s.tasks.groups[name]
	if g == nil {
		name = string(append([]byte(nil), name...)) // copy, since the group outlives the key
		g = &group{name: name, prefix: s.getOrAddPrefix(history.PrefixName(wire.PrefixOfGroup(name)))}
		s.tasks.groupsCreated++
		g.node.ID = s.tasks.groupsCreated
		s.tasks.groups[name] = g

		g.prefix.groups++

		// The prefix had no tasks, so its recorded inputs describe an earlier computation.
		if g.prefix.groups == 1 {
			g.prefix.inputs = nil
		}
	}

	s.tasks.listPrefix(g.prefix)
	s.tasks.lastGroup = g
	return g
}

// removeFromGroup removes a forgotten task from its group, and the group with its last task.
func (ix *taskIndex) removeFromGroup(t *task) {
	g := t.group
	g.tasks--
	if g.tasks == 0 {
		delete(ix.groups, g.name)
		g.prefix.groups--
		ix.forgetIfUnused(g.prefix)
		if ix.lastGroup == g {
			ix.lastGroup = nil
		}
	}
}

// GroupInfo holds the statistics of a task group.
type GroupInfo struct {
	Name, Prefix string
	Counts       Counts
	Nbytes       int64 // total size of the results, including released ones, as in Dask
	Duration     time.Duration
	Start, Stop  float64 // Unix seconds on the workers' clocks; 0 if nothing has run
}

func (g *group) info() *GroupInfo {
	return &GroupInfo{
		Name:     g.name,
		Prefix:   g.prefix.name,
		Counts:   g.counts,
		Nbytes:   g.producedBytes,
		Duration: seconds(g.computeSeconds),
		Start:    g.start,
		Stop:     g.stop,
	}
}

// CountGroups returns the number of task groups.
func (m *Machine) CountGroups() int { return len(m.tasks.groups) }

// Groups returns the statistics of all task groups, sorted by name.
func (m *Machine) Groups() []GroupInfo {
	r := make([]GroupInfo, 0, len(m.tasks.groups))
	for _, g := range m.tasks.groups {
		r = append(r, *g.info())
	}

	slices.SortFunc(r, func(a, b GroupInfo) int { return strings.Compare(a.Name, b.Name) })
	return r
}

// The group graph records the progress of task groups and the dependencies between them, for the dashboard.

const maxGroupInputs = 256 // per group

// groupNode is a task group. Nodes refer to each other by ID, so that none keeps another alive.
type groupNode struct {
	ID         uint64
	Inputs     []uint64 // groups that its tasks depend on, possibly itself; only ever appended to
	MoreInputs bool     // Inputs is incomplete
	groupProgress

	lastDependent uint64 // saves searching Inputs for each dependency
}

// groupProgress counts a group's tasks in the latest work (see package progress) that it was part of.
type groupProgress struct {
	Tasks                   int // includes cancelled tasks
	Done, Erred, Unfinished int
	Changed                 time.Time
}

// Update resets the counts if they are from before workStart. It must precede each change.
func (p *groupProgress) Update(workStart, now time.Time) {
	if p.Unfinished == 0 && p.Changed.Before(workStart) {
		*p = groupProgress{}
	}
	p.Tasks = max(p.Tasks, p.Done+p.Erred+p.Unfinished)
	p.Changed = now
}

// AddInput records that a task of n depends on a task of input.
func (n *groupNode) AddInput(input *groupNode) {
	if input.lastDependent != n.ID && !slices.Contains(n.Inputs, input.ID) {
		n.MoreInputs = len(n.Inputs) == maxGroupInputs
		if !n.MoreInputs {
			n.Inputs = append(n.Inputs, input.ID)
		}
	}
	input.lastDependent = n.ID
}

// GroupNode is a task group in the dashboard's graph.
type GroupNode struct {
	groupNode
	Name, Prefix string
	Counts       Counts
	Running      int // processing tasks that have a thread
	Color        int
}

// GroupNodes returns the task groups except barrierGroup, in no particular order.
func (m *Machine) GroupNodes() []GroupNode {
	running := map[uint64]int{}
	for t := range m.runningTasks {
		running[t.group.node.ID]++
	}

	nodes := make([]GroupNode, 0, len(m.tasks.groups))
	for _, g := range m.tasks.groups {
		if g.name != barrierGroup {
			nodes = append(nodes, GroupNode{g.node, g.name, g.prefix.name, g.counts, running[g.node.ID], m.History().Color(g.prefix.name)})
		}
	}
	return nodes
}

// barrierGroup holds the barriers of all shuffles, so as a node it would connect unrelated
// ones. The graph leads directly from each shuffle's transfers to its outputs instead.
const barrierGroup = "shuffle-barrier"

// addGroupEdge records that t depends on d. A barrier may get its own dependencies before or after its outputs do.
func addGroupEdge(t, d *task) {
	switch {
	case t.group.name == barrierGroup: // connect the outputs that are already known, once
		if len(t.dependencies) == 1 {
			for _, e := range t.dependents {
				e.task.group.node.AddInput(&d.group.node)
			}
		}
	case d.group.name != barrierGroup:
		t.group.node.AddInput(&d.group.node)
	case len(d.dependencies) > 0: // t is an output, so skip the barrier
		t.group.node.AddInput(&d.dependencies[0].task.group.node)
	}
}
