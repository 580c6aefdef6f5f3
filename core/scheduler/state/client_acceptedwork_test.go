package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func needingGPU(def string) wire.TaskDef {
	d := taskDef(def)
	d.Resources = wire.Resources{"GPU": 1}
	return d
}

func (s *script) expectAcceptedWork(count int, isStuck bool) {
	s.t.Helper()
	problem := s.m.AcceptedWorkProblem(slices.Values([]wire.Key(nil)))
	if n := s.m.CountFireAndForget(); n != count || strings.Contains(problem, "GPU") != isStuck || (problem != "") != isStuck {
		s.t.Errorf("%d tasks with the problem %q, want %d that are stuck: %t", n, problem, count, isStuck)
	}
}

func TestAcceptedWork_StuckOnceTheRestHasFinished(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y z", needingGPU("x"), "y<-x", "z")
	s.submit("endless", "endless")
	s.expectAcceptedWork(0, false)

	s.desire(fireAndForget, "y", "z")
	s.expectAcceptedWork(2, false)

	s.finish("w", "z")
	s.expectAcceptedWork(1, true)
}

func TestAcceptedWork_AwaitsWorkerOfPool(t *testing.T) {
	s := newScript(t)
	s.submit("x", needingGPU("x"))
	s.desire(fireAndForget, "x")
	s.expectAcceptedWork(1, true)

	s.do(SetWorkerPools{Pools: []WorkerPool{{Maximum: 1, Next: AddWorker{NThreads: 1, Resources: wire.Resources{"GPU": 1}}}}})
	s.expectAcceptedWork(1, false)
}

func TestAcceptedWork_SecededTaskIsStuckWithItsSubtask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("parent other", "parent", needingGPU("other"))
	s.desire(fireAndForget, "parent", "other")
	s.secede("w", "parent")
	s.expectAcceptedWork(2, false)

	s.do(AddClient{ID: "task", InTask: true})
	s.submitAs("task", "child", needingGPU("child"))
	s.expectAcceptedWork(2, true)
}
