package pool

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/sdk/clustermanager"
)

// world simulates a cluster manager and a scheduler in virtual time. A seed determines
// what happens and how long it takes.
type world struct {
	t         *testing.T
	random    *rand.Rand
	p         *Pool
	start     time.Time
	now       time.Time
	todo      []todo
	jobs      map[string]*fakeJob // jobs the manager has started
	requested map[string]string   // worker name for every job ID ever submitted
	busy      map[string]bool     // action types in flight
	stop      func()              // interrupts the retirement in flight
	log       []loggedEvent
	warned    []string

	// faults and listFaults are failure probabilities, in percent.
	faults, listFaults int
	forgotten          int         // percentage of finished jobs that the manager forgets
	startFails         bool        // no worker ever joins
	unwatched          bool        // the pool gets no Connected events
	rejects            func() bool // whether the manager refuses the next job; may be nil
	starts             time.Duration
	keep               map[string]string // workers that cannot retire, with the reason
	reports            []Report
	gone               []string

	version string            // of the jobs that are submitted now
	drains  map[string]func() // interrupts each drain in flight, by job
	trial   trial.Members     // what the scheduler has been told
	hasWork bool              // workers get tasks; see runTasks

	isUntested bool // jobs may pick up a version without a trial

	crashes int     // percentage of events after which the process crashes
	lives   int     // number of restarts
	synced  Restore // the journal as of the latest Submit, or later
}

// loggedEvent records an event or an action.
type loggedEvent struct {
	at time.Duration
	x  any
}

func (h loggedEvent) String() string {
	x := h.x
	if l, ok := x.(Listed); ok {
		var jobs []string
		for _, j := range l.Jobs {
			if j.State != clustermanager.Ended {
				jobs = append(jobs, j.ID)
			}
		}
		x = fmt.Sprintf("Listed %v %v", jobs, l.Err)
	}
	return fmt.Sprintf("%8.3f %s", h.at.Seconds(), strings.TrimPrefix(fmt.Sprintf("%T%+v", x, x), "pool."))
}

type todo struct {
	at time.Time
	do func()
}

type fakeJob struct {
	grace time.Duration // of its first cancellation

	clustermanager.JobStatus
	worker  string
	version string
	joined  bool
	away    bool // has not reconnected since the restart
	retired bool // can be stopped without losing results

	finished bool   // it has finished a task
	failure  string // the scheduler's evidence against it
}

func newWorld(t *testing.T, s Settings, seed uint64) *world {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	return &world{
		t:         t,
		random:    rand.New(rand.NewPCG(seed, 1)),
		p:         New(s),
		start:     start,
		now:       start,
		starts:    time.Second,
		jobs:      map[string]*fakeJob{},
		requested: map[string]string{},
		drains:    map[string]func(){},
		busy:      map[string]bool{},
		keep:      map[string]string{},
	}
}

// after schedules do to run after d.
func (w *world) after(d time.Duration, do func()) {
	w.todo = append(w.todo, todo{w.now.Add(d), do})
}

// soon returns a short random delay.
func (w *world) soon() time.Duration { return time.Duration(w.random.IntN(int(time.Second))) }

func (w *world) fails(percent int) bool { return w.random.IntN(100) < percent }

// run advances virtual time by d.
func (w *world) run(d time.Duration) {
	end := w.now.Add(d)
	for steps := 0; ; steps++ {
		if steps > 100_000 {
			w.t.Fatalf("the pool does not come to rest\n%s", w)
		}

		next := -1
		for i, x := range w.todo {
			if next < 0 || x.at.Before(w.todo[next].at) {
				next = i
			}
		}

		wake := w.p.Wake()
		switch {
		case !wake.IsZero() && !wake.After(end) && (next < 0 || wake.Before(w.todo[next].at)):
			if !wake.After(w.now) {
				w.t.Fatalf("the pool wants to wake up in the past\n%s", w)
			}
			w.now = wake
			w.apply(Tick{})
		case next >= 0 && !w.todo[next].at.After(end):
			x := w.todo[next]
			w.todo = slices.Delete(w.todo, next, next+1)
			w.now = x.at
			x.do()
		default:
			w.now = end
			return
		}
	}
}

func (w *world) apply(e Event) {
	w.note(e)

	for _, a := range w.p.Apply(w.now, e) {
		w.note(a)
		kind := fmt.Sprintf("%T", a)
		if w.busy[kind] {
			w.t.Fatalf("two actions %s at the same time\n%s", kind, w)
		}

		if _, failed := e.(Listed); failed && e.(Listed).Err != nil {
			if s, ok := a.(Submit); ok {
				w.t.Fatalf("jobs %v are submitted although it is not known which ones exist\n%s", s, w)
			}
		}

		w.act(a, func(d time.Duration, result Event) {
			w.busy[kind] = true
			life := w.lives
			w.after(d, func() {
				if life == w.lives {
					w.busy[kind] = false
					w.apply(result)
				}
			})
		})
	}

	w.check()
	if w.crashes > 0 {
		w.maybeCrash()
	}
}

func (w *world) note(x any) { w.log = append(w.log, loggedEvent{w.now.Sub(w.start), x}) }

// act performs an action and passes its result to answer.
func (w *world) act(a Action, response func(time.Duration, Event)) {
	switch a := a.(type) {
	case Gone:
		w.gone = append(w.gone, a.Worker)
	case Submit:
		w.sync()
		response(w.soon(), Submitted{w.submit(a.Jobs)})
	case List:
		e := Listed{Jobs: w.list()}
		if w.fails(w.listFaults) {
			e = Listed{Err: errors.New("the list is lost")}
		}
		response(w.soon(), e)
	case Cancel:
		for _, id := range a.IDs {
			if j := w.jobs[id]; j != nil && j.grace == 0 {
				j.grace = a.Grace
			}
			w.cancel(id)
		}
		response(w.soon(), Cancelled{})
	case Choose:
		names := slices.Clone(a.Names)
		w.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		response(w.soon(), Chosen{names[:w.random.IntN(a.Count+1)]})
	case Retire:
		w.retire(a, response)
	case StopRetiring:
		w.stop()
	case Drain:
		w.drain(a)
	case StopDrain:
		w.drains[a.Job]()
	case Trial:
		w.trial = a.Members
	case Observe:
		observed := Observed{Evidence: w.evidence()}
		if w.random.IntN(4) == 0 {
			observed = Observed{Failed: true}
		}
		response(w.soon(), observed)
	case ReadLog:
		response(w.soon(), LogRead{[]string{"the last line of " + a.Job}})
	case Report:
		w.reports = append(w.reports, a)
	case Log:
		if a.Level > Info {
			w.warned = append(w.warned, a.Message)
		}
	}
}

func (w *world) submit(jobs []clustermanager.Job) error {
	lost := w.fails(w.faults)
	for _, j := range jobs {
		if name, ok := w.requested[j.ID]; ok && name != j.Worker {
			w.t.Fatalf("job %s was for worker %s and is for %s\n%s", j.ID, name, j.Worker, w)
		}

		w.requested[j.ID] = j.Worker
		if w.jobs[j.ID] != nil || (lost && w.fails(50)) {
			continue
		}

		if w.rejects != nil && w.rejects() {
			return errors.New("job submit limit")
		}

		job := &fakeJob{ID: j.ID, State: clustermanager.Queued, worker: j.Worker, version: w.version}
		w.jobs[j.ID] = job
		w.after(w.soon(), func() { w.startJob(job) })
	}

	if lost {
		return errors.New("the answer is lost")
	}
	return nil
}

func (w *world) startJob(j *fakeJob) {
	if j.State == clustermanager.Ended {
		return
	}

	j.State = clustermanager.Running
	if w.p.settings.Supervised {
		w.apply(JobsChanged{})
	}

	w.after(w.starts, func() {
		switch {
		case j.State == clustermanager.Ended:
		case w.startFails || strings.HasPrefix(j.version, "bad") || w.fails(w.faults):
			w.end(j, clustermanager.Failed)
		default:
			for _, other := range w.allJobs() {
				if other != j && other.joined && other.worker == j.worker {
					w.t.Fatalf("two workers with the name %s\n%s", j.worker, w)
				}
			}
			j.joined = true
			w.runTasks(j)
			w.apply(w.members())
		}
	})
}

// allJobs returns the jobs ordered by number, to keep runs deterministic.
func (w *world) allJobs() []*fakeJob {
	return slices.SortedFunc(maps.Values(w.jobs), func(a, b *fakeJob) int {
		return cmp.Or(len(a.ID)-len(b.ID), strings.Compare(a.ID, b.ID))
	})
}

// end terminates a job. The scheduler and the manager notice in random order.
func (w *world) end(j *fakeJob, reason clustermanager.Cause) {
	if j.State == clustermanager.Ended {
		return
	}

	j.State = clustermanager.Ended
	j.Cause = reason
	if reason == clustermanager.Failed {
		j.ExitCode = 3
	}

	w.after(w.soon(), func() {
		j.joined = false
		if !w.unwatched {
			w.apply(w.members())
		}
	})
	w.after(w.soon(), func() { w.apply(JobsChanged{}) })
}

func (w *world) cancel(id string) {
	if j := w.jobs[id]; j != nil {
		if j.joined && j.State == clustermanager.Running && !j.retired && !w.p.dropResults {
			w.t.Fatalf("worker %s is ended with its results\n%s", j.worker, w)
		}
		w.after(w.soon(), func() { w.end(j, clustermanager.Cancelled) })
	}
}

func (w *world) list() (out []clustermanager.JobStatus) {
	for _, j := range w.allJobs() {
		if j.State != clustermanager.Ended || !w.fails(w.forgotten) {
			out = append(out, j.JobStatus)
		}
	}
	return out
}

func (w *world) members() Connected {
	var e Connected
	for _, j := range w.allJobs() {
		if j.joined && !j.away {
			e.Workers = append(e.Workers, Member{Name: j.worker, Address: "tcp://" + j.ID, Ready: true})
		}
	}
	return e
}

func (w *world) retire(a Retire, response func(time.Duration, Event)) {
	var responded bool
	life := w.lives
	w.busy["pool.Retire"] = true

	end := func(e Retired) {
		if responded || life != w.lives {
			return
		}

		responded = true

		if e.Err == nil {
			for _, j := range w.allJobs() {
				if _, kept := e.Kept[j.worker]; !kept && j.joined && slices.Contains(a.Names, j.worker) {
					j.retired = true
				}
			}
		}
		response(0, e)
	}

	w.stop = func() { end(Retired{Err: errors.New("interrupted")}) }
	e := Retired{Kept: map[string]string{}}
	for _, name := range a.Names {
		if reason := w.keep[name]; reason != "" || w.fails(w.faults) {
			e.Kept[name] = "it holds x"
		}
	}
	w.after(2*w.soon(), func() { end(e) })
}

// check verifies the pool's invariants.
func (w *world) check() {
	names := map[string]bool{}
	for _, x := range w.p.workers {
		if names[x.name] {
			w.t.Fatalf("two workers have the name %s\n%s", x.name, w)
		}
		names[x.name] = true
	}

	if n := len(w.p.activeWorkers()); n > w.p.target && w.p.target == 0 && w.p.dropResults {
		w.t.Fatalf("%d workers stay although all are to end\n%s", n, w)
	}
}

// working returns the names of the joined workers, in order.
func (w *world) working() string {
	var names []string
	for _, x := range w.p.State().Workers {
		if x.State == "running" {
			names = append(names, x.Name)
		}
	}
	return strings.Join(names, " ")
}

// String returns the tail of the event log.
func (w *world) String() string {
	var b strings.Builder
	for _, h := range w.log[max(0, len(w.log)-60):] {
		_, _ = fmt.Fprintln(&b, h)
	}
	return b.String()
}
