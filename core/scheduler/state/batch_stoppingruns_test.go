package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// batchRig has one worker with two tasks of a batch, of which the first has started.
type batchRig struct {
	*Machine
	now    time.Time
	worker AddWorker
	keys   []wire.Key
}

func newBatchRig() *batchRig {
	r := &batchRig{Machine: New(Config{}), now: time.Unix(1e9, 0)}
	r.keys = []wire.Key{wire.StrKey("a-1"), wire.StrKey("a-2")}
	r.worker = AddWorker{Address: "w", NThreads: 2, Status: "running", Runtimes: []string{"command"}, Capabilities: Capabilities{RunsBatches: true}}
	r.Apply(r.now, r.worker)

	for _, k := range r.keys {
		r.Apply(r.now, AddBatchTasks{
			Client: "batch-1",
			Tasks:  []wire.TaskDef{{Key: k, Runtime: "command"}},
			Items:  []*wire.BatchItem{{Attempt: 1}},
		})
	}

	r.Apply(r.now, TaskStarted{Worker: "w", TaskStarted: &wire.TaskStarted{Key: r.keys[0]}})
	return r
}

// answer lets a second pass, responds with the tasks' states, and returns the ends.
func (r *batchRig) answer(first, second string) []BatchEnd {
	r.now = r.now.Add(time.Second)
	r.Apply(r.now, Tick{})

	states := map[wire.Key]string{r.keys[0]: first, r.keys[1]: second}
	for _, m := range r.Drain().WorkerMessages {
		if q, ok := m.Msg.(*wire.StealRequest); ok {
			response := &wire.StealResponse{Key: q.Key, StimulusID: q.StimulusID, State: states[q.Key]}
			r.Apply(r.now, StealResponse{Worker: "w", StealResponse: response})
		}
	}
	return r.TakeBatchEnds()
}

func TestWithdrawBatchTasks_LeavesRunningTask(t *testing.T) {
	r := newBatchRig()
	if runs := r.BatchRuns(); len(runs) != 1 {
		t.Errorf("one start was reported, but the runs are %+v", runs)
	}

	r.Apply(r.now, WithdrawBatchTasks{Keys: r.keys})
	r.answer("executing", "ready")
	if ends := r.answer("executing", ""); len(ends) != 1 || ends[0].Key != r.keys[1] || !ends[0].Started.IsZero() {
		t.Errorf("ends: %+v", ends)
	}
	if runs := r.BatchRuns(); len(runs) != 1 || runs[0].Stopping {
		t.Errorf("runs: %+v", runs)
	}
}

func TestBatchEnd_AwaitsRunOfReconnectedWorker(t *testing.T) {
	r := newBatchRig()
	r.Apply(r.now, RemoveWorker{Address: "w"})
	r.Apply(r.now, r.worker)

	ends := r.answer("cancelled", "")
	if runs := r.BatchRuns(); len(ends) > 0 || len(runs) != 1 || !runs[0].Stopping {
		t.Errorf("ends: %+v, runs: %+v", ends, runs)
	}
	if ends := r.answer("", ""); len(ends) != 1 || ends[0].Suspected {
		t.Errorf("ends: %+v", ends)
	}
}

func TestBatchEnd_AwaitsReportOfPool(t *testing.T) {
	r := newBatchRig()
	r.workers.list[0].inPool = true
	r.Apply(r.now, RemoveWorker{Address: "w", Expected: true})
	r.Apply(r.now, WorkerExit{Address: "w", Expected: true, Reason: failure.Shutdown, FromJob: true})
	if ends := r.answer("", ""); len(ends) > 0 {
		t.Errorf("before the report: %+v", ends)
	}

	r.Apply(r.now, WorkerExit{Address: "w", Reason: failure.TimeLimit})
	if ends := r.TakeBatchEnds(); len(ends) != 1 || ends[0].Death.Reason != failure.TimeLimit || ends[0].Suspected {
		t.Errorf("after the report: %+v", ends)
	}
}

func TestBatchEnd_RecognizesEndOfLifetime(t *testing.T) {
	r := newBatchRig()
	r.workers.list[0].registration.Lifetime = time.Hour
	r.workers.list[0].secondsLeft = 10

	r.Apply(r.now, RemoveWorker{Address: "w", Expected: true})
	if ends := r.TakeBatchEnds(); len(ends) != 1 || ends[0].Death.Reason != failure.TimeLimit {
		t.Errorf("got %+v", ends)
	}
}

func TestPoolLoads_CountInterruptedRun(t *testing.T) {
	r := newBatchRig()
	name := r.workers.list[0].registration.Name
	r.Apply(r.now, SetWorkerPools{Pools: []WorkerPool{{Name: "cpu", Workers: []string{name}, Next: r.worker, Maximum: 1}}})
	r.Apply(r.now, RemoveWorker{Address: "w", Expected: true})

	if load := r.PoolLoads(nil)[0]; load.Running != 1 || load.Workers < 0.5 {
		t.Errorf("got %+v", load)
	}
}
