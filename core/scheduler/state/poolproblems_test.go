package state

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestPools_ExplainAndReviveOnlySuitable(t *testing.T) {
	s := newScript(t)
	pools := []WorkerPool{
		{Name: "cpu", Next: poolWorker("", nil), Maximum: 1, WaitReason: "queued"},
		{Name: "gpu", Next: poolWorker("", map[string]float64{"GPU": 1}), WaitReason: "bad prologue", Paused: true},
	}
	s.loads(pools...)

	d := taskDef("train")
	d.Resources = wire.Resources{"GPU": 1}
	s.do(AddBatchTasks{Client: "batch-1", Batch: "night", Tasks: []wire.TaskDef{d}, Items: []*wire.BatchItem{{Attempt: 1}}})

	want := "pool gpu: bad prologue; fix the cause, then run `gdask retry night`"
	if got := s.m.UnrunnableReason(d.Key); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	s.do(RevivePools{Task: d.Key})
	s.loads(pools...)
	if loads := s.m.PoolLoads(nil); loads[0].Revivals != 0 || loads[1].Revivals != 1 {
		t.Errorf("loads %+v", loads)
	}
	if got := s.m.UnrunnableReason(d.Key); got != "" {
		t.Errorf("the pool is about to resume, but the reason is %q", got)
	}
}

func TestPools_DeathWithTasksRevives(t *testing.T) {
	s := newScript(t)
	s.loads(WorkerPool{Workers: []string{"a"}, Next: poolWorker("", nil), Maximum: 1})

	for tasks := range 2 {
		s.do(poolWorker("a", nil))
		submitMany(tasks, nil)(s)
		s.do(RemoveWorker{Address: "a"})

		if got := s.m.PoolLoads(nil)[0].Revivals; got != tasks {
			t.Errorf("%d revivals after a death with %d tasks", got, tasks)
		}
	}
}
