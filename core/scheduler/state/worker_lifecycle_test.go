package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// drainWhileAbsent returns a cluster in which u has the only copy of x, is draining, and has lost its connection.
func drainWhileAbsent(t *testing.T) *script {
	t.Helper()

	s := newScript(t)
	s.do(AddWorker{Address: "u", ServerID: "u", NThreads: 1, Status: "running", Capabilities: Capabilities{GDask: true}})
	s.join("v")
	s.scatter("c", "u", "x")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.do(SetAbsent{Address: "u", Absent: true})
	s.wantLifecycle("u", Absent, Draining)
	return s
}

func (s *script) wantLifecycle(address string, contact Contact, duty Duty) {
	s.t.Helper()
	if w := s.m.workers.byAddress[address]; w.contact != contact || w.duty != duty {
		s.t.Errorf("%s is %v and %v, want %v and %v", address, w.contact, w.duty, contact, duty)
	}
}

func TestLifecycle_DrainFollowsNewRegistration(t *testing.T) {
	s := drainWhileAbsent(t)
	s.do(AddWorker{
		Address: "u", ServerID: "u", NThreads: 1, Status: statusRetiring, Capabilities: Capabilities{GDask: true},
		Rejoins: true, Held: wire.KeySizes{{Key: wire.StrKey("x"), Nbytes: 8}},
	})
	if got := s.done(); got != "" {
		t.Fatalf("the drain has ended before x was copied: %s", got)
	}

	s.do(CancelOperation{ID: 1})
	s.wantLifecycle("u", Connected, Running)
}

func TestLifecycle_DrainTimesOutDuringAbsence(t *testing.T) {
	s := drainWhileAbsent(t)
	s.wait(2 * time.Minute)
	s.contains(s.done(), "1 timeout", "x")
	s.wantLifecycle("u", Absent, Running)
}

func TestLifecycle_DrainNamesValueOfLostWorker(t *testing.T) {
	s := drainWhileAbsent(t)
	u := s.m.workers.byAddress["u"]
	s.do(RemoveWorker{Address: "u", Expected: true, GivenUp: true})
	s.contains(s.done(), "1 gone", "x")
	if u.contact != Lost || u.duty != Leaving {
		t.Errorf("it is %v and %v", u.contact, u.duty)
	}

	s.do(WorkerExit{Address: "u"})
	if u.contact != Exited {
		t.Errorf("after its nanny's report, it is %v", u.contact)
	}
}

func TestLifecycle_FailedDrainDoesNotReviveClosingWorker(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.status("u", "closing")
	s.do(CancelOperation{ID: 1})
	s.wantLifecycle("u", Connected, Leaving)
}

func TestLifecycle_ReportThatCrossesDrainDoesNotEndIt(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.status("u", "paused")
	s.wantLifecycle("u", Connected, Draining)

	s.do(CancelOperation{ID: 1})
	s.wantLifecycle("u", Connected, Paused)
}

func TestLifecycle_DrainingWorkerDoesNotMakeReplicaSurplus(t *testing.T) {
	s := newScript(t, func(c *Config) { c.MemoryManager.Start = true })
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.submit("y", onWorker("y<-x", "u"))
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.replica("v", "x")

	s.do(SetAbsent{Address: "v", Absent: true})
	s.wait(s.m.config.MemoryManager.Interval)
	if got := s.holding("x"); got != "u v" {
		t.Errorf("x is on %q", got)
	}
}

func TestLifecycle_FailedDrainOrdersNoPause(t *testing.T) {
	for _, answer := range []string{statusRunning, statusPaused} {
		s := newScript(t)
		s.join("u", "v")
		s.scatter("c", "u", "x")
		s.status("u", statusPaused)
		s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
		s.skip()

		s.do(CancelOperation{ID: 1})
		s.expect("u: status running")
		s.status("u", statusRetiring)
		s.wantLifecycle("u", Connected, Paused)

		s.status("u", answer)
		s.wantLifecycle("u", Connected, DutyOf(answer))
	}
}
