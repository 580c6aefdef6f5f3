package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// crashInShuffle starts a shuffle on workers v and w, and returns the journal and a
// scheduler that has recovered it.
func crashInShuffle(t *testing.T) (*script, *record.State) {
	t.Helper()

	saved := new(record.State)
	s := newScript(t, noFailFast)
	s.do(Recover{State: saved, Epoch: 1})

	for _, name := range []string{"v", "w"} {
		s.do(AddWorker{Address: name, ServerID: name, Capabilities: Capabilities{GDask: true}, NThreads: 1, Status: "running"})
	}

	s.submit("out1 out2", shuffleTasks...)
	s.startShuffle("s", "in1")
	saved.Apply(s.m.TakeRecords()...)
	s = newScript(t, noFailFast)
	s.do(Recover{State: saved, Epoch: 2})
	return s, saved
}

func withShards(name string, results wire.KeySizes, running ...string) AddWorker {
	e := AddWorker{Address: name, ServerID: name, Capabilities: Capabilities{GDask: true}, NThreads: 1, Status: "running", Held: results, KeptShuffles: true}
	for _, k := range running {
		e.Running = append(e.Running, wire.RunningTask{Key: wire.StrKey(k), RunID: 7})
	}
	return e
}

func TestShuffleRecovery_AllWorkersReturn(t *testing.T) {
	s, _ := crashInShuffle(t)
	if runs, last := s.m.ContinuingShuffles("v", "v"); !slices.Equal(runs, []int64{1}) || last != idsPerEpoch {
		t.Errorf("v must keep the runs %v, up to %d", runs, last)
	}

	s.do(withShards("v", held("in1")))
	if !s.m.AwaitsShuffleWorkers("s") {
		t.Error("the run does not wait for w")
	}

	s.do(withShards("w", nil, "in2"))
	s.states("in1 memory", "in2 processing", "shuffle-barrier-s waiting")
	if run, _ := s.m.Shuffle("s"); run.RunID != 1 || len(run.Workers) != 2 || s.m.AwaitsShuffleWorkers("s") {
		t.Errorf("run %+v", run)
	}
}

func TestShuffleRecovery_MissingShards(t *testing.T) {
	for name, change := range map[string]func(*AddWorker){
		"new process":  func(e *AddWorker) { e.ServerID = "other" },
		"dropped them": func(e *AddWorker) { e.KeptShuffles = false },
	} {
		t.Run(name, func(t *testing.T) {
			s, saved := crashInShuffle(t)
			s.do(withShards("v", held("shuffle-barrier-s"), "out1"))
			s.states("out1 processing")

			w := withShards("w", held("shuffle-barrier-s"), "out2")
			change(&w)
			s.do(w)
			s.shuffles()
			s.states("in1 processing", "in2 processing", "shuffle-barrier-s waiting", "out1 waiting", "out2 waiting")

			saved.Apply(s.m.TakeRecords()...)
			if n := len(record.Shuffles.All(saved)) + len(record.ShuffleWorkers.All(saved)); n > 0 {
				t.Errorf("%d entries stay in the journal", n)
			}
		})
	}
}

func TestShuffleRecovery_FailureRestartsOnce(t *testing.T) {
	s, _ := crashInShuffle(t)
	s.do(withShards("v", held("in1")))
	s.do(withShards("w", nil, "in2"))

	fail := func(worker string, run int64) {
		e := TaskErred{Worker: worker, TaskErred: &wire.TaskErred{Key: wire.StrKey("in2"), RunID: run, ExceptionText: "no"}}
		s.do(RestartRecoveredShuffles(e))
		s.do(e)
	}
	fail("w", 7)
	s.states("in1 processing", "in2 processing", "out1 waiting")
	s.startShuffle("s", "in2")
	fail(s.where("in2"), s.run(s.where("in2"), "in2").RunID)
	s.states("out1 erred")
}

func TestShuffleRecovery_FinishedNotRepeated(t *testing.T) {
	s, _ := crashInShuffle(t)
	s.do(withShards("v", held("out1")))
	s.do(withShards("w", held("out2")))
	s.shuffles()
	s.states("out1 memory", "out2 memory", "in1 released")
}
