package state

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

const mebibyte = 1 << 20

// joinLimited adds a supervised worker with four threads that can run a task alone.
func (s *script) joinLimited(worker string, limit int64) {
	s.t.Helper()

	s.do(AddWorker{
		Address:      worker,
		NThreads:     4,
		Status:       "running",
		MemoryLimit:  limit,
		Capabilities: Capabilities{GDask: true, Engine: true},
		Nanny:        "nanny-" + worker,
	})
}

func (s *script) startAlone(worker, key string) {
	s.t.Helper()
	s.reserves(worker, key, s.m.workers.byAddress[worker].registration.MemoryLimit)

	run := s.run(worker, key)
	if run.Isolation != nil {
		s.do(Isolated{Worker: worker, Isolated: &wire.Isolated{Key: run.Key, RunID: run.RunID}})
	}
	s.do(StartedAlone{Worker: worker, RunID: run.RunID})
}

func (s *script) reserves(worker, key string, want int64) {
	s.t.Helper()
	if got := s.run(worker, key).Memory; got != want {
		s.t.Fatalf("%s reserves %d bytes for %s, want %d", worker, got, key, want)
	}
}

func (s *script) runOutOfMemory(worker string) {
	s.t.Helper()
	s.do(WorkerExit{Address: worker, Signal: "killed", OOM: true, Reason: "oom"})
	s.lose(worker)
}

func allowFailures(n int) func(*Config) { return func(c *Config) { c.AllowedFailures = n } }

func TestOOM_FailsOnlyIfAlone(t *testing.T) {
	for name, die := range map[string]func(s *script, worker string){
		"early report": (*script).runOutOfMemory,
		"late report": func(s *script, worker string) {
			s.lose(worker)
			s.do(WorkerExit{Address: worker, Signal: "killed", OOM: true, Reason: "oom"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, allowFailures(0))
			s.joinLimited("a", 1024*mebibyte)
			s.submit("x y z", "x", "y", "z<-y")
			s.reserves("a", "x", 0)
			die(s, "a")
			s.joinLimited("b", 1024*mebibyte)
			s.reserves("b", "x", 1024*mebibyte)
			s.startAlone("b", "y")
			s.skip()
			die(s, "b")
			if name == "late report" { // it was taken for a crash beside x, so y gets a turn of its own
				s.joinLimited("d", 1024*mebibyte)
				s.startAlone("d", "y")
				s.skip()
				die(s, "d")
			}
			s.states("x no-worker", "y erred", "z erred")

			s.contains(s.said("c: z erred"), "KilledWorker: ", " workers died while processing task y, which does not fit",
				"needs at least 0.95 GiB", "limit is 1.00 GiB", "4 times as many chunks", `chunks="128MiB"`)
			if note := s.m.tasks.Get(wire.StrKey("y")).cause().Message(wire.StrKey("y")).Exception.Text(); !strings.Contains(note, "VThe task needs") {
				t.Errorf("Python receives %q", note)
			}
			if x, _ := s.m.Task(wire.StrKey("x")); x.Suspicious != 0 {
				t.Errorf("x is blamed for %d deaths", x.Suspicious)
			}
		})
	}
}

func TestOOM_HeldTaskFailsOnOtherCause(t *testing.T) {
	for name, end := range map[string]func(*script){
		"crash":     func(s *script) { s.do(WorkerExit{Address: "a", ExitCode: 3}) },
		"no report": func(s *script) { s.wait(exitReportTimeout) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, allowFailures(0))
			s.joinLimited("a", 1000)
			s.submit("x", "x")
			s.joinLimited("b", 1000)
			s.lose("a")
			s.wait(exitReportTimeout / 2)
			s.states("x no-worker")
			end(s)
			s.contains(s.said("c: x erred"), "1 worker died", "allowed-failures is 0")
		})
	}
}

func TestOOM_ProgramReportsUsage(t *testing.T) {
	s := newScript(t)
	s.joinLimited("a", 1024*mebibyte)
	s.submit("y", "x", "y<-x")
	s.finish("a", "x", 300*mebibyte)

	for i := range 4 {
		s.states("y processing")
		if i > 0 {
			s.startAlone("a", "y")
		}

		s.do(Reschedule{Worker: "a", Reschedule: &wire.Reschedule{Key: wire.StrKey("y"), Death: &wire.WorkerDeath{
			ProgramName: "p",
			OutOfMemory: true,
			UsedBytes:   1280 * mebibyte,
		}}})
	}

	s.contains(s.said("c: y erred"), "4 processes died", "needs at least 1.25 GiB",
		"300.00 MiB in 1 input", "chunk size of 64 MiB")
}

func TestOOM_LimitsExcusedDeaths(t *testing.T) {
	s := newScript(t, allowFailures(1))
	s.submit("x", "x")

	for range maxExcused + 2 {
		s.joinLimited("a", 1000)
		s.states("x processing")
		s.runOutOfMemory("a")
	}

	s.states("x erred")
	s.do(RetryKeys{Keys: ks("x")})
	if s.m.tasks.Get(wire.StrKey("x")).rare.suspect != nil {
		t.Error("a retried task is still a suspect")
	}
}

func TestOOM_CountsAllDeathsWithoutIsolation(t *testing.T) {
	s := newScript(t, allowFailures(0))
	s.joinLimited("a", 1000)
	s.submit("x", "x")
	s.runOutOfMemory("a")
	s.do(AddWorker{Address: "dask", Status: "running", MemoryLimit: 1000})
	s.reserves("dask", "x", 0)
	s.runOutOfMemory("dask")
	s.states("x erred")
}

func TestOOM_PrefixEstimateRisesAndDecays(t *testing.T) {
	s := newScript(t)
	s.joinLimited("a", 900)
	s.submit("x-1", "x-1")
	s.runOutOfMemory("a")
	s.joinLimited("b", 900)
	s.submit("x-2 y-1", "x-2", "y-1")
	s.reserves("b", "x-2", 600)
	s.reserves("b", "y-1", 0)

	for range 32 {
		s.submit("x-3", "x-3")
		s.finish("b", "x-3")
		s.release("x-3")
	}

	s.submit("x-4", "x-4")
	s.reserves("b", "x-4", 0)
}

func TestOOM_MovesToLargerWorker(t *testing.T) {
	s := newScript(t, allowFailures(0))
	s.joinLimited("a", 1000)
	s.submit("x-1", "x-1")
	s.runOutOfMemory("a")
	s.joinLimited("b", 1000)
	s.startAlone("b", "x-1")
	s.joinLimited("large", 4000)
	s.submit("p q r s", "p", "q", "r", "s")
	s.joinLimited("idle", 1000)
	s.runOutOfMemory("b")
	s.reserves("large", "x-1", 4000)
	s.submit("x-2", "x-2")

	s.reserves("large", "x-2", 1000)
	if s.m.stealing.canTake(s.m.workers.byAddress["idle"], s.m.tasks.Get(wire.StrKey("x-1"))) {
		t.Error("a small worker may steal the task")
	}

	s.startAlone("large", "x-1")
	s.runOutOfMemory("large")
	s.states("x-1 erred")
}

func TestOversizedInputs_TriedOnce(t *testing.T) {
	s := newScript(t)
	s.joinLimited("a", 1000)
	s.submit("y finalize-1 z", "x", "huge", "y<-x", "finalize-1<-x", "z<-huge")
	s.finish("a", "x", 1500)
	s.finish("a", "huge", 5000)
	s.contains(s.said("c: finalize-1 erred"), "MemoryError")
	s.contains(s.said("c: z erred"), "MemoryError", "16 times as many chunks")

	s.startAlone("a", "y")
	s.runOutOfMemory("a")
	s.contains(s.said("c: y erred"), "KilledWorker", "needs at least 1.46 kiB")
}

func TestOversizedInputs_MoveToLargerWorker(t *testing.T) {
	s := newScript(t)
	s.joinLimited("a", 1000)
	s.submit("y", "x", "y<-x")
	s.joinLimited("large", 9000)
	s.finish("a", "x", 5000)
	s.reserves("large", "y", 0)
}

func TestOOM_SuspicionSurvivesRestart(t *testing.T) {
	s := newJournaled(t)
	s.joinLimited("a", 1000)
	s.submit("x", "x")
	s.runOutOfMemory("a")
	s.crash()
	s.joinLimited("b", 1000)
	s.reserves("b", "x", 1000)
	s.release("x")
	s.submit("x", "x")
	s.crash()
	s.joinLimited("b", 1000)
	s.reserves("b", "x", 0)
}

func TestHeldTask_DependencyFailsBeforeReport(t *testing.T) {
	s := newScript(t, allowFailures(0))
	s.joinLimited("a", 1000)
	s.submit("y", "x", "y<-x")
	s.finish("a", "x")

	s.joinLimited("b", 1000)
	s.lose("a")
	s.fail("b", "x")
	s.states("y erred")

	s.do(WorkerExit{Address: "a", Signal: "killed", OOM: true, Reason: "oom"})
	if s.m.tasks.Get(wire.StrKey("y")).isHeld() {
		t.Error("the task still waits for a report that has arrived")
	}
}

func TestEstimate_RaisedOnlyByReservedRuns(t *testing.T) {
	var e memoryNeed
	for _, step := range []struct{ run, want int64 }{{1, 600}, {10, 600}, {11, 900}, {12, 900}} {
		e.Raise(oomDeath{Limit: 900, Run: step.run, LastRun: max(step.run, 10)})
		if e.Bytes != step.want || e.TooSmall != 0 {
			t.Errorf("after a death of run %d: %+v, want %d bytes", step.run, e, step.want)
		}
	}
}

func TestEstimate_ForgetsSingleDeath(t *testing.T) {
	var e memoryNeed
	e.Raise(oomDeath{Limit: 900, Alone: true})

	for range 2 * initialDecayAfter * maxHalvings {
		if e.Bytes == 0 {
			t.Fatal("forgotten too early")
		}
		e.Finished(2)
	}
	if e.Bytes != 0 || e.TooSmall != 0 {
		t.Errorf("%+v", e)
	}
}

// The workers in this test learn nothing themselves, and die whenever two tasks run together.
func TestEstimate_DeathsBecomeRare(t *testing.T) {
	var e memoryNeed
	deaths := 0
	for run := range int64(20_000) {
		if e.Bytes <= 450 {
			deaths++
			e.Raise(oomDeath{Limit: 900, Run: run, LastRun: run})
		}
		e.Finished(2)
	}

	if deaths > 7 {
		t.Errorf("%d deaths", deaths)
	}
}
