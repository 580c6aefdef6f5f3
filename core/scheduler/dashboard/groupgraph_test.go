package dashboard

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/state"
)

func TestGroupGraph_LargeShowsActiveGroups(t *testing.T) {
	chain := make([]state.GroupNode, 5000)
	for i := range chain {
		n := &chain[i]
		n.ID = uint64(i + 1)
		n.Inputs = []uint64{uint64(i)}
		n.Unfinished = 1
	}
	chain[2999].Counts[state.Processing] = 1

	g := newGroupGraph(chain)
	first, last := g.Groups[0], g.Groups[len(g.Groups)-1]
	if g.Total != 5000 || len(g.Groups) != maxGraphGroups || first.ID != 2950 || last.ID != 3049 {
		t.Errorf("%d of %d groups, from %d to %d", len(g.Groups), g.Total, first.ID, last.ID)
	}
	if !first.MoreInputs || len(first.Inputs) != 0 || last.MoreInputs || len(last.Inputs) != 1 {
		t.Errorf("first %+v, last %+v", first, last)
	}
}
