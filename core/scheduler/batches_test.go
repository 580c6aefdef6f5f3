package scheduler

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func batchesOf(t *testing.T, s *Scheduler) batch.Client {
	return func(_ context.Context, op string, encoded []byte) ([]byte, error) {
		m, err := wire.NewRequest(op, batch.RequestField, encoded)
		if err != nil {
			return nil, err
		}
		response, err := dial(t, s).CallRaw(m)
		data, _ := response.AsString()
		return []byte(data), err
	}
}

func arrayOf(name string, tasks int) *batch.SubmitRequest {
	return &batch.SubmitRequest{
		ID:      name,
		Name:    name,
		Runtime: "command",
		Spec:    []byte{0x80},
		Items:   batch.Items{Ranges: []batch.Range{{First: 1, Step: 1, Count: tasks}}},
	}
}

func submitBatch(t *testing.T, s *Scheduler, r *batch.SubmitRequest) status.Batch {
	t.Helper()
	submitted, err := batchesOf(t, s).Submit(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return submitted.Batch.Batch
}

func batchState(t *testing.T, s *Scheduler, name string, wait time.Duration) status.Batch {
	t.Helper()
	all, err := batchesOf(t, s).List(t.Context(), batch.ListRequest{Batches: []string{name}, Wait: wait})
	if err != nil {
		t.Fatal(err)
	}
	return all[0].Batch
}

// batchWorker returns the registration of worker number n, which has one thread.
func batchWorker(t *testing.T, n int) *wire.RegisterWorker {
	t.Helper()

	extra, err := wire.OpaqueOf(map[string]any{wire.WorkerRunsBatches: true})
	if err != nil {
		t.Fatal(err)
	}

	address := fmt.Sprint("tcp://127.0.0.1:", n)
	return &wire.RegisterWorker{
		Address:  address,
		Status:   "running",
		NThreads: 1,
		Name:     wire.StringOpaque(address),
		Runtimes: []string{"command"},
		Extra:    extra,
	}
}

func finishBatchTask(m *wire.ComputeTask) *wire.TaskFinished {
	f := finish(m)
	f.Outcome = &wire.Outcome{
		Number: uint64(m.RunID),
		Task:   m.Item.Task,
		Stdout: wire.CapturedOutput{Data: []byte(m.Item.Fields[0]), Size: 1},
	}
	return f
}

func TestBatch_WaitsForPreviousWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		first, _ := register(t, s, batchWorker(t, 1))
		submitBatch(t, s, arrayOf("a", 2))
		running := next[*wire.ComputeTask](first)
		finished := next[*wire.ComputeTask](first)
		register(t, s, batchWorker(t, 2))
		successor := after(s, directory)
		suspend(t, s)

		s = start(t, successor)
		idle, _ := register(t, s, batchWorker(t, 2))
		if b := batchState(t, s, "a", 0); b.Running != 0 {
			t.Fatalf("a task started before its worker was back: %+v", b)
		}

		var reason []string
		explain := func() { reason = s.loop.Session().Explain(wire.StrKey("a")) }
		if err := s.loop.Read(t.Context(), explain); err != nil || !strings.Contains(fmt.Sprint(reason), "restarted") {
			t.Errorf("got %q, %v", reason, err)
		}

		back := batchWorker(t, 1)
		back.Running = []wire.RunningTask{{Key: running.Key, RunID: running.RunID}}
		back.Outcomes = []*wire.Outcome{finishBatchTask(finished).Outcome}
		first, _ = register(t, s, back)
		next[*wire.OutcomesSaved](first)

		first.send(finishBatchTask(running))
		if b := batchState(t, s, "a", testTimeout); b.State != status.BatchDone {
			t.Fatalf("got %+v", b)
		}

		page, err := batchesOf(t, s).Tasks(t.Context(), batch.TasksRequest{Batch: "a", Output: true})
		if err != nil || len(page.Tasks) != 2 || string(page.Tasks[0].Stdout.Data)+string(page.Tasks[1].Stdout.Data) != "12" {
			t.Errorf("got %+v, %v", page, err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}

		for m := range idle.got {
			if m, ok := m.(*wire.ComputeTask); ok {
				t.Errorf("%s ran again", m.Key)
			}
		}
	})
}

func TestBatch_ShutdownCancelsAndKeeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		successor := after(s, directory)
		suspend(t, s)
		s = start(t, successor)
		submitBatch(t, s, arrayOf("a", 3))

		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if b := batchState(t, start(t, successor), "a", 0); b.Cancelled != 3 || !strings.Contains(b.Reason, "shut down") {
			t.Errorf("got %+v", b)
		}
	})
}

func TestBatch_WaitsForCapableWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.State.FailFast, o.State.FailFastGrace = true, time.Nanosecond })
		plain := batchWorker(t, 1)
		plain.Extra = wire.Opaque{}

		registerWith(t, s, dialAsDask(t, s), false, plain)
		if b := submitBatch(t, s, arrayOf("a", 1)); b.State != status.BatchQueued ||
			!strings.Contains(b.Reason, "no connected worker runs batches") {
			t.Fatalf("got %+v", b)
		}

		w, _ := registerWith(t, s, dialAsDask(t, s), false, batchWorker(t, 2))
		w.send(finishBatchTask(next[*wire.ComputeTask](w)))
		if b := batchState(t, s, "a", testTimeout); b.State != status.BatchDone {
			t.Errorf("got %+v", b)
		}
	})
}

func TestBatch_CommandKillsWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.State.AllowedFailures = 1 })
		submitBatch(t, s, arrayOf("a", 1))

		for attempt := 1; attempt <= 2; attempt++ {
			w, _ := register(t, s, batchWorker(t, attempt))
			if item := next[*wire.ComputeTask](w).Item; item.Attempt != attempt {
				t.Errorf("got %+v, want attempt %d", item, attempt)
			}
			w.stop()
		}

		if b := batchState(t, s, "a", testTimeout); b.Failed != 1 {
			t.Errorf("got %+v", b)
		}
	})
}

func TestBatch_CountsForAdaptiveScaling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		submitBatch(t, s, arrayOf("a", 10_000))
		if target := fmt.Sprint(mustRequest(t, s, "adaptive_target")); target != "1000" { // half a second each, in five seconds
			t.Errorf("the target is %s", target)
		}
	})
}

func TestBatch_RejectedIfProgramsBanned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.Programs.Senders = options.Nobody })
		if _, err := batchesOf(t, s).Submit(t.Context(), arrayOf("a", 1)); err == nil ||
			!strings.Contains(err.Error(), "programs.senders") {
			t.Errorf("got %v", err)
		}
	})
}
