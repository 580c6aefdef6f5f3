package state

import (
	"fmt"
	"testing"
	"time"
)

func TestRetire_RestartKeepsOnlyIrreplaceableValues(t *testing.T) {
	s := onlyCopy(t)
	s.submit("b d", "a", "b<-a", "c<-x", "d<-c")
	for range 4 {
		s.finish("u", s.m.workers.byAddress["u"].processing[0].key.String())
	}

	s.release("x")
	s.drain(Retire{Restarts: true})
	s.wantDone("1 no-recipients d")

	s.release("d")
	s.drain(Retire{Restarts: true})
	s.wantDone("1 OK")

	s.leave("u")
	s.join("v")
	s.states("a processing", "b waiting")
}

func TestRetire_RestartKeepsResultOfItsActor(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.submit("a b", actorDef("a"), "b<-a")
	s.finish("u", "a")
	s.finish("u", "b")
	s.drain(Retire{Restarts: true})
	s.wantDone("1 no-recipients b")
}

func TestRetire_RestartListsInterruptedWork(t *testing.T) {
	s := onlyCopy(t)
	s.submit("actor", actorDef("actor"))
	s.finish("u", "actor")
	s.submit("a b", "a<-x", "b<-a")
	s.finish("u", "a")
	s.join("v")
	s.drain(Retire{Restarts: true})
	s.replica("v", "x")
	s.wantDone("")

	s.m.Apply(s.now.Add(2*time.Minute), Tick{})
	result := s.m.Drain().OperationResults[0]
	if result.Status != OperationOK || fmt.Sprint(result.Interrupted) != "{[b] [actor] 1}" {
		t.Errorf("got %+v", result)
	}
}
