package state

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// journaled is a script whose machine can crash.
type journaled struct {
	*script
	journal record.State
	epoch   int64
}

func newJournaled(t *testing.T, workers ...string) *journaled {
	t.Helper()

	s := &journaled{script: newScript(t)}
	s.crash()
	for _, w := range workers {
		s.rejoin(w, "")
	}
	return s
}

// crash replaces the machine with one that continues from its records.
func (s *journaled) crash() {
	s.t.Helper()
	s.journal.Apply(s.m.TakeRecords()...)
	s.m = New(s.m.config)
	s.epoch++
	s.do(Recover{State: &s.journal, Epoch: s.epoch})
	s.skip()
}

// rejoin registers a worker that holds a result, unless held is empty, and is still running tasks.
func (s *journaled) rejoin(worker, held string, running ...string) {
	s.t.Helper()
	s.do(s.registration(worker, held, running...))
}

func (s *journaled) registration(worker, held string, running ...string) AddWorker {
	s.t.Helper()

	e := AddWorker{Address: worker, NThreads: 1, Status: "running", Capabilities: Capabilities{GDask: true}}
	if held != "" {
		e.Held = wire.KeySizes{{Key: wire.StrKey(held), Nbytes: 8}}
	}

	for _, key := range running {
		e.Running = append(e.Running, wire.RunningTask{Key: wire.StrKey(key), RunID: s.run(worker, key).RunID})
	}
	return e
}

func (s *journaled) timeOut() {
	s.t.Helper()
	for range recoveryTimeout/time.Second + 2 {
		s.wait(time.Second)
	}
}

func (s *journaled) has(key string, want State) {
	s.t.Helper()

	got, known := s.m.State(wire.StrKey(key))
	if !known {
		got = Forgotten
	}
	if got != want {
		s.t.Fatalf("%s is %v, want %v", key, got, want)
	}
}

func TestRecovery_RepeatedRegistrationKeepsRuns(t *testing.T) {
	for _, isRecoveryOver := range []bool{false, true} {
		for _, seceded := range []bool{false, true} {
			s := newJournaled(t, "a")
			s.submit("y", "x", "y<-x")
			s.finish("a", "x")
			s.rejoin("b", "")
			s.crash()

			e := s.registration("a", "x", "y")
			e.Running[0].Seceded = seceded
			s.do(e)
			if isRecoveryOver {
				s.rejoin("b", "")
			}

			e.Rejoins = true
			s.do(e)
			s.has("x", Memory)
			s.has("y", Processing)
			if got, want := s.m.tasks.Get(wire.StrKey("y")).runID, e.Running[0].RunID; got != want {
				t.Errorf("recovery over: %t, seceded: %t: y has run %d, want %d", isRecoveryOver, seceded, got, want)
			}
		}
	}
}

func TestRecovery_CountsFailureOnce(t *testing.T) {
	s := newJournaled(t, "a")
	x := taskDef("x")
	x.Retries = 1
	s.submit("x", x)

	e := s.registration("a", "", "x")
	e.HeldGenerations = []int64{} // keeps the script from updating the run's label
	e.Running[0].Generation = s.generation(x.Key)
	_, erred, _ := s.late("a", "x", e.Running[0].RunID)
	s.do(erred)

	s.crash() // before the worker hears of the retry
	s.do(e)
	s.do(erred)
	s.has("x", Processing)
}

func TestRecovery_RunsNothingTwice(t *testing.T) {
	s := newJournaled(t, "a")
	s.submit("z", "x", "y<-x", "z<-y")
	s.finish("a", "x")
	s.finish("a", "y")
	s.rejoin("b", "")
	s.crash()
	s.rejoin("b", "")

	s.expect()
	if absent := s.m.AbsentWorkers(); !slices.Equal(absent, []string{"a"}) {
		t.Errorf("absent workers = %v", absent)
	}

	s.rejoin("a", "y", "z")
	s.expect()

	s.finish("a", "z")
	s.has("z", Memory)
	s.has("y", Released)
}

func TestRecovery_NewTasksDoNotWait(t *testing.T) {
	s := newJournaled(t, "a")
	s.submit("x", "x")
	old := s.run("a", "x").RunID
	s.crash()
	s.rejoin("b", "")
	s.submit("y z", "y", "z<-x")

	s.expect("b: compute y")
	if run := s.run("b", "y").RunID; run <= old {
		t.Errorf("run ID %d follows %d", run, old)
	}

	s.finish("b", "y")
	s.timeOut()
	s.has("x", Processing)
}

func TestRecovery_ReplacementStopsWait(t *testing.T) {
	s := newJournaled(t, "a")
	s.submit("x", "x")
	s.crash()
	s.do(AddWorker{Address: "other", Name: "a", NThreads: 1, Status: "running"})
	s.expect("other: compute x")
}

func TestRecovery_ReleaseKeepsInputs(t *testing.T) {
	s := newJournaled(t, "a", "b")
	s.scatter("c", "a", "x")
	s.submit("y", "y<-x")
	s.crash()
	s.rejoin("a", "x")
	s.release("x")
	s.rejoin("b", "")
	s.has("y", Processing)
}

func TestRecovery_ReportsLostData(t *testing.T) {
	s := newJournaled(t, "a")
	s.scatter("c", "a", "x")
	s.submit("y", "y<-x")
	s.crash()
	s.timeOut()
	s.contains(s.said("c: y cancelled"), "scheduler restarted", "holds x")
}

func TestRecovery_Actors(t *testing.T) {
	s := newJournaled(t, "a")
	s.submit("x", actorDef("x"))
	s.finish("a", "x")
	s.rejoin("b", "")
	s.crash()
	s.rejoin("b", "x") // only a handle

	s.rejoin("a", "x")
	if a, b := s.m.Actors("a"), s.m.Actors("b"); a != 1 || b != 0 || s.holding("x") != "a b" {
		t.Errorf("a has %d actors, b has %d; holders are %s", a, b, s.holding("x"))
	}

	s.crash()
	s.rejoin("b", "x")
	s.timeOut()
	s.contains(s.said("c: x erred"), "Actor was lost")
}

func TestRecovery_RunWaitsForActor(t *testing.T) {
	// restart returns a script in which b, which runs y, has reconnected before the home of the actor x.
	restart := func(t *testing.T) *journaled {
		s := newJournaled(t, "a")
		s.submit("x", actorDef("x"))
		s.finish("a", "x")
		s.rejoin("b", "")

		y := taskDef("y<-x")
		y.Workers = []string{"b"}
		s.submit("y", y)
		s.crash()
		s.rejoin("b", "x", "y")
		s.expect()
		return s
	}

	t.Run("running", func(t *testing.T) {
		s := restart(t)
		s.rejoin("a", "x")
		s.expect("c: x in memory")
		s.has("y", Processing)
	})

	t.Run("finished", func(t *testing.T) {
		s := restart(t)
		s.finish("b", "y")
		s.rejoin("a", "x")
		s.has("y", Memory)
	})

	t.Run("failed", func(t *testing.T) {
		s := restart(t)
		s.fail("b", "y")
		s.rejoin("a", "x")
		s.said("b: compute y")
	})

	t.Run("actor lost", func(t *testing.T) {
		s := restart(t)
		s.timeOut()
		s.has("y", Erred)
	})
}

func TestRecovery_FailuresAndRetries(t *testing.T) {
	s := newJournaled(t, "a")
	x := taskDef("x")
	x.Retries = 1
	s.submit("y", x, "y<-x")
	s.fail("a", "x")
	s.crash()
	s.rejoin("a", "")
	s.fail("a", "x")
	s.crash()
	s.rejoin("a", "")
	s.expect("c: y erred: boom x")

	s.do(RetryKeys{Keys: ks("y")})
	s.crash()
	s.rejoin("a", "")
	s.expect("a: compute x")
}

func TestRecovery_RetryReachesFailedDependents(t *testing.T) {
	s := newJournaled(t, "a", "b")
	s.submit("y", "x", "y<-x")
	s.crash()
	s.rejoin("a", "", "x")
	s.fail("a", "x")
	s.has("y", Erred)

	s.do(RetryKeys{Keys: ks("y")})
	s.has("y", Released)
	s.rejoin("b", "")
	s.has("x", Processing)
	s.has("y", Waiting)
}

func TestRecovery_SkipsFinishedFireAndForget(t *testing.T) {
	s := newJournaled(t, "a")
	s.submit("x y z", "x", "y", "z")
	s.do(ClientDesiresKeys{Client: fireAndForget, Keys: ks("x", "y", "z")})
	s.do(RemoveClient{ID: "c"})
	s.finish("a", "x")
	s.crash()
	s.rejoin("a", "y") // finished while the scheduler was down
	s.has("x", Forgotten)
	s.has("y", Forgotten)
	s.has("z", Processing)
}

func TestRecovery_UsesCurrentDefinition(t *testing.T) {
	s := newJournaled(t)
	for _, spec := range []string{"released", "in effect", "ignored"} {
		x := taskDef("x")
		x.RunSpec = wire.StringOpaque(spec)
		s.submit("x", x, "unused")
		if spec == "released" {
			s.release("x")
		}
	}

	s.crash()
	s.rejoin("a", "")
	if spec := s.run("a", "x").RunSpec.Text(); spec != "in effect" {
		t.Errorf("x runs with the definition %q", spec)
	}
}

func TestRecovery_RejectsStaleResult(t *testing.T) {
	for name, loseContact := range map[string]func(*journaled){"crash": (*journaled).crash, "disconnect": func(s *journaled) { s.lose("a") }} {
		t.Run(name, func(t *testing.T) {
			s := newJournaled(t, "a")
			s.submit("x y", "x", "y")
			s.finish("a", "x")
			stale := s.withCurrentGenerations(s.registration("a", "x", "y"))
			loseContact(s)
			s.release("x", "y")
			s.submit("x y", "x", "y")
			s.skip()
			s.do(stale)
			s.expect("a: free x y", "a: compute x")
		})
	}
}
