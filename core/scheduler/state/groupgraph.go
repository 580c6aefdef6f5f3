package state

import (
	"slices"
	"time"
)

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
	Color        int
}

// GroupNodes returns the task groups except barrierGroup, in no particular order.
func (m *Machine) GroupNodes() []GroupNode {
	nodes := make([]GroupNode, 0, len(m.tasks.groups))
	for _, g := range m.tasks.groups {
		if g.name != barrierGroup {
			nodes = append(nodes, GroupNode{g.node, g.name, g.prefix.name, g.counts, m.History().Color(g.prefix.name)})
		}
	}
	return nodes
}

// barrierGroup holds the barriers of all shuffles, so as a node it would connect unrelated
// ones. The graph leads directly from each shuffle's transfers to its outputs instead.
const barrierGroup = "shuffle-barrier"

// linkGroups records that t depends on d. A barrier may be linked before or after its outputs.
func linkGroups(t, d *task) {
	switch {
	case t.group.name == barrierGroup:
		if len(t.dependencies) == 1 {
			for _, e := range t.dependents {
				e.task.group.node.AddInput(&d.group.node)
			}
		}
	case d.group.name != barrierGroup:
		t.group.node.AddInput(&d.group.node)
	case len(d.dependencies) > 0:
		t.group.node.AddInput(&d.dependencies[0].task.group.node)
	}
}
