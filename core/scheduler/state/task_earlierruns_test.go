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

func (s *script) wantOverlapError(key, reason string) {
	s.t.Helper()
	s.states(key + " erred")
	s.contains(s.m.tasks.Get(wire.StrKey(key)).cause().ExceptionText, reason)
}

// interruptsDuring ticks for a while, and returns the orders to interrupt that were sent.
func (s *script) interruptsDuring(d time.Duration) (orders []wire.InterruptRuns) {
	for end := s.now.Add(d); s.now.Before(end); {
		s.now = s.now.Add(time.Second)
		orders = append(orders, s.interruptsOf(Tick{})...)
	}
	return orders
}

func (s *script) interruptsOf(e Event) (orders []wire.InterruptRuns) {
	s.m.Apply(s.now, e)
	for _, sent := range s.m.Drain().WorkerMessages {
		if order, ok := sent.Msg.(*wire.InterruptRuns); ok {
			orders = append(orders, *order)
		}
	}
	return orders
}

func TestEarlierRun_TaskFailsIfTheRunCannotBeStopped(t *testing.T) {
	s := writing(t, withoutNanny)
	s.timeOutWrite()

	if waited, _ := s.waitForStart(); waited != cancelledRunGrace+s.m.config.InterruptGrace {
		t.Errorf("waited for %v", waited)
	}
	s.wantOverlapError("write-1", "it has no nanny")
}

func TestEarlierRun_RetryStopsGoFunction(t *testing.T) {
	s := writing(t)
	s.abandon(wire.AbandonedRun{Key: cancelledWrite.Key, Threads: 1, TimedOut: true})
	s.fail("w", "write-1")

	if orders := s.interruptsDuring(3 * time.Second); len(orders) != 1 || names(orders[0].Keys) != "write-1" {
		t.Errorf("the orders are %+v", orders)
	}
	s.states("write-1 waiting")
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
	s.now = s.now.Add(s.m.config.InterruptGrace)
	s.contains(s.warningsOf(Tick{})["a"], "`gdask interrupt --cancelled write`")

	if orders := s.interruptsDuring(cancelledRunGrace - 7*time.Second); len(orders) > 0 {
		t.Errorf("it is stopped early: %+v", orders)
	}
	if orders := s.interruptsDuring(3 * time.Second); len(orders) != 1 {
		t.Errorf("the orders at the limit are %+v", orders)
	}
	s.states("write-1 waiting")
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
