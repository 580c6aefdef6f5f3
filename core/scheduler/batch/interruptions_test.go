package batch

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

func (r *rig) firstTask() Task {
	page, _, err := r.Tasks(nil, TasksRequest{Batch: "a"})
	if err != nil {
		r.Fatal(err)
	}
	return page.Tasks[0]
}

func TestEnded_BoundsAttemptsAcrossRestarts(t *testing.T) {
	timeLimit := &failure.Death{Reason: failure.TimeLimit}
	preempted := &failure.Death{Reason: failure.Preempted}
	memory := &failure.Death{OutOfMemory: true}
	unknown := &failure.Death{}

	for name, c := range map[string]struct {
		end      state.BatchEnd
		attempts int
		detail   string
	}{
		"too long":      {state.BatchEnd{Death: timeLimit, WorkerSeconds: 80}, 3, "gdask retry a --time-limit"},
		"started late":  {state.BatchEnd{Death: timeLimit, WorkerSeconds: 500}, 20, "20 workers stopped"},
		"preempted":     {state.BatchEnd{Death: preempted}, 20, "20 workers stopped"},
		"unknown cause": {state.BatchEnd{Death: unknown}, 8, "--time-limit"},
		"too large":     {state.BatchEnd{Death: memory, Suspected: true, Alone: true}, 2, "gdask retry a --memory"},
		"never alone":   {state.BatchEnd{Death: memory, Suspected: true}, 5, "--memory"},
		"crash":         {state.BatchEnd{Death: unknown, Suspected: true}, 4, "KilledWorker: 4 workers"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.submit(request("a", 1, Options{}))

			e := c.end
			e.Started = r.now
			e.Seconds = 50
			e.AllowedFailures = 3
			for n := 1; n <= c.attempts; n++ {
				e.Key = must(r.ActiveKey("a", 1))
				item := r.tasks[e.Key]
				if item == nil || item.Attempt != n {
					t.Fatalf("attempt %d is %+v", n, item)
				}

				if n%2 == 0 { // a run counts once, whether or not it has an outcome
					r.Report(r.now, "w", &wire.Outcome{Task: item.Task, Status: "interrupted", Interrupted: true, Shutdown: true})
				}
				r.Ended(r.now, e)

				r.drain()
				r.restart(len(r.records))
				r.turn(false)
			}

			got := r.firstTask()
			if got.State != Failed || got.Attempts != c.attempts || !strings.Contains(got.Detail, c.detail) {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestRetry_WaitsForStoppingAttempt(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{Limit: 1}))
	k := wire.StrKey("a#1-1")
	r.running = map[wire.Key]bool{k: true}

	must(r.Cancel(r.now, []string{"a"}))
	r.started(r.Retry(r.now, RetryRequest{Batch: "a"}))
	if len(r.tasks) != 1 || r.tasks[k] == nil {
		t.Fatalf("while the first is stopping: %v", r.tasks)
	}

	o := outcome(r.tasks[k], true)
	o.Host = "node7"
	o.Job = "12"
	o.PeakMemory = 5 << 30
	r.Report(r.now, "w", o)
	r.turn(false)

	got := r.firstTask()
	if got.State != Queued || got.Attempts != 1 || got.Host != o.Host || got.Job != o.Job || got.PeakMemory != o.PeakMemory {
		t.Errorf("got %+v", got)
	}
	if runs := r.runAll(); runs != 2 {
		t.Errorf("%d runs", runs)
	}
}
