package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// writing returns a script in which client a's task write-1 is running on worker w, and worker idle is free.
func writing(t *testing.T, change ...func(*AddWorker)) *script {
	w := unbound("w")
	w.NThreads = 2
	w.Name = "first"
	w.ServerID = "process"
	w.Capabilities.Engine = true
	for _, f := range change {
		f(&w)
	}

	s := newScript(t)
	s.do(w)
	s.senders("a", "b")
	g := graph("write-1", "write-1")
	g.Client = "a"
	g.Tasks[0].Retries = 1
	s.do(g)
	s.do(unbound("idle"))
	return s
}

func withoutNanny(w *AddWorker) { w.Nanny = "" }

var (
	cancelledWrite = wire.AbandonedRun{Key: wire.StrKey("write-1"), Threads: 1, Seconds: 0.1}
	timedOutWrite  = wire.AbandonedRun{Key: wire.StrKey("write-1"), Threads: 1, TimedOut: true, Interrupted: true}
)

func (s *script) cancelWrite() { s.do(CancelKeys{Client: "a", Keys: ks("write-1")}) }

func (s *script) timeOutWrite() {
	s.abandon(timedOutWrite)
	s.fail("w", "write-1")
	s.states("write-1 waiting")
}

// waitForStart ticks until write-1 is no longer waiting, and returns how long that took and client a's warnings.
func (s *script) waitForStart() (waited time.Duration, warnings []string) {
	start := s.now
	for s.m.tasks.Get(wire.StrKey("write-1")).state == Waiting && s.now.Sub(start) < time.Hour {
		s.now = s.now.Add(time.Second)
		if text := s.warningsOf(Tick{})["a"]; text != "" {
			warnings = append(warnings, text)
		}
	}
	return s.now.Sub(start).Truncate(time.Second), slices.Compact(warnings)
}

func TestEarlierRun_RetryWaitsForTimedOutAttempt(t *testing.T) {
	s := writing(t)
	s.timeOutWrite()
	s.wait(time.Second)
	s.states("write-1 waiting")
	s.contains(strings.Join(s.m.Explain(wire.StrKey("write-1")), "\n"), "waiting for its earlier run on worker first")

	s.abandon()
	s.states("write-1 processing")
}

func TestEarlierRun_OutlastsItsWorkersConnection(t *testing.T) {
	s := writing(t)
	s.timeOutWrite()
	s.leave("w")
	if waited, warnings := s.waitForStart(); waited != maxExitTime || len(warnings) > 0 {
		t.Errorf("waited for %v, with the warnings %q", waited, warnings)
	}
}

func TestEarlierRun_EndsWithItsWorkersSuccessor(t *testing.T) {
	for _, joinsFirst := range []bool{false, true} {
		s := writing(t)
		s.timeOutWrite()
		successor := unbound("next")
		successor.Name = "first"
		successor.Nanny = "nanny-w"

		want := "write-1 processing"
		if joinsFirst { // to take over the results
			s.do(successor)
			s.leave("w")
			want = "write-1 waiting"
		} else {
			s.leave("w")
			s.do(successor)
		}
		s.wait(time.Second)
		s.states(want)
	}
}

func TestEarlierRun_SurvivesAnotherRegistration(t *testing.T) {
	var again AddWorker
	s := writing(t, withoutNanny, func(w *AddWorker) { again = *w })
	s.timeOutWrite()

	again.Rejoins = true
	again.Abandoned = ks("write-1")
	s.do(again)
	s.wait(time.Second)
	s.states("write-1 waiting")

	s.abandon(timedOutWrite)
	s.yields("w", "write-1", "")
	s.wait(2 * maxExitTime)
	s.states("write-1 waiting")

	s.abandon()
	s.states("write-1 processing")
}

func TestEarlierRun_WaitEndsWithWarning(t *testing.T) {
	s := writing(t, withoutNanny)
	s.timeOutWrite()

	waited, warnings := s.waitForStart()
	if waited != cancelledRunGrace+s.m.config.InterruptGrace {
		t.Errorf("waited for %v", waited)
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "both may now write the same files") {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestEarlierRun_GoFunctionGetsAnotherTimeoutPeriod(t *testing.T) {
	for timeout, want := range map[float64]time.Duration{0.1: minOverrunWait, 30: 30 * time.Second, 3600: cancelledRunGrace} {
		s := writing(t)
		s.m.tasks.Get(cancelledWrite.Key).rare.timeout = timeout
		s.abandon(wire.AbandonedRun{Key: cancelledWrite.Key, Threads: 1, TimedOut: true})
		s.fail("w", "write-1")

		if waited, warnings := s.waitForStart(); waited != want || len(warnings) != 1 {
			t.Errorf("with a timeout of %g s, waited for %v, with the warnings %q", timeout, waited, warnings)
		}
	}
}

func TestEarlierRun_WaitsWhileItsWorkerIsReplaced(t *testing.T) {
	s := writing(t)
	s.timeOutWrite()
	s.wait(s.m.config.InterruptGrace)
	s.expectReplacement(true)

	s.wait(cancelledRunGrace)
	s.states("write-1 waiting")
}

func TestEarlierRun_RerunWaitsForCancelledRun(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.abandon(cancelledWrite)
	s.wait(time.Hour) // the limit counts from the submission

	s.submitAs("b", "other write-2", "other", "write-2")
	s.submitAs("a", "write-1", "write-1")
	waited, warnings := s.waitForStart()
	if waited != cancelledRunGrace {
		t.Errorf("waited for %v", waited)
	}
	if len(warnings) != 2 || !strings.Contains(warnings[0], "`gdask interrupt --cancelled write`") {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestEarlierRun_RerunOvertakesTheReport(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.submitAs("a", "write-1", "write-1")
	s.yields("w", "write-1", "cancelled")
	s.states("write-1 waiting")

	s.wait(time.Second) // it has ended without being listed
	s.yields("w", "write-1", "")
	s.states("write-1 processing")
}

func TestEarlierRun_UnlistedRunIsForgotten(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.wait(maxReportDelay)
	if len(s.m.earlier.byKey) != 1 {
		t.Fatal("the run is forgotten, although its worker has been silent since")
	}

	s.abandon()
	s.wait(time.Second)
	if e := s.m.earlier; len(e.byKey)+len(e.list)+len(e.functions) > 0 {
		t.Errorf("left: %+v", e)
	}
}

// reruns applies events, and returns the keys that the warnings about reruns name.
func (s *script) reruns(events ...Event) (running string) {
	for _, e := range events {
		s.now = s.now.Add(time.Millisecond)
		s.m.Apply(s.now, e)
		for _, r := range s.m.Drain().Reruns {
			running += r.Client + ": " + names(r.Running)
		}
	}
	return running
}

func TestRerun_Warning(t *testing.T) {
	submit := func(client, key string) Event {
		g := graph(key, key)
		g.Client = client
		return g
	}
	report := func(runs ...wire.AbandonedRun) Event {
		return AbandonedRuns{Worker: "w", AbandonedRuns: &wire.AbandonedRuns{Runs: runs}}
	}
	cancel := CancelKeys{Client: "a", Keys: ks("write-1")}
	listed := report(cancelledWrite)
	recent := report(wire.AbandonedRun{Key: cancelledWrite.Key, Threads: 1, Seconds: 0.095})
	pause := slices.Repeat([]Event{Tick{}}, int(replacementTime/time.Millisecond)) // each event takes a millisecond
	ticks := slices.Repeat([]Event{Tick{}}, 10)

	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"same function":           {[]Event{cancel, listed, submit("a", "write-2")}, "a: write-1"},
		"before the report":       {[]Event{cancel, submit("a", "write-2"), listed}, "a: write-1"},
		"only once":               {[]Event{cancel, listed, submit("a", "write-2"), submit("a", "write-3")}, "a: write-1"},
		"after a cancelled wait":  {[]Event{cancel, listed, submit("a", "write-1"), cancel, submit("a", "write-2")}, "a: write-1"},
		"before the cancellation": {[]Event{submit("a", "write-2"), cancel, listed}, ""},
		"same key":                {[]Event{cancel, listed, submit("a", "write-1")}, ""},
		"other function":          {[]Event{cancel, listed, submit("a", "read-2")}, ""},
		"other client":            {[]Event{cancel, listed, submit("b", "write-2")}, ""},
		"after the end":           {[]Event{cancel, listed, report(), submit("a", "write-2")}, ""},
		"short run":               {[]Event{cancel, recent, submit("a", "write-2"), report()}, ""},
		"once it is not short":    {append([]Event{cancel, recent, submit("a", "write-2")}, ticks...), "a: write-1"},
		"only a cancelled wait":   {[]Event{cancel, listed, submit("a", "write-1"), cancel, Tick{}}, ""},
		"fused with another":      {[]Event{cancel, listed, submit("a", "prepare-write-2")}, "a: write-1"},
		"replaced futures":        {slices.Concat(pause, []Event{submit("a", "write-2"), cancel, listed}), "a: write-1"},
		"cancelled much later":    {slices.Concat(pause, []Event{submit("a", "write-2")}, pause, []Event{cancel, listed}), ""},
		"other client's futures":  {slices.Concat(pause, []Event{submit("b", "write-2"), cancel, listed}), ""},
		"never listed":            {[]Event{cancel, submit("a", "write-2"), Tick{}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := writing(t).reruns(c.events...); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestEarlierRun_EndsWithTheExitReport(t *testing.T) {
	s := writing(t)
	s.timeOutWrite()
	s.lose("w")
	s.wait(time.Second)
	s.states("write-1 waiting")

	s.do(WorkerExit{Address: "w", ExitCode: 1})
	s.wait(time.Second)
	s.states("write-1 processing")
}

func TestEarlierRun_OutlastsTheAnnouncementOfAStop(t *testing.T) {
	s := writing(t)
	s.timeOutWrite()
	s.do(WorkerExit{Address: "w", Expected: true})
	s.leave("w")
	s.wait(time.Second)
	s.states("write-1 waiting")
}

func TestEarlierRun_UnlistedRunEndsWithItsWorker(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.leave("w")
	s.submitAs("a", "write-1", "write-1")
	s.wait(time.Second)
	s.states("write-1 processing")
}

func TestEarlierRun_OutlastsReportsOfOtherRuns(t *testing.T) {
	s := writing(t)
	s.timeOutWrite()
	s.abandon(timedOutWrite, cancelledRun)
	s.abandon(timedOutWrite)
	s.states("write-1 waiting")
}

func TestEarlierRun_IgnoresResponseToAnotherRequest(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.submitAs("a", "write-1", "write-1")
	s.do(StealResponse{Worker: "w", StealResponse: &wire.StealResponse{Key: cancelledWrite.Key, StimulusID: "steal-1"}})
	s.states("write-1 waiting")
}

func TestEarlierRun_ReturningWorkerNamesForgottenTask(t *testing.T) {
	s := writing(t)
	returning := unbound("returning")
	returning.Capabilities.Engine = true
	returning.Running = []wire.RunningTask{{Key: wire.StrKey("write-2"), RunID: 7}}
	s.do(returning)

	s.submitAs("a", "write-2", "write-2")
	s.states("write-2 waiting")
}

// Its worker has said that the attempt is over, so asking again would only delay the retry.
func TestEarlierRun_OrdinaryRetryDoesNotWait(t *testing.T) {
	s := writing(t)
	s.fail("w", "write-1")
	s.states("write-1 processing")
}
