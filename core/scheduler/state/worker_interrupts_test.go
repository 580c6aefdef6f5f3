package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

var heldRun = wire.AbandonedRun{Key: wire.StrKey("load"), Threads: 1, TimedOut: true, Interrupted: true, Held: true}

func listing(runs ...wire.AbandonedRun) Event {
	return AbandonedRuns{Worker: "w", AbandonedRuns: &wire.AbandonedRuns{Runs: runs}}
}

func wantRelease(t *testing.T, orders []wire.InterruptRuns, want bool) {
	t.Helper()
	if got := len(orders) == 1 && orders[0].Release; got != want || len(orders) > 1 {
		t.Fatalf("the orders are %+v, want a release: %t", orders, want)
	}
}

func TestHeldInterrupt_IsReleasedOnAnIdleWorker(t *testing.T) {
	s := abandoning(t, 2)
	wantRelease(t, s.interruptsOf(listing(heldRun)), true)
	s.submitAs("a", "next", "next")
	s.states("next queued")
}

func TestHeldInterrupt_WaitsForNeighbors(t *testing.T) {
	s := abandoning(t, 3)
	s.submitAs("a", "neighbor", "neighbor")
	s.abandon(heldRun)
	s.submitAs("a", "next", "next")
	wantRelease(t, s.interruptsDuring(cancelledRunGrace/2), false)
	s.states("neighbor processing", "next queued")

	s.finish("w", "neighbor")
	wantRelease(t, s.interruptsDuring(time.Second), true)
}

// A cancellation without an interrupt lets a run finish, so it must not be cut off in the middle of a file.
func TestHeldInterrupt_WaitsForCancelledRuns(t *testing.T) {
	s := abandoning(t, 3)
	wantRelease(t, s.interruptsOf(listing(heldRun, cancelledWrite)), false)
	wantRelease(t, s.interruptsDuring(cancelledRunGrace/2), false)
	wantRelease(t, s.interruptsOf(listing(heldRun)), true)
}

func TestHeldInterrupt_KeepsTheFailureOfItsTimeout(t *testing.T) {
	s := abandoning(t, 1)
	s.submitAs("a", "load", "load")
	s.abandon(heldRun)
	s.fail("w", "load")
	s.states("load erred")
	wantRelease(t, s.interruptsDuring(time.Second), true)
}

func TestHeldInterrupt_RunThatEndsLeavesTheWorkerInService(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "neighbor", "neighbor")
	s.abandon(heldRun)
	s.abandon()
	s.submitAs("a", "next", "next")
	s.expectReplacement(false)
	s.states("next processing")
}

func TestHeldInterrupt_DisplacesNeighborsAtItsLimit(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "neighbor", "neighbor")
	run := s.run("w", "neighbor").RunID
	s.do(unbound("idle"))
	s.abandon(heldRun)
	wantRelease(t, s.interruptsDuring(cancelledRunGrace+time.Second), true)

	s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{Key: wire.StrKey("neighbor"), RunID: run}})
	s.taint(wire.AbandonedRun{Key: wire.StrKey("neighbor"), Threads: 1, Interrupted: true})
	s.states("neighbor waiting")
	s.taint()
	s.states("neighbor processing")
}

func TestHeldInterrupt_WaitsLongerForADisplacedTask(t *testing.T) {
	s := abandoning(t, 2)
	s.submitAs("a", "neighbor", "neighbor")
	s.m.tasks.Get(wire.StrKey("neighbor")).rareFields().displaced = 1
	s.abandon(heldRun)
	wantRelease(t, s.interruptsDuring(3*cancelledRunGrace), false)
	wantRelease(t, s.interruptsDuring(2*cancelledRunGrace), true)
}

func TestHeldInterrupt_RerunNeverDisplacesWantedTasks(t *testing.T) {
	s := abandoning(t, 3)
	s.submitAs("a", "write-1 neighbor", "write-1", "neighbor")
	s.cancelWrite()
	s.abandon(cancelledWrite)
	s.submitAs("a", "write-1", "write-1")
	s.interruptsDuring(cancelledRunGrace + time.Second)

	s.abandon(wire.AbandonedRun{Key: cancelledWrite.Key, Threads: 1, Interrupted: true, Held: true})
	wantRelease(t, s.interruptsDuring(2*cancelledRunGrace), false)
	s.wantOverlapError("write-1", "its other tasks are still running")
	s.states("neighbor processing")
}

func TestHeldInterrupt_SparesAWorkerThatMustStay(t *testing.T) {
	s := abandoning(t, 3)
	g := submissionBy("a", "actor", "actor")
	g.Tasks[0].Actor = true
	s.do(g)
	s.finish("w", "actor")

	s.contains(s.warningsOf(listing(heldRun))["a"], "would lose its actors")
	s.submitAs("a", "next", "next")
	wantRelease(t, s.interruptsDuring(2*cancelledRunGrace), false)
	s.states("next processing")

	s.finish("w", "next")
	s.do(ClientReleasesKeys{Client: "a", Keys: ks("actor")})
	wantRelease(t, s.interruptsDuring(time.Second), true)
}
