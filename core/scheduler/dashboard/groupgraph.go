package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
)

// Limits of the graph, beyond which it would be unreadable.
const (
	maxGraphGroups = 100
	maxGraphEdges  = 400
)

// groupGraph holds task groups, oldest first, and the dependencies between them.
type groupGraph struct {
	Groups []taskGroup `json:"groups"`
	Total  int         `json:"total"` // includes the groups that are left out
}

type taskGroup struct {
	ID         uint64          `json:"id"`
	Name       string          `json:"name"`
	Prefix     string          `json:"prefix"`
	Colour     int             `json:"colour"`
	Progress   status.Progress `json:"progress"`
	Tasks      map[string]int  `json:"tasks"`       // by state, or "cancelled"
	Inputs     []uint64        `json:"inputs"`      // IDs of the groups that its tasks depend on, possibly its own
	MoreInputs bool            `json:"more_inputs"` // some inputs are left out
}

// readGroups runs on the loop.
func readGroups(l *loop.Loop) []state.GroupNode {
	nodes := l.Machine().GroupNodes()
	batches := l.Session().BatchCounts()
	for i := range nodes {
		n := &nodes[i]
		if b, ok := batches[n.Name]; ok { // the state machine holds only a window of a batch
			n.Counts[state.Queued] += b.Queued
			n.Counts[state.Waiting] += b.Waiting
			n.Done = max(n.Done, b.Done)
			n.Erred = max(n.Erred, b.Failed)
			n.Unfinished += b.Queued + b.Waiting
		}
	}
	return nodes
}

// newGroupGraph selects the groups to show. Groups that are running come first, then
// their nearest neighbors, so that an excerpt of a large graph is connected.
func newGroupGraph(nodes []state.GroupNode) *groupGraph {
	slices.SortFunc(nodes, func(a, b state.GroupNode) int {
		return cmp.Or(
			cmp.Compare(b.Counts[state.Processing], a.Counts[state.Processing]),
			cmp.Compare(min(b.Unfinished, 1), min(a.Unfinished, 1)),
			b.Changed.Compare(a.Changed),
			cmp.Compare(a.ID, b.ID),
		)
	})

	byID := make(map[uint64]*state.GroupNode, len(nodes))
	neighbors := map[uint64][]uint64{}
	for i := range nodes {
		n := &nodes[i]
		byID[n.ID] = n
		for _, input := range n.Inputs {
			neighbors[input] = append(neighbors[input], n.ID)
			neighbors[n.ID] = append(neighbors[n.ID], input)
		}
	}

	shown := map[uint64]bool{}
	ids := []uint64{}
	show := func(id uint64) {
		if byID[id] != nil && !shown[id] && len(ids) < maxGraphGroups {
			shown[id] = true
			ids = append(ids, id)
		}
	}

	// Before adding a group that is not running, add the neighbors of those shown, breadth first.
	visited := 0
	for i := range nodes {
		for ; nodes[i].Counts[state.Processing] == 0 && visited < len(ids); visited++ {
			for _, id := range neighbors[ids[visited]] {
				show(id)
			}
		}
		show(nodes[i].ID)
	}

	slices.Sort(ids)

	graph := &groupGraph{Groups: []taskGroup{}, Total: len(nodes)}
	edges := 0
	for _, id := range ids {
		g := newTaskGroup(byID[id])
		for _, input := range byID[id].Inputs {
			if shown[input] && edges < maxGraphEdges {
				g.Inputs = append(g.Inputs, input)
				edges++
			} else if byID[input] != nil {
				g.MoreInputs = true
			}
		}
		graph.Groups = append(graph.Groups, g)
	}

	return graph
}

func newTaskGroup(n *state.GroupNode) taskGroup {
	p := status.Progress{Done: n.Done, Erred: n.Erred, Running: n.Running}
	if n.Changed.IsZero() { // scattered or recovered results
		p.Done = n.Counts[state.Memory]
	}
	p.Tasks = max(n.Tasks, p.Done+p.Erred+n.Unfinished)

	tasks := byState(&n.Counts)
	tasks["erred"] = p.Erred
	tasks["cancelled"] = p.Tasks - p.Done - p.Erred - n.Unfinished

	return taskGroup{
		ID:         n.ID,
		Name:       textutil.ShortenName(n.Name, maxTooltip),
		Prefix:     n.Prefix,
		Colour:     n.Color,
		Progress:   p,
		Tasks:      tasks,
		Inputs:     []uint64{},
		MoreInputs: n.MoreInputs,
	}
}

// graphJSON serves the graph. It is not part of the snapshot, since
// few pages show it, but all of them share one graph per second in the same way.
func (l *live) graphJSON(ctx context.Context, _ *http.Request) (any, error) {
	select {
	case l.buildLock <- struct{}{}:
		defer func() { <-l.buildLock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	if start := time.Now(); !start.Before(l.graphExpires) {
		var nodes []state.GroupNode
		err := l.d.loop.Read(ctx, func() {
			start = time.Now()
			nodes = readGroups(l.d.loop)
		})
		if err != nil {
			return nil, err
		}

		l.graph, err = json.Marshal(newGroupGraph(nodes))
		if err != nil {
			return nil, err
		}

		lifetime := min(max(maxLoopShare*time.Since(start), time.Second), idleInterval)
		l.graphExpires = start.Add(lifetime)
	}

	return l.graph, nil
}
