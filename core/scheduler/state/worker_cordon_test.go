package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) submitFrom(parent, wants string, defs ...any) {
	s.t.Helper()
	g := graph(wants, defs...)
	g.SubmittingTask = wire.StrKey(parent)
	s.do(g)
}

func TestDrain_AdmitsChildrenThatNoOtherWorkerRuns(t *testing.T) {
	s := newScript(t)
	s.joinGDask("w")
	s.submit("parent", "parent")
	s.submitFrom("parent", "queued", "queued")
	s.do(Retire{ID: 1, Address: "w", Timeout: time.Hour})
	s.submitFrom("parent", "later", "later")
	s.submit("unrelated", "unrelated")
	s.do(Tick{})
	s.states("queued processing", "later processing", "unrelated queued")

	s.joinGDask("other")
	s.submitFrom("parent", "free pinned", "free", onWorker("pinned", "w"))
	s.do(Tick{})
	s.states("free queued")
	s.wantOn("pinned", "w")
}

func TestDrain_EndsDespiteChainOfTasks(t *testing.T) {
	s := newScript(t)
	s.joinGDask("w")
	s.submit("first", "first")
	s.do(Retire{ID: 1, Address: "w", Timeout: time.Hour})
	s.submitFrom("first", "second", "second")
	s.release("first")
	s.do(Tick{})
	s.states("second no-worker")
}

func TestRollingRestart_WaitsForRestartingWorker(t *testing.T) {
	for name, restart := range map[string]func(*script){
		"on request": func(s *script) {
			s.do(ExpectRestart{Address: "other"})
			s.leave("other")
		},
		"after a crash": func(s *script) { s.lose("other") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.joinGDask("w")
			s.submit("x", "x")
			s.finish("w", "x")
			s.joinGDask("other")
			restart(s)

			s.do(Retire{ID: 1, Address: "w", Timeout: time.Hour, Restarts: true})
			s.now = s.now.Add(2 * maxPauseWait)
			s.do(Tick{})
			if got := s.done(); got != "" {
				t.Fatalf("the drain has ended: %s", got)
			}

			s.skip()
			s.joinGDask("other")
			s.now = s.now.Add(time.Second)
			s.do(Tick{})
			s.said("other: fetch x")
			if s.m.expectsWorker() {
				t.Error("the worker is still expected")
			}
		})
	}
}
