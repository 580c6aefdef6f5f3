package state

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func returning(address string, held ...string) AddWorker {
	e := AddWorker{Address: address, NThreads: 1, Status: "running"}
	for _, k := range ks(held...) {
		e.Held = append(e.Held, wire.KeySize{Key: k, Nbytes: 8})
	}
	return e
}

func (s *script) wantState(key string, want State) {
	s.t.Helper()
	if got, _ := s.m.State(wire.StrKey(key)); got != want {
		s.t.Fatalf("%s is %v, want %v", key, got, want)
	}
}

func TestAbsence_DefersNewWork(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.do(SetAbsent{Address: "w", Absent: true})
	s.submit("a", "a")
	if keys := s.m.Processing("w"); len(keys) > 0 {
		t.Fatalf("the absent worker got %v", keys)
	}

	s.do(SetAbsent{Address: "w"})
	s.wantState("a", Processing)
}

func TestAbsence_PrefersAndKeepsReachableReplica(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.scatter("c", "v", "a")
	s.replica("w", "a")
	s.do(SetAbsent{Address: "w", Absent: true})

	a := s.m.tasks.Get(wire.StrKey("a"))
	if s.m.replicas.canDrop(a, s.m.workers.byAddress["v"]) {
		t.Error("the only reachable replica can be dropped")
	}
	if got := a.addresses(); !slices.Equal(got, []string{"v"}) {
		t.Errorf("peers would fetch from %v", got)
	}
}

func TestAbsence_ReturnWithoutStream(t *testing.T) {
	for _, givenUp := range []bool{false, true} {
		s := newScript(t)
		s.join("w")
		actor := taskDef("actor")
		actor.Actor = true
		s.submit("actor", actor)
		s.finish("w", "actor")
		for _, key := range []string{"kept", "redefined"} {
			s.submit(key, key)
			s.finish("w", key)
		}

		e := s.withCurrentGenerations(returning("w", "actor", "kept", "redefined"))
		s.release("redefined")
		s.submit("redefined", "redefined")
		s.do(SetAbsent{Address: "w", Absent: true})
		if givenUp {
			s.do(RemoveWorker{Address: "w", GivenUp: true})
		}

		e.Rejoins = !givenUp
		s.do(e)

		s.wantState("kept", Memory)
		s.wantState("redefined", Processing)
		if got, _ := s.m.State(actor.Key); (got == Memory) == givenUp {
			t.Errorf("given up: %t; the actor is %v", givenUp, got)
		}
	}
}

func TestAbsence_NewRegistrationIsNoDeath(t *testing.T) {
	s := newScript(t)
	s.joinOn("host", "w")
	s.addCommand("a", Location{})

	e := s.m.workers.byAddress["w"].registration
	e.Rejoins = true
	for range s.m.config.AllowedFailures + 1 {
		s.do(e)
		s.wantState("a", Processing)
	}
}

func TestAbsence_NewRegistrationKeepsValueDuringClaim(t *testing.T) {
	s := newScript(t)
	e := returning("w")
	e.Capabilities = Capabilities{GDask: true, Engine: true}
	s.do(e)
	s.do(UpdateData{Client: "c", WhoHas: wire.KeyAddresses{{Key: wire.StrKey("x"), Addresses: []string{"w"}}}})

	e.Held = returning("w", "x").Held
	e.Rejoins = true
	s.do(e)
	s.wantState("x", Memory)
}

func TestPaused_ExtendsNoWorkersTimeout(t *testing.T) {
	s := newScript(t, noFailFast, func(c *Config) { c.NoWorkersTimeout = time.Minute })
	s.submit("a", "a")
	s.wait(time.Second)

	s.pauseScheduler(time.Hour)
	if got, _ := s.m.State(wire.StrKey("a")); got == Erred {
		t.Error("the pause counted against the task")
	}
}

func TestAbsence_ReplicateWaits(t *testing.T) {
	absent := SetAbsent{Address: "w", Absent: true}
	replicate := Replicate{ID: 1, Keys: ks("x"), Timeout: time.Minute}
	for _, events := range [][]Event{{absent, replicate}, {replicate, absent}} {
		for _, returns := range []bool{true, false} {
			s := newScript(t)
			s.join("v", "w")
			s.scatter("c", "v", "x")
			s.do(events[0])
			s.do(events[1])
			if got := s.done(); got != "" {
				t.Fatalf("ended during the absence: %s", got)
			}

			if returns {
				s.skip()
				s.do(SetAbsent{Address: "w"})
				s.said("w: fetch x")
				s.replica("w", "x")
			} else {
				s.do(RemoveWorker{Address: "w", GivenUp: true})
			}
			if got := s.done(); got != "1 OK" {
				t.Errorf("returns=%v: ends: %s", returns, got)
			}
		}
	}
}
