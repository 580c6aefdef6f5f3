package batch

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// rig plays the scheduler and the journal for a machine.
type rig struct {
	*testing.T
	*Machine
	now     time.Time
	records []record.Record
	tasks   map[wire.Key]*wire.BatchItem // in the scheduler
	running map[wire.Key]bool            // tasks that do not end as soon as they are stopped or withdrawn
	writes  []Write
	backlog int
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, now: time.Unix(1e9, 0)}
	r.restart(0)
	return r
}

// restart replaces the machine by one that has the first n records.
func (r *rig) restart(n int) {
	r.records = r.records[:n]
	r.tasks = map[wire.Key]*wire.BatchItem{}
	saved := new(record.State)
	saved.Apply(r.records...)
	r.Machine = must(New(saved))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (r *rig) drain() {
	out := r.Drain()
	r.records = append(r.records, out.Records...)
	r.writes = append(r.writes, out.Writes...)
	for _, release := range out.Release {
		for _, k := range release.Keys {
			delete(r.tasks, k)
		}
	}

	ended := slices.DeleteFunc(slices.Concat(out.Stop, out.Withdraw), func(k wire.Key) bool { return r.running[k] })
	for _, k := range ended {
		r.Ended(r.now, state.BatchEnd{Key: k})
	}
	if len(ended) > 0 {
		r.drain()
	}
}

func (r *rig) turn(recovering bool) {
	r.drain()

	for _, e := range r.Start(1, recovering) {
		r.backlog = e.Backlog
		for i, d := range e.Tasks {
			if r.tasks[d.Key] != nil {
				r.Fatalf("%s was added twice", d.Key)
			}
			r.tasks[d.Key] = e.Items[i]
		}
	}
	r.checkBacklog()
}

// checkBacklog compares HasBacklog with a count over all batches.
func (r *rig) checkBacklog() {
	backlog := 0
	for _, c := range r.Counts() {
		backlog += c.Queued + c.Waiting
	}

	if r.HasBacklog() != (backlog > 0) {
		r.Fatalf("HasBacklog is %t with a backlog of %d", r.HasBacklog(), backlog)
	}
}

func request(name string, tasks int, o Options, after ...string) *SubmitRequest {
	return &SubmitRequest{
		ID:          fmt.Sprint(rand.Uint64()),
		Name:        name,
		Runtime:     "command",
		Spec:        []byte{0x80},
		Environment: []byte("A=1\x00"),
		Items:       Items{Ranges: []Range{{First: 10, Step: 10, Count: tasks}}},
		Options:     o,
		After:       after,
	}
}

func (r *rig) started(s Submitted, err error) Submitted {
	r.Helper()

	if err != nil {
		r.Fatal(err)
	}
	r.Synced(s.Batch.Number)
	r.turn(false)
	return s
}

func (r *rig) submit(q *SubmitRequest) Submitted {
	r.Helper()
	return r.started(r.Submit(r.now, q, must(ListItems(q.Items))))
}

func outcome(item *wire.BatchItem, fails bool) *wire.Outcome {
	o := &wire.Outcome{Task: item.Task, Start: 1, Stop: 2}
	if fails {
		o.Status = "exit code 1"
		o.ExitCode = 1
	}
	return o
}

// runAll runs tasks until there are none. Those with the given indexes fail.
func (r *rig) runAll(failing ...int) (runs int) {
	for ; len(r.tasks) > 0; runs++ {
		item := slices.MinFunc(slices.Collect(maps.Values(r.tasks)), func(a, b *wire.BatchItem) int {
			return a.Task.Index - b.Task.Index
		})
		r.Report(r.now, "w", outcome(item, slices.Contains(failing, item.Task.Index)))
		r.QueueRetries(r.now.Add(maxRetryDelay))
		r.turn(false)
	}
	return runs
}

// want checks a batch's state and counts, also after a restart.
func (r *rig) want(name, wanted string, done, failed, cancelled int) {
	r.Helper()

	r.drain()
	saved := new(record.State)
	saved.Apply(r.records...)
	got := must(r.List(nil, []string{name}))[0]

	recovered := must(must(New(saved)).List(nil, []string{name}))[0]
	if got.State != wanted || got.Done != done || got.Failed != failed || got.Cancelled != cancelled {
		r.Fatalf("got %+v, want %s with %d done, %d failed, %d cancelled", got.Batch, wanted, done, failed, cancelled)
	}
	if !reflect.DeepEqual(got, recovered) {
		r.Fatalf("after a restart: %+v, before: %+v", recovered, got)
	}
}

func TestMachine_LargeArrayCreatesFewTasks(t *testing.T) {
	r := newRig(t)
	r.submit(request("big", 1_000_000, Options{}))
	if len(r.tasks) != window(1) || r.backlog != 1_000_000-window(1) || r.batches[1].tasks != nil {
		t.Errorf("%d tasks, and a backlog of %d", len(r.tasks), r.backlog)
	}
	if item := r.tasks[wire.StrKey("big#1-3")]; item == nil || item.Fields[0] != "30" || item.Attempt != 1 ||
		string(item.Environment) != "A=1\x00" {
		t.Errorf("got %+v", item)
	}

	must(r.Cancel(r.now, []string{"1"}))
	r.want("big", status.BatchCancelled, 0, 0, 1_000_000)
	if len(r.tasks) > 0 {
		t.Errorf("%d tasks were not released", len(r.tasks))
	}
}

func TestMachine_PersistsBeforeStart(t *testing.T) {
	r := newRig(t)
	q := request("a", 2, Options{})
	s, err := r.Submit(r.now, q, must(ListItems(q.Items)))
	r.turn(false)

	if len(r.tasks) > 0 {
		t.Fatal("started early")
	}

	r.started(s, err)
	if len(r.tasks) != 2 {
		t.Fatalf("%d tasks", len(r.tasks))
	}
	if again := r.submit(q); again.Batch.Number != 1 || again.Resumed {
		t.Errorf("a repeated request gave %+v", again)
	}
}

func TestMachine_RetriesLimitAndMaxFailures(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 10, Options{Limit: 2, Retries: 2, MaxFailures: 2}))
	if len(r.tasks) != 2 || r.backlog != 0 {
		t.Fatalf("%d tasks, and a backlog of %d", len(r.tasks), r.backlog)
	}
	if runs := r.runAll(2, 4, 6); runs != 2+2*3 {
		t.Errorf("%d runs", runs)
	}

	r.want("a", status.BatchFailed, 2, 2, 6)
	if s := r.submit(request("a", 10, Options{})); !s.Resumed || s.Changed != 6 || r.runAll() != 6 {
		t.Errorf("resuming gave %+v", s)
	}
	r.want("a", status.BatchFailed, 8, 2, 0)

	r.started(r.Retry(r.now, RetryRequest{Batch: "a"}))
	for _, item := range r.tasks {
		if item.Attempt != 4 {
			t.Errorf("got %+v", item)
		}
	}

	r.runAll()
	r.want("a", status.BatchDone, 10, 0, 0)
}

func TestMachine_DisputedFailureUsesNoRetry(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 1, Options{}))
	for _, item := range r.tasks {
		r.ReportDisputed(r.now, "w", outcome(item, true))
	}

	r.turn(false)
	if runs := r.runAll(0); runs != 1 {
		t.Errorf("the task ran %d more times, want once", runs)
	}
}

func TestMachine_ResumeRequiresSameBatch(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 3, Options{}))

	for want, change := range map[string]func(*SubmitRequest){
		"differs in: command;":    func(q *SubmitRequest) { q.Identity = map[string]string{"command": "other"} },
		"items (3 then, 4 now)":   func(q *SubmitRequest) { q.Items.Ranges[0].Count = 4 },
		`item 2 was "20", and is`: func(q *SubmitRequest) { q.Items.Ranges[0].Step = 1 },
		"must not be negative":    func(q *SubmitRequest) { q.Options.Limit = -1 },
		"one msgpack value":       func(q *SubmitRequest) { q.Spec = []byte{0x81} },
		`no batch "b"`:            func(q *SubmitRequest) { q.Name, q.After = "", []string{"b"} },
	} {
		q := request("a", 3, Options{})
		change(q)
		if _, err := r.Submit(r.now, q, must(ListItems(q.Items))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestMachine_BatchDependencies(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{}))
	r.submit(request("b", 1, Options{}, "a"))
	r.submit(request("c", 1, Options{}, "b", "1"))
	r.want("c", status.BatchWaiting, 0, 0, 0)

	r.runAll(2)
	r.CancelAll(r.now, "shut down")
	r.want("c", status.BatchBlocked, 0, 0, 0)

	r.started(r.Retry(r.now, RetryRequest{Batch: "a"}))
	r.want("c", status.BatchWaiting, 0, 0, 0)
	if runs := r.runAll(); runs != 3 {
		t.Errorf("%d runs", runs)
	}
	r.want("c", status.BatchDone, 1, 0, 0)
}

func TestMachine_FinishDuringCancel(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 3, Options{}))
	first := r.tasks[wire.StrKey("a#1-1")]
	second := r.tasks[wire.StrKey("a#1-2")]
	must(r.Cancel(r.now, []string{"a"}))

	killed := outcome(second, true)
	killed.Interrupted = true
	killed.Stdout.Data = []byte("partial")
	r.Report(r.now, "w", killed)
	r.want("a", status.BatchCancelled, 0, 0, 3)

	r.started(r.Retry(r.now, RetryRequest{Batch: "a"}))
	r.Report(r.now, "w", outcome(first, false))
	r.Report(r.now, "w", killed)

	r.drain()
	if len(r.writes) != 1 || r.runAll() != 2 {
		t.Errorf("%d writes", len(r.writes))
	}
	r.want("a", status.BatchDone, 3, 0, 0)
}

func TestMachine_CountsAttemptsWithoutOutcome(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{}))
	r.RecordRuns(r.now, []state.BatchRun{{Task: r.tasks[wire.StrKey("a#1-1")].Task, Attempt: 1}})
	r.drain()
	r.restart(len(r.records))

	r.turn(false)
	if lost, unstarted := r.tasks[wire.StrKey("a#1-1")], r.tasks[wire.StrKey("a#1-2")]; lost.Attempt != 2 ||
		unstarted.Attempt != 1 {
		t.Errorf("got %+v and %+v", lost, unstarted)
	}
}

func TestMachine_FailuresWithoutOutcome(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 3, Options{}))
	r.Notify(r.now, &wire.TaskErred{Key: wire.StrKey("a#1-1"), ExceptionText: "4 workers died\ndetails"})
	r.Notify(r.now, &wire.TaskErred{Key: wire.StrKey("a#1-2.1"), ExceptionText: "not the current attempt"})
	r.Report(r.now, "w", &wire.Outcome{Task: wire.BatchTask{Batch: 1, ID: "of another scheduler", Index: 2}})
	r.Notify(r.now, &wire.Restart{})

	r.want("a", status.BatchFailed, 0, 1, 2)
	if page, _, _ := r.Tasks(nil, TasksRequest{Batch: "a", Failed: true}); len(page.Tasks) != 1 ||
		page.Tasks[0].Detail != "4 workers died" {
		t.Errorf("got %+v", page)
	}
}

func TestMachine_ExpiresOldBatches(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{}))
	r.runAll(1)
	r.now = r.now.Add(MaxAge / 2)
	r.submit(request("b", 1, Options{}, "a"))
	r.Expire(r.now.Add(MaxAge - time.Second))
	r.want("a", status.BatchFailed, 1, 1, 0) // b waits for it

	r.Expire(r.now.Add(MaxAge))
	r.drain()
	saved := new(record.State)

	saved.Apply(r.records...)
	if len(saved.Records()) != 1 {
		t.Errorf("the journal holds %+v", saved.Records())
	}

	r.restart(len(r.records))
	if s := r.submit(request("a", 5, Options{})); s.Batch.Number != 3 {
		t.Errorf("got %+v", s)
	}
}

// The workers keep their runs and their unconfirmed outcomes, and return in any order.
func TestMachine_AttemptsRunOnceAcrossCrashes(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := newRig(t)
		r.submit(request("a", 200, Options{Retries: 2}))

		synced := len(r.records)
		starts := map[int]int{}
		running := map[wire.Key]*wire.BatchItem{}
		var unconfirmed []*wire.Outcome
		for !r.Settled(nil) {
			switch n := random.IntN(100); {
			case n < 3:
				r.restart(synced)
				reconnect(r, random, running, unconfirmed)
			case n < 10:
				synced = len(r.records)
				unconfirmed = nil
			case n < 55 && len(r.tasks) > 0:
				if k := pick(random, r.tasks); running[k] == nil {
					running[k] = r.tasks[k]
					starts[running[k].Task.Index]++
				}
			case len(running) > 0:
				k := pick(random, running)
				item := running[k]
				delete(running, k)
				unconfirmed = append(unconfirmed, outcome(item, item.Attempt <= item.Task.Index%4))
				r.Report(r.now, "w", unconfirmed[len(unconfirmed)-1])
			}

			r.turn(false)
		}

		r.want("a", status.BatchFailed, 150, 50, 0)
		for index := 1; index <= 200; index++ {
			if want := min(index%4+1, 3); starts[index] != want {
				t.Fatalf("seed %d: task %d started %d times, want %d", seed, index, starts[index], want)
			}
		}
	}
}

func pick(random *rand.Rand, tasks map[wire.Key]*wire.BatchItem) wire.Key {
	return slices.Sorted(maps.Keys(tasks))[random.IntN(len(tasks))]
}

func reconnect(r *rig, random *rand.Rand, running map[wire.Key]*wire.BatchItem, outcomes []*wire.Outcome) {
	keys := slices.Sorted(maps.Keys(running))
	for _, i := range random.Perm(len(keys) + len(outcomes)) {
		r.turn(true)
		if i >= len(keys) {
			r.Report(r.now, "w", outcomes[i-len(keys)])
			continue
		}

		for _, e := range r.Adopt([]wire.RunningTask{{Key: keys[i]}}) {
			r.tasks[e.Tasks[0].Key] = e.Items[0]
		}
	}

	r.drain()
	if len(r.tasks) != len(running) {
		r.Fatalf("adopted %d of %d runs", len(r.tasks), len(running))
	}
}

func TestKeys_KeepPrefix(t *testing.T) {
	for _, label := range []string{"convert", "a-b c", "./7z", "2026", "é#1-2", "", strings.Repeat("x", 300), "\xff"} {
		for _, tasks := range []int{1, 2} {
			r := newRig(t)
			q := request("", tasks, Options{})
			q.Label = label
			r.submit(q)

			for k := range r.tasks {
				if b, _, _ := r.parseKey(k); b == nil || k.Prefix() != b.prefix {
					t.Errorf("label %q: key %s has the prefix %q", label, k, k.Prefix())
				}
			}
		}
	}
}
