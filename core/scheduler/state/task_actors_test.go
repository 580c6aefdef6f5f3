package state

import (
	"testing"
)

// Other workers hold only handles, which do not keep an actor alive.
func TestActor_HandleDoesNotKeepAlive(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("a", actorDef("a"))
	s.finish("w", "a")
	s.join("v")
	s.replica("v", "a")
	s.skip()
	s.lose("w")

	s.expect("v: gone w", "v: free a",
		"c: a erred: RuntimeError: Worker holding Actor was lost: the state of a is gone; create the actor again")
	if a, _ := s.m.Task(ks("a")[0]); s.m.Actors("v") != 0 || !a.Actor {
		t.Error("the handle's holder counts as the actor's home")
	}
}

func TestActor_BalancedPlacement(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 4, Status: "running"})
	s.do(AddWorker{Address: "v", NThreads: 1, Status: "running"})
	s.submit("a", actorDef("a"))

	first, second := "w", "v"
	if s.m.Actors("v") == 1 {
		first, second = "v", "w"
	}

	s.finish(first, "a")
	if s.m.Actors(first) != 1 || s.m.Actors(second) != 0 {
		t.Fatalf("actors: %d on %s, %d on %s", s.m.Actors(first), first, s.m.Actors(second), second)
	}

	s.submit("b", actorDef("b")) // both workers are idle, so the one with fewer actors wins
	s.finish(second, "b")

	s.submit("c d", actorDef("c"), actorDef("d"))
	if s.m.Actors("v") != 2 || s.m.Actors("w") != 2 {
		t.Errorf("actors: %d and %d", s.m.Actors("v"), s.m.Actors("w"))
	}

	s.do(ClientReleasesKeys{Client: "c", Keys: ks("a", "b", "c", "d")})
	if s.m.Actors("v")+s.m.Actors("w") != 0 {
		t.Error("released actors are counted")
	}
}

func TestActor_PreventsWorkerClose(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("a", actorDef("a"))
	s.finish("w", "a")
	s.join("v")
	if got := s.m.WorkersToClose(ScaleDown{N: 2}); len(got) != 1 || got[0] != "v" {
		t.Errorf("to close: %q", got)
	}
}

func TestActor_MissingOnWorker(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	a := restricted("a", "w")
	a.Actor = true
	s.submit("a", a)
	s.finish("w", "a")
	s.replica("v", "a")
	s.do(MissingData{Worker: "w", Keys: ks("a")})
	s.states("a erred")
}
