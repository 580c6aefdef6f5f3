package state

import (
	"testing"
	"time"
)

func (s *script) pauseScheduler(d time.Duration) {
	s.t.Helper()
	s.m.clock.Advance(s.now)
	s.now = s.now.Add(d)
	s.m.clock.Skip(s.now)
	s.do(Tick{})
}

func TestPaused_HeldTaskAwaitsExitReport(t *testing.T) {
	s := newScript(t, allowFailures(0))
	s.joinLimited("a", 1000)
	s.submit("x", "x")
	s.joinLimited("b", 1000)
	s.lose("a")

	s.pauseScheduler(time.Minute)
	s.do(WorkerExit{Address: "a", OOM: true})
	s.states("x processing")
}

func TestPaused_ErrorAwaitsExitReport(t *testing.T) {
	s := blamed(t, "go")
	s.pauseScheduler(time.Minute)
	if s.hasFailureMessages() {
		t.Errorf("told before the report: %q", s.lines)
	}
}
