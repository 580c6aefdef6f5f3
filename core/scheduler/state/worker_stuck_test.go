package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// abandoning returns a script whose only worker w has a number of threads, and whose client a submits Python tasks.
func abandoning(t *testing.T, threads int) *script {
	w := unbound("w")
	w.NThreads = threads
	w.Resources = wire.Resources{"GPU": 1}
	w.Capabilities.Engine = true

	s := newScript(t)
	s.do(w)
	s.senders("a")
	return s
}

func (s *script) abandon(runs ...wire.AbandonedRun) {
	s.do(AbandonedRuns{Worker: "w", AbandonedRuns: &wire.AbandonedRuns{Runs: runs}})
}

func (s *script) expectReplacement(want bool) {
	s.t.Helper()
	s.wait(time.Second)
	if s.m.IsSwitching("w") != want {
		s.t.Fatalf("the worker is being replaced: %t, want %t", !want, want)
	}
}

var (
	cancelledRun = wire.AbandonedRun{Key: wire.StrKey("cancelled"), Threads: 1, Resources: wire.Resources{"GPU": 1}}
	stuckRun     = wire.AbandonedRun{Key: wire.StrKey("stuck"), Threads: 1, Interrupted: true, Seconds: 5}
)

func TestAbandoned_KeepsItsThread(t *testing.T) {
	s := abandoning(t, 1)
	s.abandon(cancelledRun)
	s.submitAs("a", "next", "next")
	s.states("next queued")

	s.abandon()
	s.states("next processing")
}

func TestAbandoned_KeepsItsResources(t *testing.T) {
	s := abandoning(t, 2)
	s.abandon(cancelledRun)

	g := graph("next", "next")
	g.Tasks[0].Resources = wire.Resources{"GPU": 1}
	s.do(g)
	s.states("next queued")

	s.abandon()
	s.states("next processing")
}

func TestAbandoned_WaitingTaskMovesWithoutStealing(t *testing.T) {
	s := abandoning(t, 1)
	s.m.config.WorkStealing = false
	s.submitAs("a", "next", "next")
	s.do(unbound("idle"))

	s.abandon(cancelledRun)
	s.yields("w", "next", "ready")
	if got := s.where("next"); got != "idle" {
		t.Errorf("the task is on %q", got)
	}
}

func TestAbandoned_UnstartedActorMoves(t *testing.T) {
	s := abandoning(t, 1)
	g := graph("actor", "actor")
	g.Tasks[0].Actor = true
	s.do(g)
	s.do(unbound("idle"))

	s.abandon(cancelledRun)
	s.yields("w", "actor", "ready")
	if got := s.where("actor"); got != "idle" {
		t.Errorf("the actor is on %q", got)
	}
}

func TestStuck_RunThatEndsLiftsTheCordon(t *testing.T) {
	s := abandoning(t, 3)
	s.submitAs("a", "neighbor", "neighbor")
	s.abandon(stuckRun)
	s.submitAs("a", "next", "next")
	s.states("next queued")

	s.abandon()
	s.states("next processing")
	s.expectReplacement(false)
}

func TestStuck_PlainCancellationMayFinish(t *testing.T) {
	s := abandoning(t, 2)
	s.abandon(cancelledRun, stuckRun)
	s.expectReplacement(false)

	s.abandon(stuckRun)
	s.expectReplacement(true)
}

func TestStuck_NeighborThatHoldsTheGILMayFinish(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "neighbor", "neighbor")
	s.abandon(stuckRun)

	for _, busy := range []string{"neighbor", "stuck"} {
		s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Extra: map[string]any{wire.SilentPython: "9s", wire.BusyPythonTasks: busy + "\n"}}})
		s.expectReplacement(busy == "stuck")
	}
}

func TestStuck_FrozenWorkerKeepsWhatCannotBeRecomputed(t *testing.T) {
	s := abandoning(t, 1)
	s.submitAs("a", "result", "result")
	s.finish("w", "result")
	s.scatter("a", "w", "scattered")
	s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Extra: map[string]any{wire.SilentPython: "9s"}}})
	s.abandon(stuckRun)

	s.m.Apply(s.now, Retire{ID: 1, Address: "w", Replaced: true, Binding: "a", Timeout: time.Minute})
	result := s.m.Drain().OperationResults[0]
	if result.Status != OperationNoRecipients || !slices.Equal(result.Keys, []wire.Key{wire.StrKey("scattered")}) {
		t.Errorf("the drain ended with %+v", result)
	}
}

// warningsOf applies an event, and returns its warnings by client.
func (s *script) warningsOf(e Event) map[string]string {
	s.m.Apply(s.now, e)
	texts := map[string]string{}
	for _, warning := range s.m.Drain().ClientWarnings {
		texts[warning.Client] += warning.Text
	}
	return texts
}

func TestStuck_OwnersLearnWhatWasDiscarded(t *testing.T) {
	s := abandoning(t, 2)
	s.senders("b")
	s.submitAs("a", "held", "held")
	s.finish("w", "held")
	s.submitAs("a", "total", "input", "slow", "total<-input,slow")
	s.finish("w", "input")
	s.submitAs("a", "copied", "copied")
	s.finish("w", "copied")
	s.do(unbound("peer"))

	s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Extra: map[string]any{wire.SilentPython: "9s"}}})
	s.abandon(stuckRun)
	s.expectReplacement(true)
	s.replica("peer", "copied")

	texts := s.warningsOf(RemoveWorker{Address: "w", Expected: true})
	if len(texts) != 1 || !strings.HasSuffix(texts["a"], ": held, input") {
		t.Errorf("the warnings are %q", texts)
	}
}

func TestSwitch_LetsCancelledRunFinish(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "first", "first")
	s.finish("w", "first")
	s.abandon(cancelledRun)

	s.senders("b")
	s.submitAs("b", "other", "other")
	s.now = s.now.Add(time.Hour)
	s.warningsOf(Tick{})
	if texts := s.warningsOf(ReportBinding{Worker: "w", Binding: "a", Downloaded: "b"}); len(texts) != 1 ||
		!strings.Contains(texts["b"], "gdask interrupt --cancelled cancelled") {
		t.Errorf("the warnings are %q", texts)
	}
	s.expectReplacement(false)

	s.abandon()
	s.expectReplacement(true)
}

func TestSwitch_DoesNotWaitForTimedOutRun(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "first", "first")
	s.finish("w", "first")
	s.abandon(wire.AbandonedRun{Key: wire.StrKey("late"), Threads: 1, TimedOut: true})

	s.senders("b")
	s.submitAs("b", "other", "other")
	s.wait(time.Hour)
	s.expectReplacement(true)
}

func TestSwitch_CutsOffEndlessCancelledRun(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "first", "first")
	s.finish("w", "first")
	s.abandon(cancelledRun)

	s.senders("b")
	s.submitAs("b", "other", "other")
	for range 30 {
		s.expectReplacement(false)
	}

	// A new run gets the whole time, but a repeated report of it does not.
	start := s.now
	var texts map[string]string
	for !s.m.IsSwitching("w") && s.now.Sub(start) < time.Hour {
		s.abandon(wire.AbandonedRun{Key: wire.StrKey("later"), Threads: 1})
		s.now = s.now.Add(time.Second)
		texts = s.warningsOf(Tick{})
	}

	if waited := s.now.Sub(start); waited < cancelledRunGrace || waited > cancelledRunGrace+5*time.Second {
		t.Errorf("the switch waited for %v", waited)
	}
	if !strings.Contains(texts["a"], "later is cut off") || texts["a"] != texts["b"] {
		t.Errorf("the warnings are %q", texts)
	}
}

func (s *script) taint(runs ...wire.AbandonedRun) {
	s.do(AbandonedRuns{Worker: "w", AbandonedRuns: &wire.AbandonedRuns{Runs: runs, TaintedBy: wire.StrKey("load")}})
}

func TestTainted_IsReplacedOnceItsRunsHaveFinished(t *testing.T) {
	s := abandoning(t, 3)
	s.submitAs("a", "neighbor", "neighbor")
	s.taint(wire.AbandonedRun{Key: wire.StrKey("load"), Threads: 1, Interrupted: true})
	s.submitAs("a", "next", "next")
	s.finish("w", "neighbor")
	s.expectReplacement(false) // its finally blocks are still running

	s.taint(cancelledRun)
	s.wait(time.Minute)
	s.expectReplacement(false)
	s.states("next queued")

	s.taint()
	s.expectReplacement(true)
}

func TestTainted_SuccessorNeedsNoEnvironment(t *testing.T) {
	s := abandoning(t, 1)
	s.submitAs("a", "first", "first")
	s.finish("w", "first")
	s.taint()
	s.expectReplacement(true)
	s.do(RemoveWorker{Address: "w", Expected: true})

	restarted := unbound("w")
	restarted.Address = "next"
	restarted.ServerID = "next"
	s.m.Apply(s.now, restarted)
	if warnings := s.m.Drain().Warnings; len(warnings) > 0 || s.m.IsReplacingWorker() {
		t.Errorf("the switch has not succeeded: %q", warnings)
	}
}

func TestTainted_KeepsItsActorsButTakesNoTasks(t *testing.T) {
	s := abandoning(t, 1)
	g := graph("actor", "actor")
	g.Client = "a"
	g.Tasks[0].Actor = true
	s.do(g)
	s.finish("w", "actor")

	s.taint()
	s.submitAs("a", "next", "next")
	s.expectReplacement(false)
	s.states("next queued")
	if texts := s.warningsOf(Tick{}); !strings.Contains(texts["a"], "would lose its actors") {
		t.Errorf("the warnings are %q", texts)
	}
	if reasons := s.m.AbandonedRunReasons(); len(reasons) != 1 || !strings.Contains(reasons[0].Advice, "would lose its actors") {
		t.Errorf("the reasons are %+v", reasons)
	}
}

func TestStuck_DrainNoticesThatTheProcessIsFrozen(t *testing.T) {
	s := abandoning(t, 1)
	s.submitAs("a", "result", "result")
	s.finish("w", "result")
	s.do(unbound("peer"))
	s.abandon(stuckRun)
	s.do(Retire{ID: 1, Address: "w", Replaced: true, Binding: "a", Timeout: time.Hour})

	s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Extra: map[string]any{wire.SilentPython: "9s"}}})
	if len(s.ends) > 0 {
		t.Fatalf("the drain ended early: %q", s.ends)
	}
	s.wait(time.Second)
	if !slices.Equal(s.ends, []string{"1 " + OperationOK}) {
		t.Errorf("the drain ended with %q", s.ends)
	}
}
