package batch

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func byItem(name string, tasks int, after ...string) *SubmitRequest {
	q := request(name, tasks, Options{}, after...)
	q.ByItem = true
	return q
}

func itemsAt(l *ItemList, spans ...Span) (values []string) {
	for _, s := range spans {
		for index := s.First; index <= s.Last; index++ {
			values = append(values, l.Row(index)[0])
		}
	}
	return values
}

func TestMerge_MatchesRandomLists(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	generate := func(asRows bool) (*ItemList, []string) {
		var items Items
		for range 1 + random.IntN(4) {
			r := Range{First: random.Int64N(20) - 10, Step: 1 + random.Int64N(3), Count: 1 + random.IntN(8)}
			items.Ranges = append(items.Ranges, r)
		}

		l := must(ListItems(items))
		values := itemsAt(l, Span{First: 1, Last: l.Count})
		if asRows {
			l = must(ListItems(Items{Columns: 1, Rows: []byte(strings.Join(values, "\x00") + "\x00")}))
		}
		return l, values
	}

	for i := range 1000 {
		old, want := generate(i%2 == 0)
		l, values := generate(i%2 == 0)
		unused := slices.Clone(want)
		for _, v := range values {
			if j := slices.Index(unused, v); j >= 0 {
				unused[j] = ""
			} else {
				want = append(want, v)
			}
		}

		m := must(l, l.MergeWith(old)).merge
		all := itemsAt(m.all, Span{First: 1, Last: m.all.Count})
		if !slices.Equal(all, want) || !slices.Equal(itemsAt(m.all, m.order...), values) ||
			CountTasks(newSpanSet(m.order)) != l.Count {
			t.Fatalf("adding %v gave %v in the order %v, want %v", values, all, m.order, want)
		}
	}
}

func TestResubmit_LargerArray(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", 200_000))

	s := r.submit(byItem("a", 1_000_000))
	if s.Added != 800_000 || len(s.Order) != 1 || len(r.batches[1].Items.Ranges) != 1 {
		t.Errorf("got %+v", s)
	}
}

func TestResubmit_WhileOnlyTaskRuns(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", 1))
	r.submit(byItem("a", 3))
	if runs := r.runAll(); runs != 3 {
		t.Errorf("%d tasks ran", runs)
	}
	r.want("a", status.BatchDone, 3, 0, 0)
}

func TestResubmit_OmittedItemsStayCancelled(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", 5))
	must(r.Cancel(r.now, []string{"a"}))
	r.turn(false)

	r.submit(byItem("a", 2))
	r.runAll()
	r.want("a", status.BatchCancelled, 2, 0, 3)
}

func TestResubmit_Dependents(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", 2))
	r.submit(byItem("early", 1, "a"))
	r.submit(byItem("other", 3))
	r.submit(byItem("both", 1, "a", "other"))
	r.runAll(3)

	r.submit(byItem("a", 4))
	r.submit(byItem("late", 1, "a"))
	r.started(r.Retry(r.now, RetryRequest{Batch: "other"}))
	r.runAll(4)
	r.want("early", status.BatchDone, 1, 0, 0)
	r.want("both", status.BatchBlocked, 0, 0, 0)
	r.want("late", status.BatchBlocked, 0, 0, 0)

	r.submit(byItem("early", 2, "a"))
	r.want("early", status.BatchBlocked, 1, 0, 0)

	r.started(r.Retry(r.now, RetryRequest{Batch: "a", RerunID: "again"}))
	r.want("late", status.BatchWaiting, 0, 0, 0)
	if runs := r.runAll(); runs != 4+3 {
		t.Errorf("%d tasks ran", runs)
	}

	cycle := byItem("a", 1, "late")
	cycle.Rerun = true
	if _, err := r.Submit(r.now, cycle, must(ListItems(cycle.Items))); err == nil {
		t.Error("a cycle was accepted")
	}
}

func TestRerun_IgnoresRepeatedMessages(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", 2))
	old := outcome(r.tasks[wire.StrKey("a#1-1")], false)
	r.runAll()

	again := RetryRequest{Batch: "a", RerunID: "again"}
	r.started(r.Retry(r.now, again))
	r.Report(r.now, "w", old)
	r.want("a", status.BatchQueued, 0, 0, 0)

	r.runAll()
	r.started(r.Retry(r.now, again))
	r.want("a", status.BatchDone, 2, 0, 0)
}

func TestCancelTasks_OthersContinue(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", MaxTasks))
	late := outcome(r.tasks[wire.StrKey("a#1-2")], false)

	spans := []Span{{First: 5, Last: MaxTasks}, {First: 2, Last: 3}, {First: 3, Last: 3}}
	must(r.CancelTasks(r.now, CancelTasksRequest{Batch: "a", Tasks: spans}))
	r.Report(r.now, "w", late)
	r.turn(false)
	r.runAll()
	r.want("a", status.BatchCancelled, 3, 0, MaxTasks-3)

	r.started(r.Retry(r.now, RetryRequest{Batch: "a"}))
	r.want("a", status.BatchQueued, 3, 0, 0)
}

func TestDelete_KeepsWhatIsNeeded(t *testing.T) {
	r := newRig(t)
	r.submit(byItem("a", 2))
	if r.Delete([]int64{1}) == nil {
		t.Fatal("an unfinished batch was deleted")
	}

	r.submit(byItem("b", 1, "a"))
	r.runAll(1)
	if r.Delete([]int64{1}) == nil {
		t.Fatal("an awaited batch was deleted")
	}

	must(r, r.Delete([]int64{1, 2, 1})).drain()
	saved := new(record.State)
	saved.Apply(r.records...)
	if left := saved.Records(); len(left) != 1 {
		t.Errorf("more than the last number is left: %v", left)
	}
}

func TestSubmit_WarnsOfAnotherProjectsName(t *testing.T) {
	r := newRig(t)
	submitIn := func(directory, name string, after ...string) []string {
		q := byItem(name, 1, after...)
		q.Directory = directory
		q.Identity = map[string]string{"directory": directory}
		return r.submit(q).Notes
	}

	submitIn("/p", "a")
	if notes := submitIn("/p/sub", "b", "a"); notes != nil {
		t.Errorf("in a subdirectory: %q", notes)
	}
	if notes := submitIn("/p2", "c", "a"); len(notes) != 1 {
		t.Errorf("in another project: %q", notes)
	}
}

// listed submits the items with the given numbers, as the current command does.
func listed(name string, missing Missing, numbers []int64, after ...string) *SubmitRequest {
	q := byItem(name, 0, after...)
	q.Missing = missing
	q.Items.Ranges = nil
	for _, n := range numbers {
		q.Items.Ranges = append(q.Items.Ranges, Range{First: n, Step: 1, Count: 1})
	}
	return q
}

func TestResubmit_DropsUnsuccessfulMissingItems(t *testing.T) {
	r := newRig(t)
	r.submit(listed("a", DropUnsuccessful, []int64{1, 2, 3, 4}))
	r.submit(byItem("next", 1, "a"))
	must(r.CancelTasks(r.now, CancelTasksRequest{Batch: "a", Tasks: []Span{{First: 4, Last: 4}}}))
	r.turn(false)
	r.runAll(2, 3)

	r.submit(listed("a", DropUnsuccessful, []int64{1, 3, 5}))
	r.runAll()
	r.want("a", status.BatchFailed, 2, 1, 0)

	r.started(r.Retry(r.now, RetryRequest{Batch: "a"}))
	if runs := r.runAll(); runs != 2 {
		t.Errorf("%d tasks ran, want the listed failure and the next batch", runs)
	}
	r.want("a", status.BatchDone, 3, 0, 0)

	page, _, _ := r.Tasks(nil, TasksRequest{Batch: "a", From: 2, To: 2, Output: true})
	if len(page.Tasks) != 1 || page.Tasks[0].State != Dropped || page.Tasks[0].ExitCode != 1 {
		t.Errorf("the dropped failure is %+v", page.Tasks)
	}

	r.submit(listed("a", KeepMissing, []int64{5}))
	r.want("a", status.BatchFailed, 3, 1, 1)

	r.submit(listed("a", DropUnsuccessful, []int64{1, 3, 5}))
	r.started(r.Retry(r.now, RetryRequest{Batch: "a", RerunID: "again"}))
	if runs := r.runAll(); runs != 3 {
		t.Errorf("%d tasks ran again", runs)
	}

	r.submit(listed("a", DropUnsuccessful, []int64{4}))
	r.runAll()
	r.want("a", status.BatchDone, 4, 0, 0)
}

func TestResubmit_PartialListKeepsFailures(t *testing.T) {
	for name, c := range map[string]struct {
		failing      []int
		list         []int64
		hasNext      bool
		keepsFailure bool
	}{
		"only new items":                 {failing: []int{2}, list: []int64{3}, keepsFailure: true},
		"corrected list":                 {failing: []int{2}, list: []int64{1, 3}, hasNext: true},
		"all replaced":                   {failing: []int{1, 2}, list: []int64{3}},
		"all replaced, with a dependent": {failing: []int{1, 2}, list: []int64{3}, hasNext: true, keepsFailure: true},
	} {
		r := newRig(t)
		r.submit(listed("a", DropUnsuccessful, []int64{1, 2}))
		if c.hasNext {
			r.submit(byItem("next", 1, "a"))
		}
		r.runAll(c.failing...)

		r.submit(listed("a", DropUnsuccessful, c.list))
		r.runAll()
		if got := must(r.List(nil, nil))[0]; (got.State == status.BatchFailed) != c.keepsFailure {
			t.Errorf("%s: got %+v", name, got.Batch)
		}
	}
}

func TestResubmit_QueuedMissingItems(t *testing.T) {
	r := newRig(t)
	r.submit(listed("a", DropUnsuccessful, []int64{1, 2, 3}))
	if s := r.submit(listed("a", DropUnsuccessful, []int64{3, 4})); s.MissingQueued != 2 || s.Changed != 0 || len(r.tasks) != 4 {
		t.Errorf("got %+v and %d tasks", s, len(r.tasks))
	}

	late := outcome(r.tasks[wire.StrKey("a#1-1")], false)
	r.running = map[wire.Key]bool{wire.StrKey("a#1-1"): true}
	r.submit(listed("a", DropMissing, []int64{3, 4}))
	r.Report(r.now, "w", late)
	r.turn(false)

	if runs := r.runAll(); runs != 2 {
		t.Errorf("%d tasks ran", runs)
	}
	r.want("a", status.BatchDone, 2, 0, 0)
}

func TestResubmit_RepeatsStepWhoseInputsChanged(t *testing.T) {
	one, two := []int64{1}, []int64{1, 2}
	grow := func(r *rig) { r.submit(listed("a", DropUnsuccessful, []int64{1, 2, 3})) }
	for name, c := range map[string]struct {
		change func(r *rig)
		items  []int64
		runs   int
	}{
		"nothing changed":    {func(r *rig) { r.submit(listed("a", DropUnsuccessful, two)) }, one, 0},
		"more items":         {grow, one, 1},
		"more items in both": {grow, two, 1},
		"dropped results":    {func(r *rig) { r.submit(listed("a", DropMissing, one)) }, two, 2},
		"run again":          {func(r *rig) { r.started(r.Retry(r.now, RetryRequest{Batch: "a", RerunID: "again"})) }, two, 2},
		"deleted and new": {func(r *rig) {
			must(r, r.Delete([]int64{1}))
			grow(r)
		}, one, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.submit(listed("a", DropUnsuccessful, two))
			r.submit(listed("step", DropUnsuccessful, one, "a"))
			r.runAll()

			c.change(r)
			r.runAll()
			r.restart(len(r.records))

			for _, want := range []int{c.runs, 0} {
				r.submit(listed("step", DropUnsuccessful, c.items, "a"))
				if runs := r.runAll(); runs != want {
					t.Errorf("%d tasks ran, want %d", runs, want)
				}
				r.want("step", status.BatchDone, len(c.items), 0, 0)
			}
		})
	}
}

func TestRetry_IsDelayedOutsideTheLimit(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{Retries: 2, Limit: 1}))

	failure := outcome(r.tasks[wire.StrKey("a#1-1")], true)
	failure.Host = "node"
	r.Report(r.now, "w", failure)
	r.turn(false)

	r.Report(r.now, "w", outcome(r.tasks[wire.StrKey("a#1-2")], false))
	r.QueueRetries(r.now.Add(firstRetryDelay / 2))
	r.turn(false)
	if len(r.tasks) > 0 || r.Settled(nil) {
		t.Fatalf("during the delay, the tasks are %v", r.tasks)
	}

	r.QueueRetries(r.now.Add(firstRetryDelay))
	if e := r.Start(1, false); len(e) != 1 || !slices.Equal(e[0].FailedAt, []state.Location{{Worker: "w", Host: "node"}}) {
		t.Errorf("got %+v", e)
	}
}
