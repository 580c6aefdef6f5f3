package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// expectGroups compares the groups, each given as "name done/tasks [inputs]".
func (s *script) expectGroups(want ...string) {
	s.t.Helper()

	nodes := s.m.GroupNodes()
	names := map[uint64]string{}
	got := []string{}

	for _, n := range nodes {
		names[n.ID] = n.Name
	}

	for _, n := range nodes {
		var inputs []string
		for _, id := range n.Inputs {
			inputs = append(inputs, names[id])
		}
		got = append(got, fmt.Sprintf("%s %d/%d %v", n.Name, n.Done, max(n.Tasks, n.Done+n.Erred+n.Unfinished), inputs))
	}

	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Errorf("groups %q, want %q", got, want)
	}
}

func TestGroups_SeparateStages(t *testing.T) {
	s := newScript(t)
	stage := func(name string, inputs ...wire.Key) wire.TaskDef {
		return wire.TaskDef{
			Key:          wire.TupleKey(wire.StrKey(name), wire.IntKey(0)),
			RunSpec:      wire.StringOpaque("f"),
			Dependencies: inputs,
		}
	}

	first := stage("getitem-1")
	chunk := stage("chunk-2", first.Key)
	last := stage("getitem-3", chunk.Key)
	u := graph("", first, chunk, last)
	u.Keys = []wire.Key{last.Key}
	s.do(u)
	s.expectGroups("chunk-2 0/1 [getitem-1]", "getitem-1 0/1 []", "getitem-3 0/1 [chunk-2]")
}

func TestGroups_BarriersDoNotConnectShuffles(t *testing.T) {
	s := newScript(t)
	s.submit("last-1", "first-1", "shuffle-barrier-1<-first-1", "middle-1<-shuffle-barrier-1", "last-1<-shuffle-barrier-2", "shuffle-barrier-2<-middle-1")
	s.expectGroups("first 0/1 []", "last 0/1 [middle]", "middle 0/1 [first]")
}

func TestGroups_ForgottenWithTasks(t *testing.T) {
	s := newScript(t)
	s.join("a")
	s.submit("add-2", "load-1", "add-1<-load-1", "add-2<-add-1")
	s.finish("a", "load-1")
	s.finish("a", "add-1")
	s.expectGroups("add 1/2 [load add]", "load 1/1 []")

	s.release("add-2")
	s.expectGroups()

	s.submit("add-3", "add-3")
	s.expectGroups("add 0/1 []")
}
