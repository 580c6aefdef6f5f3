package state

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestParentTask_IsShownOnlyToItsWorker(t *testing.T) {
	s := newJournaled(t)
	join := func(worker, held string, running ...string) {
		e := s.registration(worker, held, running...)
		e.Principal = worker
		s.do(e)
	}
	shownTo := func(want string) {
		t.Helper()
		for _, principal := range []string{"own", "other", "client"} {
			parent, ok := s.m.ParentTask(wire.StrKey("a"), principal)
			if ok != (principal == want) || ok != (parent.Lineage == "ann") {
				t.Errorf("%s got %+v, %t", principal, parent, ok)
			}
		}
	}

	shownTo("")
	g := graph("a", "a")
	g.Lineage = "ann"
	s.do(g)
	shownTo("")

	join("own", "")
	g.Lineage = "bob" // the key keeps its first definition
	s.do(g)
	shownTo("own")

	s.crash()
	join("other", "")
	shownTo("own")

	join("own", "", "a")
	shownTo("own")

	s.finish("own", "a")
	s.replica("other", "a")
	shownTo("own")
}

func TestParentTask_WithoutPlugins(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 1, Status: "running", Principal: "own"})
	s.submit("a", "a")

	if parent, ok := s.m.ParentTask(wire.StrKey("a"), "own"); !ok || parent.Lineage != "" {
		t.Errorf("got %+v, %t", parent, ok)
	}
	if s.m.tasks.Get(wire.StrKey("a")).rare != nil {
		t.Error("the task has allocated its rare fields")
	}
}
