package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// joinGDask adds running gdask workers with one thread, which have nannies.
func (s *script) joinGDask(names ...string) {
	s.t.Helper()
	for _, n := range names {
		s.do(AddWorker{
			Address: n, Nanny: "nanny-" + n, NThreads: 1, Status: "running", Runtimes: []string{"python", "command"},
			Capabilities: Capabilities{GDask: true, Engine: true, RunsBatches: true},
		})
	}
}

func tryNew(canary string, stable ...string) SetTrial {
	return SetTrial{Members: trial.Members{Stable: stable, Candidates: []trial.Candidate{{Name: "new", Job: "job"}}, Canary: canary}}
}

// onTrial returns a script with the stable worker "old" and the canary "new".
func onTrial(t *testing.T, change ...func(*Config)) *script {
	s := newScript(t, change...)
	s.joinGDask("old")
	s.do(tryNew("new", "old"))
	s.joinGDask("new")
	return s
}

func (s *script) wantEvidence(finished bool, want string) {
	s.t.Helper()

	e := s.m.Evidence("")
	got := e.Failures["job"]
	if e.Finished["job"] != finished || (got == "") != (want == "") || !strings.Contains(got, want) {
		s.t.Fatalf("the evidence is %+v, want finished: %v, failure: %q", e, finished, want)
	}
}

func TestTrial_CanaryGetsTaskDespiteLocality(t *testing.T) {
	s := onTrial(t)
	s.data("input", "old", mega)
	s.submit("x", "x<-input")
	s.wantOn("x", "new")
	s.wantEvidence(false, "")

	s.replica("new", "input")
	s.finish("new", "x")
	s.wantEvidence(true, "")
}

func TestTrial_OldVersionDecidesWhoseFaultItIs(t *testing.T) {
	for _, isTasksFault := range []bool{false, true} {
		s := onTrial(t)
		s.submit("x", "x")
		s.fail("new", "x")
		s.wantOn("x", "old")
		s.wantEvidence(false, "")

		if isTasksFault {
			s.fail("old", "x")
			s.states("x erred")
			s.wantEvidence(false, "")
		} else {
			s.finish("old", "x")
			s.states("x memory")
			s.wantEvidence(false, "boom x")
		}
	}
}

func TestTrial_OnlyOldVersionGivesEvidence(t *testing.T) {
	s := onTrial(t)
	s.submit("x", "x")
	s.fail("new", "x")
	s.leave("old")
	s.finish("new", "x")
	s.wantEvidence(true, "")
}

func TestTrial_DisputeKeepsRestrictions(t *testing.T) {
	s := onTrial(t)
	s.submit("x", onWorker("x", "new"))
	s.fail("new", "x")
	s.states("x erred")
}

func TestTrial_SuccessEndsStreak(t *testing.T) {
	s := onTrial(t)
	s.submit("long", onWorker("long", "old"))
	for i := range 2 * maxOpenFailures {
		bad, good := fmt.Sprint("bad", i), fmt.Sprint("good", i)
		s.submit(bad, bad)
		s.fail("new", bad)
		s.submit(good, good)
		s.finish("new", good)
	}
}

func TestTrial_EvidenceQuotesErrorOfBatchTask(t *testing.T) {
	s := onTrial(t)
	s.submit("x", "x")
	s.do(TaskErred{Worker: "new", TaskErred: &wire.TaskErred{
		Key: wire.StrKey("x"), RunID: s.run("new", "x").RunID, Outcome: &wire.Outcome{Status: "exit code 1", Detail: "no device"},
	}})
	s.finish("old", "x")
	s.wantEvidence(false, "(exit code 1: no device)")
}

func TestTrial_DeathBlamesNoBatchTask(t *testing.T) {
	for name, die := range map[string]func(*batchRig){
		"worker": func(r *batchRig) {
			r.Apply(r.now, RemoveWorker{Address: "w"})
			r.Apply(r.now, WorkerExit{Address: "w", ExitCode: 3})
		},
		"process": func(r *batchRig) {
			r.Apply(r.now, Reschedule{Worker: "w", Reschedule: &wire.Reschedule{Key: r.keys[0], Death: &wire.WorkerDeath{ExitCode: 3}}})
		},
	} {
		for _, isCandidate := range []bool{false, true} {
			r := newBatchRig()
			old := r.worker
			old.Address = "old"
			r.Apply(r.now, old)
			if isCandidate {
				r.Apply(r.now, SetTrial{Members: trial.Members{Stable: []string{"old"}, Candidates: []trial.Candidate{{Name: "w"}}}})
			}

			die(r)
			if ends := r.answer("", ""); len(ends) == 0 || ends[0].Suspected == isCandidate {
				t.Errorf("the %s has died on a candidate: %t, and the ends are %+v", name, isCandidate, ends)
			}
		}
	}
}

func TestTrial_DisputeUsesNoRetry(t *testing.T) {
	s := onTrial(t)
	x := taskDef("x")
	x.Retries = 1
	s.submit("x", x)
	s.fail("new", "x")
	s.fail("old", "x")
	s.states("x processing")
}

func TestTrial_DisputedTaskIsNotStolen(t *testing.T) {
	s := onTrial(t)
	s.submit("x long", "x", "long")
	s.fail("new", "x")
	s.wantOn("x", "old")

	x := s.m.tasks.Get(wire.StrKey("x"))
	if s.m.stealing.canTake(s.m.workers.byName["new"], x) {
		t.Error("the candidate may take the task back")
	}
}

func TestTrial_LastOldWorkerRepeatsTaskWhileItDrains(t *testing.T) {
	s := onTrial(t)
	s.submit("x long", "x", "long")
	s.do(Retire{ID: 1, Address: "old", Timeout: time.Hour})
	s.fail("new", "x")
	s.wantOn("x", "old")
}

func TestTrial_OccasionalFailuresDoNotProlongLastDrain(t *testing.T) {
	s := onTrial(t)
	s.submit("x long", "x", "long")
	s.do(Retire{ID: 1, Address: "old", Timeout: time.Hour})
	s.fail("new", "x")
	s.finish("old", "long")

	s.submit("good", "good")
	s.finish("new", "good")
	s.submit("y", "y")
	s.fail("new", "y")
	s.states("y erred")
}

func TestTrial_LostHostIsNoEvidence(t *testing.T) {
	s := onTrial(t)
	s.lose("new")
	s.do(WorkerExit{Address: "new", Reason: failure.Preempted})
	s.wantEvidence(false, "")
}

func TestTrial_FailureIsFinalWithoutOldVersion(t *testing.T) {
	s := onTrial(t)
	s.leave("old")
	s.submit("x", "x")
	s.fail("new", "x")
	s.states("x erred")
}

func TestTrial_FailingCandidateWaitsForVerdict(t *testing.T) {
	s := onTrial(t)
	s.submit("long", onWorker("long", "old"))
	s.many("x", 10)

	var disputed []string
	for s.load("new") > 0 {
		key := s.m.Processing("new")[0].String()
		s.fail("new", key)
		disputed = append(disputed, key)
	}
	if len(disputed) != maxOpenFailures {
		t.Fatalf("the candidate has failed %v", disputed)
	}

	// Cancelled tasks never get a verdict.
	s.fail("old", disputed[0])
	s.cancel("c", true, disputed[1:]...)
	if s.load("new") == 0 {
		t.Error("the candidate gets no task although none is disputed")
	}
}

func TestTrial_RejectedCandidateGetsNoTasks(t *testing.T) {
	s := onTrial(t)
	rejected := tryNew("", "old")
	rejected.Candidates[0].Rejected = true
	s.do(rejected)
	s.many("x", 3)
	s.expectAssigned("new", "x", 0)

	s.do(SetTrial{})
	s.expectAssigned("new", "x", 1)
}

func TestTrial_DeathBlamesNoTask(t *testing.T) {
	for name, die := range map[string]func(*script){
		"died: ": func(s *script) {
			s.lose("new")
			s.do(WorkerExit{Address: "new", ExitCode: 3})
		},
		"its process died": func(s *script) {
			s.do(Reschedule{Worker: "new", Reschedule: &wire.Reschedule{Key: wire.StrKey("x"), Death: &wire.WorkerDeath{ExitCode: 3}}})
		},
	} {
		s := onTrial(t, allowFailures(0))
		s.submit("x", "x")
		die(s)
		s.finish("old", "x")
		s.wantEvidence(false, name)
	}
}

// The verdict stops the canary, and a supervisor that is stopped reports no crash.
func TestTrial_AwaitsSupervisorOfAbortedCanary(t *testing.T) {
	for want, end := range map[string]func(*script){
		"exit code 3":    func(s *script) { s.do(WorkerExit{Address: "new", Pid: 7, ExitCode: 3}) },
		"its layer died": func(s *script) { s.wait(rejoinTimeout) },
	} {
		s := onTrial(t)
		s.do(WorkerExit{Address: "new", Pid: 7, ExitCode: 1, Reason: failure.Aborted, LastLog: []string{"its layer died"}, FromJob: true})
		s.lose("new")
		s.wantEvidence(false, "")

		end(s)
		s.wantEvidence(false, want)
	}
}

func TestTrial_NewJobStartsWithoutEvidence(t *testing.T) {
	s := onTrial(t)
	s.submit("x", "x")
	s.finish("new", "x")
	s.do(tryNew("", "old"))
	s.wantEvidence(true, "")

	next := tryNew("", "old")
	next.Candidates[0].Job = "next"
	s.do(next)
	if e := s.m.Evidence(""); e.Finished["next"] {
		t.Errorf("the evidence is %+v", e)
	}
}

func TestTrial_WorkIsWhatCanaryCouldRun(t *testing.T) {
	s := newScript(t)
	s.joinGDask("old")
	s.submit("x", "x")
	s.do(tryNew("new", "old"))
	s.joinGDask("new")
	if s.m.Evidence("").NoWork {
		t.Error("a running task is no work")
	}

	s.finish("old", "x")
	s.submit("a b", onWorker("a", "old"), onWorker("b", "old"))
	if !s.m.Evidence("").NoWork {
		t.Error("tasks that only the old worker may run would keep the reload waiting")
	}
}

func TestTrial_FaultyTasksDoNotHoldUpReload(t *testing.T) {
	s := onTrial(t)
	s.data("input", "old", mega)
	for i := range maxTaskFaults {
		key := fmt.Sprint("bad", i)
		s.submit(key, key+"<-input")
		if s.m.Evidence("").NoWork {
			t.Fatalf("the reload gives up after %d tasks", i)
		}
		s.fail("new", key)
		s.fail("old", key)
	}

	s.submit("x y", "x<-input", "y<-input")
	s.wantOn("x", "new")
	s.wantOn("y", "new")
	if !s.m.Evidence("").NoWork {
		t.Error("the reload is still waiting")
	}
}

func TestTrial_ScatteredValueStaysWithOldVersion(t *testing.T) {
	s := newScript(t)
	s.joinGDask("old")
	s.scatter("c", "old", "value")
	s.submit("result", "result")
	s.finish("old", "result")
	s.joinGDask("other")
	s.do(tryNew("", "old", "other"))
	s.joinGDask("new")
	s.replica("new", "value", "result")
	s.skip()

	s.do(Retire{ID: 1, Address: "old", Timeout: time.Hour})
	s.expect("old: status closing_gracefully", "old: drop result", "other: fetch value=[old new]")
	s.replica("other", "value")
	s.leave("old")

	// Neither the memory manager nor the last drain may leave it to the candidate before they must.
	value := s.m.tasks.Get(wire.StrKey("value"))
	other := s.m.workers.byName["other"]
	s.m.replicas.dropUpTo(value, 1, func(w *worker) bool { return w == other })
	if s.m.replicas.canDrop(value, other) || value.whoHas.find(other) == nil {
		t.Error("the last stable worker gives up the value")
	}
}
