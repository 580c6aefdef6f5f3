package slurmjobs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// world is a model of Slurm, and of a scheduler that can crash at any call. It implements batches.JobHost.
type world struct {
	t   *testing.T
	rng *rand.Rand
	now time.Time

	machine   *batch.Machine
	driver    *Driver
	records   []record.Record
	synced    int // records that a crash keeps
	isCrashed bool

	faultRate, failureRate float64
	retention              time.Duration
	hasAccounting          bool
	limit                  int

	elements    []*element
	submissions int
	listings    []time.Time
	runs        map[string][]*element // by batch and item
}

// element is a job, or an element of an array.
type element struct {
	slurm.Job
	task      string
	array     string
	throttle  int
	isRunning bool
	endsAt    time.Time
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), retention: 5 * time.Minute, runs: map[string][]*element{}}
	w.restart()
	return w
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// restart loses the records that are not synced, and all that the driver remembers.
func (w *world) restart() {
	w.records = w.records[:w.synced]
	saved := new(record.State)
	saved.Apply(w.records...)
	w.machine = must(batch.New(saved))
	w.isCrashed = false

	w.driver = New(w)
	w.driver.now = func() time.Time {
		w.now = w.now.Add(time.Microsecond)
		return w.now
	}
	w.driver.slurm = commands{
		Submit: w.sbatch, List: w.squeue, Recall: w.sacct,
		Retention: func(slurm.Site, context.Context) time.Duration { return w.retention },
		SetComment: func(_ slurm.Site, _ context.Context, id, _ string) error {
			return w.change(id, func(e *element) { e.Tag = "" })
		},
		Release: func(_ slurm.Site, _ context.Context, jobs string) error {
			return w.change(jobs, func(e *element) { e.IsHeld = false })
		},
		Cancel: func(_ slurm.Site, _ context.Context, jobs string) error { return w.change(jobs, w.cancel) },
	}
}

var errFault = errors.New("socket timed out")

// call lets a call take effect, fail, do both, or be the scheduler's last.
func (w *world) call(effect func()) error {
	if w.isCrashed {
		return errFault
	}
	if w.rng.Float64() >= w.faultRate {
		effect()
		return nil
	}

	if w.rng.IntN(2) == 0 {
		effect()
	}
	w.isCrashed = w.rng.IntN(2) == 0
	return errFault
}

func (w *world) Batches(context.Context) ([]batch.JobBatch, error) {
	if w.isCrashed {
		return nil, errFault
	}
	return w.machine.JobBatches(true), nil
}

func (w *world) Update(_ context.Context, change func(*batch.Machine, time.Time)) error {
	if w.isCrashed {
		return errFault
	}

	change(w.machine, w.now)
	w.records = append(w.records, w.machine.Drain().Records...)
	if w.rng.IntN(2) == 0 {
		w.synced = len(w.records)
	}
	return nil
}

func (w *world) Sync(context.Context) error { return w.call(func() { w.synced = len(w.records) }) }

// request applies a user's request, which is answered only once it is on disk.
func (w *world) request(change func(m *batch.Machine)) {
	change(w.machine)
	w.records = append(w.records, w.machine.Drain().Records...)
	w.synced = len(w.records)
}

func (w *world) submit(name string, items batch.Items, o batch.Options, after ...string) {
	fields := map[string]any{"args": []any{"/" + name}, "script": "#!/bin/sh\n#SBATCH -o /dev/null\n", batch.OwnJobsField: true}
	r := &batch.SubmitRequest{ID: name, Name: name, Runtime: "command", Spec: must(msgp.AppendIntf(nil, fields)), Items: items, Options: o, After: after}
	w.request(func(m *batch.Machine) { m.Synced(must(m.Submit(w.now, r, must(batch.ListItems(items)))).Batch.Number) })
}

func (w *world) retry(name string) {
	w.request(func(m *batch.Machine) { m.Synced(must(m.Retry(w.now, batch.RetryRequest{Batch: name})).Batch.Number) })
}

func parseNumbers(text string) (numbers []string) {
	for part := range strings.SplitSeq(text, ",") {
		first, last, step := 0, -1, 1
		_, _ = fmt.Sscanf(part, "%d-%d:%d", &first, &last, &step) // the last two are optional
		for n := first; n <= max(first, last); n += step {
			numbers = append(numbers, strconv.Itoa(n))
		}
	}
	return numbers
}

func (w *world) sbatch(s *slurm.Script, _ context.Context, tag string) (id, cluster string, err error) {
	err = w.call(func() {
		w.submissions++
		id = strconv.Itoa(w.submissions)
		job := slurm.Job{Name: id, ID: id, Tag: tag, IsHeld: true}

		array, isArray := s.Option("array")
		if !isArray {
			i := slices.IndexFunc(s.Environ, func(entry string) bool { return strings.HasPrefix(entry, "GDASK_ITEM=") })
			w.elements = append(w.elements, &element{Job: job, task: s.Path[1:] + " " + strings.TrimPrefix(s.Environ[i], "GDASK_ITEM=")})
			return
		}

		ranges, limit, _ := strings.Cut(array, "%")
		throttle, _ := strconv.Atoi(limit) // 0 without one
		for _, n := range parseNumbers(ranges) {
			job.Name = id + "_" + n
			w.elements = append(w.elements, &element{Job: job, task: s.Path[1:] + " " + n, array: ranges, throttle: throttle})
		}
	})
	if err != nil {
		return "", "", err
	}
	return id, "", nil
}

func (w *world) change(jobs string, apply func(*element)) error {
	id, numbers, isPart := strings.Cut(strings.TrimSuffix(jobs, "]"), "_[")
	return w.call(func() {
		for _, e := range w.elements {
			_, number, _ := strings.Cut(e.Name, "_")
			if e.ID == id && !e.HasEnded && (!isPart || slices.Contains(parseNumbers(numbers), number)) {
				apply(e)
			}
		}
	})
}

// cancel takes a moment for a running job. Slurm keeps no record of a pending element.
func (w *world) cancel(e *element) {
	e.WasCancelled = true
	e.IsHeld = false
	e.endsAt = w.now.Add(time.Duration(w.rng.IntN(3000)) * time.Millisecond)
	if !e.isRunning {
		e.HasEnded = true
		e.Failure = "cancelled"
		e.endsAt = time.Time{}
	}
}

func (w *world) squeue(slurm.Site, context.Context, time.Time) (jobs []slurm.Job, err error) {
	if !w.isCrashed {
		w.listings = append(w.listings, w.now)
	}

	err = w.call(func() {
		for _, e := range w.elements {
			if !e.HasEnded || w.now.Sub(e.endsAt) < w.retention {
				jobs = append(jobs, e.Job)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return jobs, nil
}

func (w *world) sacct(_ slurm.Site, _ context.Context, ids []string) (jobs []slurm.Job) {
	for _, e := range w.elements {
		if w.hasAccounting && e.HasEnded && !e.Started.IsZero() && slices.Contains(ids, e.ID) {
			jobs = append(jobs, e.Job)
		}
	}
	return jobs
}

func (w *world) countRunning(matches func(*element) bool) (n int) {
	for _, e := range w.elements {
		if e.isRunning && matches(e) {
			n++
		}
	}
	return n
}

// runSlurm lets time pass for Slurm, and checks each start.
func (w *world) runSlurm(d time.Duration) {
	w.now = w.now.Add(d)
	for _, e := range w.elements {
		if e.isRunning && !w.now.Before(e.endsAt) {
			e.isRunning = false
			e.HasEnded = true
			e.endsAt = w.now
			if e.WasCancelled || w.rng.Float64() < w.failureRate {
				e.Failure = "failed"
			}
		}

		isThrottled := e.throttle > 0 && w.countRunning(func(other *element) bool { return other.ID == e.ID }) >= e.throttle
		if e.IsHeld || e.isRunning || e.HasEnded || isThrottled || w.rng.IntN(3) == 0 {
			continue
		}

		name, _, _ := strings.Cut(e.task, " ")
		if w.countRunning(func(other *element) bool { return other.task == e.task }) > 0 {
			w.t.Fatalf("two jobs run %s", e.task)
		}
		if w.limit > 0 && w.countRunning(func(other *element) bool { return strings.HasPrefix(other.task, name+" ") }) >= w.limit {
			w.t.Fatalf("%s exceeds the limit of %d", e.task, w.limit)
		}

		e.isRunning = true
		e.Started = w.now
		e.endsAt = w.now.Add(time.Duration(w.rng.IntN(20_000)) * time.Millisecond)
		w.runs[e.task] = append(w.runs[e.task], e)
	}
}

// step lets half a second pass. A crashed scheduler stays down for up to outage.
func (w *world) step(outage time.Duration) {
	w.runSlurm(500 * time.Millisecond)
	w.machine.QueueRetries(w.now)
	for w.driver.Step(w.t.Context()) {
	}

	if w.isCrashed {
		for range w.rng.IntN(int(outage/time.Second) + 1) {
			w.runSlurm(time.Second)
		}
		w.restart()
	}
}

// finish runs without faults until all batches have settled, and checks that Slurm has nothing left.
func (w *world) finish() {
	w.faultRate = 0
	for steps := 0; w.machine.UsesSlurm() || !w.machine.Settled(nil); steps++ {
		if steps > 20_000 {
			w.t.Fatalf("the batches do not settle: %+v", must(w.machine.List(nil, nil)))
		}
		w.step(0)
	}

	for _, e := range w.elements {
		if !e.HasEnded {
			w.t.Fatalf("job %s is left behind: %+v", e.Name, e)
		}
	}
}

func (w *world) tasks(name string) []batch.Task {
	page, _, err := w.machine.Tasks(nil, batch.TasksRequest{Batch: name})
	if err != nil {
		w.t.Fatal(err)
	}
	return page.Tasks
}
