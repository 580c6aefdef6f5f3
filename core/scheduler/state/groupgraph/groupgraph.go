// Package groupgraph records the progress of task groups and the dependencies between
// them, for the dashboard. It is part of the scheduler's state machine.
package groupgraph

import (
	"slices"
	"time"
)

const maxInputs = 256 // per group

// Node is a task group. Nodes refer to each other by ID, so that none keeps another alive.
type Node struct {
	ID         uint64
	Inputs     []uint64 // groups that its tasks depend on, possibly itself; only ever appended to
	MoreInputs bool     // Inputs is incomplete
	Progress

	lastDependent uint64 // saves searching Inputs for each dependency
}

// Progress counts a group's tasks in the latest work (see package progress) that it was part of.
type Progress struct {
	Tasks                   int // includes cancelled tasks
	Done, Erred, Unfinished int
	Changed                 time.Time
}

// Update resets the counts if they are from before workStart. It must precede each change.
func (p *Progress) Update(workStart, now time.Time) {
	if p.Unfinished == 0 && p.Changed.Before(workStart) {
		*p = Progress{}
	}
	p.Tasks, p.Changed = max(p.Tasks, p.Done+p.Erred+p.Unfinished), now
}

// AddInput records that a task of n depends on a task of input.
func (n *Node) AddInput(input *Node) {
	if input.lastDependent != n.ID && !slices.Contains(n.Inputs, input.ID) {
		if n.MoreInputs = len(n.Inputs) == maxInputs; !n.MoreInputs {
			n.Inputs = append(n.Inputs, input.ID)
		}
	}
	input.lastDependent = n.ID
}
