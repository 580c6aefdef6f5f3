package state

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) wantOutcomes(version, want string) {
	s.t.Helper()
	if got := fmt.Sprint(s.m.VersionOutcomes()[version]); got != want {
		s.t.Fatalf("the outcomes of %s are %s, want %s", version, got, want)
	}
}

func TestVersionOutcomes_AreByRuntimeAndOutlastWorker(t *testing.T) {
	s := newScript(t)
	s.do(SetWorkerVersion{Name: "w", Version: "1"})
	s.joinGDask("w")

	command := taskDef("command")
	command.Runtime = "command"
	s.submit("x command", "x", command)
	s.fail("w", "x")
	s.finish("w", "command")
	s.leave("w")
	s.wantOutcomes("1", "map[command:{true 0 } python:{false 1 boom x}]")
}

func TestVersionOutcomes_BelongToProcess(t *testing.T) {
	s := newScript(t)
	s.do(SetWorkerVersion{Name: "w", Version: "1"})
	s.do(SetWorkerVersion{Name: "other", Version: "1"})
	s.joinGDask("w")

	s.do(SetWorkerVersion{Name: "w", Version: "2"}) // its successor is starting
	s.submit("x", "x")
	s.finish("w", "x")
	s.wantOutcomes("1", "map[python:{true 0 }]")
	s.wantOutcomes("2", "map[]")

	s.do(SetWorkerVersion{Name: "w", Version: "2", IsRunning: true})
	s.submit("y", "y")
	s.lose("w")
	s.wantOutcomes("2", "map[python:{false 1 its worker died}]")
}

// runFlaky runs tasks one by one, each of which fails on a worker with that one's probability.
func (s *script) runFlaky(random *rand.Rand, prefix string, n int, failureRate map[string]float64) {
	for i := range n {
		key := fmt.Sprint(prefix, "-", i)
		s.submit(key, key)
		for t := s.m.tasks.Get(wire.StrKey(key)); t.state == Processing; {
			if w := t.processingOn.address; random.Float64() < failureRate[w] {
				s.fail(w, key)
			} else {
				s.finish(w, key)
			}
		}
		s.cancel("c", true, key)
	}
}

func TestTrial_ComparesFailureRates(t *testing.T) {
	const trials = 40
	for name, c := range map[string]struct {
		before, old, next float64
		fewest, most      int // of the trials that are reverted
	}{
		"equally flaky":      {before: 0.05, old: 0.05, next: 0.05, most: 1},
		"very flaky":         {before: 0.3, old: 0.3, next: 0.3, most: 1},
		"less flaky":         {before: 0.3, old: 0.3, next: 0.02},
		"healthy before":     {next: 0.1, fewest: trials, most: trials},
		"much worse":         {before: 0.05, old: 0.05, next: 0.5, fewest: trials, most: trials},
		"repaired meanwhile": {before: 0.9, next: 0.1, fewest: trials, most: trials},
	} {
		reverted := 0
		for seed := range uint64(trials) {
			random := rand.New(rand.NewPCG(seed, 1))
			s := newScript(t)
			s.joinGDask("old")
			s.runFlaky(random, "before", 60, map[string]float64{"old": c.before})
			s.runFlaky(random, "recent", 60, map[string]float64{"old": c.old})

			s.do(tryNew("new", "old"))
			s.joinGDask("new")
			s.runFlaky(random, "during", 80, map[string]float64{"old": c.old, "new": c.next})
			if s.m.Evidence("").Failures["job"] != "" {
				reverted++
			}
		}

		if reverted < c.fewest || reverted > c.most {
			t.Errorf("%s: %d of %d trials are reverted, want %d to %d", name, reverted, trials, c.fewest, c.most)
		}
	}
}

func TestTrial_EarlierCanariesExcuseNothing(t *testing.T) {
	s := onTrial(t)
	random := rand.New(rand.NewPCG(1, 1))
	s.runFlaky(random, "first", 5, map[string]float64{"new": 1})

	next := tryNew("new", "old")
	next.Candidates[0].Job = "next"
	s.do(next)
	s.runFlaky(random, "good", 5, nil)
	if e := s.m.Evidence(""); e.Failures["next"] != "" {
		t.Fatalf("the evidence is %+v", e)
	}

	s.runFlaky(random, "second", 1, map[string]float64{"new": 1})
	if e := s.m.Evidence(""); e.Failures["next"] == "" {
		t.Fatalf("the evidence is %+v", e)
	}
}

func TestTrial_RevertInterruptsOnlyHungCanary(t *testing.T) {
	for name, c := range map[string]struct {
		earlier                      time.Duration // of a task that the version has finished; 0 if there is none
		isPromoted, isKept, isForced bool
		isInterrupted                bool
	}{
		"first task":            {isInterrupted: true},
		"first task, promoted":  {isPromoted: true, isInterrupted: true},
		"first task, on trial":  {isKept: true},
		"overdue":               {earlier: time.Second, isInterrupted: true},
		"as long as usual":      {earlier: time.Minute},
		"overdue, but promoted": {earlier: time.Second, isPromoted: true},
		"forced":                {earlier: time.Minute, isPromoted: true, isForced: true, isInterrupted: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.joinGDask("old")
			s.do(SetWorkerVersion{Name: "new", Version: "1"})
			if !c.isPromoted {
				s.do(tryNew("new", "old"))
			}
			s.joinGDask("new")

			if c.earlier > 0 {
				s.submit("x-1", onWorker("x-1", "new"))
				s.timed("new", "x-1", c.earlier)
				s.cancel("c", true, "x-1")
			}
			s.submit("x-2", onWorker("x-2", "new"))

			s.do(SetTrial{Stable: []string{"old"}, Candidates: []trial.Candidate{{Name: "new", Job: "job", Rejected: !c.isKept}}})
			s.do(Retire{ID: 1, Address: "new", Timeout: time.Hour, Leaves: c.isForced})
			s.wait(hungAfter / 2)
			s.wantDone("")

			for range 30 {
				s.wait(time.Second)
			}
			if got := s.done(); (got != "") != c.isInterrupted {
				t.Errorf("the finished operations are %q", got)
			}
		})
	}
}

func TestTrial_StableWorkerGetsOnlyWhatFits(t *testing.T) {
	s := newScript(t)
	s.joinWithMemory("old", 100*mega)
	s.joinWithMemory("other", 100*mega)
	s.do(tryNew("", "old", "other"))
	s.joinWithMemory("new", 100*mega)
	for i := range 5 {
		s.data(fmt.Sprint("old-", i), "old", 10*mega)
		s.data(fmt.Sprint("other-", i), "other", 9*mega)
	}

	if !s.m.PrefersForScatter("other", 10*mega) || s.m.PrefersForScatter("other", 20*mega) || s.m.PrefersForScatter("new", 0) {
		t.Error("scattered data does not go to the stable workers that have room")
	}

	s.skip()
	s.do(Retire{ID: 1, Address: "old", Timeout: time.Hour})
	if line := s.said("other: fetch"); strings.Count(line, "old-") != 1 {
		t.Errorf("the last stable worker is told: %s", line)
	}
	if line := s.said("new: fetch"); strings.Count(line, "old-") != 4 {
		t.Errorf("the canary is told: %s", line)
	}
}

func TestBatchTask_ErrorShowsExceptionButNoOutput(t *testing.T) {
	for status, want := range map[string]string{"error": "private", "exit code 1": "exit code 1"} {
		s := newScript(t)
		s.do(SetWorkerVersion{Name: "w", Version: "1"})
		s.joinGDask("w")
		s.submit("x", "x")
		s.do(TaskErred{Worker: "w", TaskErred: &wire.TaskErred{
			Key: wire.StrKey("x"), RunID: s.run("w", "x").RunID, ExceptionText: status, Outcome: &wire.Outcome{Status: status, Detail: "private"},
		}})

		s.wantOutcomes("1", "map[python:{false 1 "+want+"}]")
		if got := s.m.History().Errors(time.Time{})[0].Error; got != want {
			t.Errorf("the error is %q, want %q", got, want)
		}
	}
}

func TestTrial_RevertKeepsExitCodeOfCrash(t *testing.T) {
	s := onTrial(t)
	s.lose("new")
	s.do(WorkerExit{Address: "new", Pid: 7, ExitCode: 3})
	why := s.m.WhyUnhealthy("", tryNew("", "old").Candidates[0].Job)

	s.do(WorkerExit{Address: "new", Pid: 7, Expected: true})
	if got := why(); !strings.HasSuffix(got, "died: exit code 3") {
		t.Error(got)
	}
}
