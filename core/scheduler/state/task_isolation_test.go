package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// joinIsolating adds the worker "a", which has no memory limit.
func (s *script) joinIsolating() {
	s.t.Helper()
	s.do(AddWorker{Address: "a", NThreads: 4, Status: "running", Capabilities: Capabilities{GDask: true, Engine: true}})
}

func (s *script) replaceIsolating() {
	s.t.Helper()
	s.lose("a")
	s.joinIsolating()
}

func (s *script) isolate(key string, e wire.Isolated) {
	s.t.Helper()
	e.Key = wire.StrKey(key)
	e.RunID = s.run("a", key).RunID
	s.do(Isolated{Worker: "a", Isolated: &e})
}

// hasTurn checks the length of a task's turn, which is 0 unless it is a suspect.
func (s *script) hasTurn(key string, want float64) {
	s.t.Helper()
	var got float64
	if isolation := s.run("a", key).Isolation; isolation != nil {
		got = isolation.Seconds
	}
	if got != want {
		s.t.Fatalf("the turn of %s is %v seconds, want %v", key, got, want)
	}
}

// withSuspects returns a script in which x and y have died together twice.
func withSuspects(s *script) *script {
	s.t.Helper()
	s.joinIsolating()
	s.submit("x y", "x", "y")
	s.replaceIsolating()
	s.hasTurn("x", 0)
	s.replaceIsolating()
	s.hasTurn("x", 10)
	return s
}

func TestIsolation_FailsOnlyTaskThatRanAlone(t *testing.T) {
	s := withSuspects(newScript(t))
	for range 2 {
		s.isolate("x", wire.Isolated{})
		s.replaceIsolating()
	}

	s.states("x erred", "y processing")
	if y, _ := s.m.Task(wire.StrKey("y")); y.Suspicious != 2 {
		t.Errorf("y is blamed for %d deaths, want 2", y.Suspicious)
	}

	s.finish("a", "y")
	s.replaceIsolating()
	s.hasTurn("y", 0)
}

func TestIsolation_ForgivesDeathsCausedByAnotherFunction(t *testing.T) {
	s := newScript(t)
	s.joinIsolating()
	s.submit("x-1 x-2 y", "x-1", "x-2", "y")
	s.replaceIsolating()
	s.replaceIsolating()

	failsAfter := func(key string, deathsAlone int) {
		t.Helper()
		for range deathsAlone {
			s.states(key + " processing")
			s.isolate(key, wire.Isolated{})
			s.replaceIsolating()
		}
		s.states(key + " erred")
	}
	failsAfter("x-1", 2)
	failsAfter("x-2", 2)
	failsAfter("y", 4)
}

func TestIsolation_NoAllowedFailures(t *testing.T) {
	for name, die := range map[string]func(*script, string){
		"worker": func(s *script, _ string) { s.replaceIsolating() },
		"program host": func(s *script, keys string) {
			for key := range strings.FieldsSeq(keys) {
				death := &wire.WorkerDeath{ProgramName: "p"}
				s.do(Reschedule{Worker: "a", Reschedule: &wire.Reschedule{Key: wire.StrKey(key), Death: death}})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, allowFailures(0))
			s.joinIsolating()
			s.submit("only", "only")
			die(s, "only")
			s.states("only erred")

			s.submit("x y", "x", "y")
			die(s, "x y")
			s.isolate("x", wire.Isolated{})
			die(s, "x")
			s.states("x erred", "y processing")
		})
	}
}

func TestIsolation_LimitsDeathsInCompany(t *testing.T) {
	s := withSuspects(newScript(t))
	for _, turn := range []float64{10, 40, 160, 640, 2560, 2560, 2560} {
		s.states("x processing")
		s.hasTurn("x", turn)
		s.isolate("x", wire.Isolated{OtherPrograms: true})
		s.replaceIsolating()
	}
	s.states("x erred", "y erred")
}

func TestIsolation_SparesSecededParent(t *testing.T) {
	s := withSuspects(newScript(t))
	for _, turn := range []float64{41, 161} {
		s.isolate("x", wire.Isolated{})
		s.do(LongRunning{Worker: "a", LongRunning: &wire.LongRunning{Key: wire.StrKey("x")}})
		s.isolate("y", wire.Isolated{Seceded: true})
		s.replaceIsolating()
		s.hasTurn("x", turn)
	}
	s.states("x processing", "y erred")
}

func TestIsolation_SurvivesRestart(t *testing.T) {
	s := newJournaled(t)
	withSuspects(s.script)
	s.crash()
	s.joinIsolating()
	s.hasTurn("x", 10)
}

func TestIsolation_ExplainsWaits(t *testing.T) {
	s := withSuspects(newScript(t))
	s.submit("z", "z")
	s.contains(fmt.Sprint(s.m.Explain(wire.StrKey("x"))), "x runs alone", "up to 10s")
	s.contains(fmt.Sprint(s.m.Explain(wire.StrKey("z"))), "first runs the tasks that may have crashed")
}
