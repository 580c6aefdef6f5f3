package slurmjobs

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
)

var seeds = flag.Int("seeds", 40, "number of simulated runs")

var (
	array = batch.Items{Ranges: []batch.Range{{First: 0, Step: 1, Count: 4}, {First: 10, Step: 5, Count: 3}}}
	list  = batch.Items{Columns: 1, Rows: []byte("a\x00b\x00c\x00d\x00e\x00")}
)

func hasSucceeded(e *element) bool { return e.HasEnded && e.Failure == "" }

// eachSeed runs an array and a list with random options under faults, and then lets them finish.
func eachSeed(t *testing.T, disturb func(w *world), check func(w *world, o batch.Options, task batch.Task, runs []*element)) {
	t.Helper()

	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			w.faultRate = 0.15
			w.failureRate = 0.3
			w.retention = time.Duration(4+w.rng.IntN(60)) * time.Second
			w.hasAccounting = seed%4 == 0
			w.limit = w.rng.IntN(4)

			o := batch.Options{Limit: w.limit, Retries: w.rng.IntN(3)}
			w.submit("array", array, o)
			w.submit("list", list, o)
			for range 150 {
				w.step(40 * time.Second)
				disturb(w)
			}
			w.finish()

			for _, name := range []string{"array", "list"} {
				for _, task := range w.tasks(name) {
					runs := w.runs[name+" "+task.Fields[0]]
					if task.State == batch.Done && !hasSucceeded(runs[len(runs)-1]) {
						t.Errorf("%s %s is done, but its last run has failed", name, task.Fields)
					}
					if name == "array" && slices.ContainsFunc(runs, func(e *element) bool { return e.array != "0-3,10-20:5" }) {
						t.Errorf("element %s ran in an array of another size", task.Fields)
					}
					check(w, o, task, runs)
				}
			}
		})
	}
}

func TestDriver_RunsEachTaskOnceDespiteCrashes(t *testing.T) {
	eachSeed(t, func(*world) {}, func(w *world, o batch.Options, task batch.Task, runs []*element) {
		last := len(runs) - 1
		switch isUnknown := task.Status == unknownOutcome; {
		case len(runs) == 0 || len(runs) > o.Retries+1 || slices.ContainsFunc(runs[:last], hasSucceeded):
			w.t.Errorf("%s ran %d times with %d retries", task.Fields, len(runs), o.Retries)
		case isUnknown && w.hasAccounting:
			w.t.Errorf("%s has no outcome despite accounting", task.Fields)
		case !isUnknown && task.State != batch.Done && (hasSucceeded(runs[last]) || len(runs) <= o.Retries):
			w.t.Errorf("%s has failed after %d runs: %+v", task.Fields, len(runs), task)
		case task.Attempts != len(runs):
			w.t.Errorf("%s has %d attempts after %d runs", task.Fields, task.Attempts, len(runs))
		}
	})
}

func TestDriver_NeverOverlapsRunsAfterCancelAndRetry(t *testing.T) {
	disturb := func(w *world) {
		name := []string{"array", "list"}[w.rng.IntN(2)]
		switch w.rng.IntN(20) {
		case 0:
			w.request(func(m *batch.Machine) { must(m.Cancel(w.now, []string{name})) })
		case 1:
			w.request(func(m *batch.Machine) {
				must(m.CancelTasks(w.now, batch.CancelTasksRequest{Batch: name, Tasks: []batch.Span{{First: 2, Last: 3}}}))
			})
		case 2, 3:
			w.retry(name)
		}
	}

	eachSeed(t, disturb, func(w *world, _ batch.Options, task batch.Task, _ []*element) {
		if !slices.Contains([]string{batch.Done, batch.Failed, batch.Cancelled}, task.State) {
			w.t.Errorf("got %+v", task)
		}
	})
}

func TestDriver_AdoptsJobWhoseResponseWasLost(t *testing.T) {
	w := newWorld(t, 1)
	w.submit("array", array, batch.Options{})

	w.driver.slurm.Submit = func(s *slurm.Script, ctx context.Context, tag string) (id, cluster string, err error) {
		_, _, _ = w.sbatch(s, ctx, tag)
		w.isCrashed = true
		return "", "", errFault
	}
	w.step(time.Hour)
	if w.submissions != 1 || len(w.runs) > 0 {
		t.Fatalf("%d submissions and %d runs before the job was recorded", w.submissions, len(w.runs))
	}

	w.finish()
	if w.submissions != 1 || len(w.runs) != 7 {
		t.Errorf("got %d submissions and %d tasks that ran", w.submissions, len(w.runs))
	}
}

func TestDriver_SharesListingsAndBacksOff(t *testing.T) {
	w := newWorld(t, 1)
	for i := range 20 {
		o := batch.Options{}
		o.Request.PollInterval = 30 * time.Second
		w.submit(fmt.Sprint("b", i), array, o)
	}
	w.step(0)

	for _, e := range w.elements { // as if the queue were full
		e.IsHeld = true
	}
	for range 2400 {
		w.step(0)
	}

	n := len(w.listings)
	if gap := w.listings[n-1].Sub(w.listings[n-2]).Truncate(time.Second); n > 55 || gap != 30*time.Second {
		t.Errorf("got %d listings in 20 minutes, the last after %v", n, gap)
	}
	if slices.ContainsFunc(w.elements, func(e *element) bool { return !e.IsHeld }) {
		t.Error("the driver has released or cancelled a job that its user holds")
	}
}

func TestDriver_ListsJobsBeforeSlurmForgetsThem(t *testing.T) {
	w := newWorld(t, 1)
	w.retention = 4 * time.Second
	w.submit("array", array, batch.Options{Limit: 1})
	w.finish()

	if slices.ContainsFunc(w.tasks("array"), func(task batch.Task) bool { return task.State != batch.Done }) {
		t.Errorf("got %+v", w.tasks("array"))
	}
}

func TestDriver_DoesNotRetryWhatWasCancelledInSlurm(t *testing.T) {
	w := newWorld(t, 1)
	w.submit("array", array, batch.Options{Limit: 1, Retries: 3})
	w.submit("next", list, batch.Options{}, "array")
	for len(w.runs) == 0 {
		w.step(0)
	}

	if err := w.change("1", w.cancel); err != nil {
		t.Fatal(err)
	}
	w.finish()
	if w.submissions != 1 {
		t.Errorf("got %d submissions", w.submissions)
	}
}

func TestDriver_WaitsForNewJobToBeListed(t *testing.T) {
	w := newWorld(t, 1)
	w.submit("array", array, batch.Options{})
	w.step(0)

	elements := w.elements
	w.elements = nil // a cached squeue
	for range 60 {
		w.step(0)
	}

	w.elements = elements
	w.finish()
	if slices.ContainsFunc(w.tasks("array"), func(task batch.Task) bool { return task.State != batch.Done }) {
		t.Errorf("got %+v", w.tasks("array"))
	}
}

func TestDriver_NeverReleasesWhatWasCancelledDuringSbatch(t *testing.T) {
	w := newWorld(t, 1)
	w.submit("array", array, batch.Options{})

	w.driver.slurm.Submit = func(s *slurm.Script, ctx context.Context, tag string) (id, cluster string, err error) {
		w.request(func(m *batch.Machine) { must(m.Cancel(w.now, []string{"array"})) })
		return w.sbatch(s, ctx, tag)
	}
	for range 100 {
		w.step(0)
	}

	if w.submissions != 1 || len(w.runs) > 0 {
		t.Errorf("got %d submissions and %d tasks that ran", w.submissions, len(w.runs))
	}
}
