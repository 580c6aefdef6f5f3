package state

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// group is a task group: the tasks with the same name and token, typically from one
// collection.
type group struct {
	name           string
	prefix         *prefix
	tasks          int
	counts         Counts
	nbytes         int64
	computeSeconds float64
	start, stop    float64
	node           groupNode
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
		if g.prefix.groups == 1 {
			g.prefix.inputs = nil
		}
	}

	s.tasks.list(g.prefix)
	s.tasks.lastGroup = g
	return g
}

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
	Nbytes       int64 // total size of the results in memory
	Duration     time.Duration
	Start, Stop  float64 // Unix seconds on the workers' clocks; 0 if nothing has run
}

// CountGroups returns the number of task groups.
func (m *Machine) CountGroups() int { return len(m.tasks.groups) }

// Groups returns the statistics of all task groups, sorted by name.
func (m *Machine) Groups() []GroupInfo {
	r := make([]GroupInfo, 0, len(m.tasks.groups))
	for _, g := range m.tasks.groups {
		r = append(r, GroupInfo{
			Name:     g.name,
			Prefix:   g.prefix.name,
			Counts:   g.counts,
			Nbytes:   g.nbytes,
			Duration: seconds(g.computeSeconds),
			Start:    g.start,
			Stop:     g.stop,
		})
	}

	slices.SortFunc(r, func(a, b GroupInfo) int { return strings.Compare(a.Name, b.Name) })
	return r
}
