package pool

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/scaling"
)

func scaleTo(n int) Scale { return Scale{Target: scaling.Target{Workers: n}} }

// Under any sequence of faults, no worker that holds results is stopped, no job starts
// twice, and the pool reaches its target once the faults stop.
func TestPool_ReachesTarget(t *testing.T) {
	for seed := range uint64(200) {
		s := Settings{ListInterval: 5 * time.Second, JoinTimeout: time.Minute}
		if seed%2 == 0 {
			s.TimeLimit = 10 * time.Minute
		}

		w := newWorld(t, s, seed)
		w.faults = w.random.IntN(20)
		w.listFaults = w.random.IntN(50)
		w.forgotten = 50
		w.rejects = func() bool { return w.fails(2 * w.faults) }

		for range 40 {
			switch w.random.IntN(7) {
			case 0, 1:
				w.apply(scaleTo(w.random.IntN(8)))
			case 2:
				w.apply(Scale{Target: scaling.Target{Workers: 0}, DropResults: true})
			case 3:
				w.kill([]clustermanager.Cause{clustermanager.Failed, clustermanager.Preempted, clustermanager.OutOfMemory, ""}[w.random.IntN(4)])
			case 4:
				w.retireByClient()
			case 5: // a worker is stopped externally
				w.kill(clustermanager.Succeeded)
			case 6:
				w.apply(Revive{})
			}
			w.run(time.Duration(w.random.IntN(int(10 * time.Second))))
		}

		w.faults = 0
		w.listFaults = 0
		w.run(20 * time.Second) // let the pool observe every exit
		want := w.random.IntN(8)
		w.apply(scaleTo(want))
		w.run(90 * time.Second)

		running := 0
		for _, j := range w.allJobs() {
			if j.State != clustermanager.Ended {
				running++
			}
		}
		if got := len(w.p.activeWorkers()); got != want || w.p.State().Paused || (s.TimeLimit == 0 && running != want) {
			t.Fatalf("seed %d: %d workers and %d jobs, want %d\n%s", seed, got, running, want, w)
		}

		w.apply(Close{Grace: time.Second})
		w.run(time.Minute)
		if len(w.p.workers) > 0 {
			t.Fatalf("seed %d: closed, but %d workers are left\n%s", seed, len(w.p.workers), w)
		}
	}
}

// kill terminates a running worker.
func (w *world) kill(reason clustermanager.Cause) {
	for _, x := range w.p.workers {
		if j := w.jobs[x.job.ID]; j != nil && j.joined {
			w.end(j, reason)
			return
		}
	}
}

func (w *world) retireByClient() {
	for _, x := range w.p.workers {
		if j := w.jobs[x.job.ID]; j != nil && j.joined && x.stage == stageNeeded {
			j.retired = true
			w.apply(RetiredByClient{Names: []string{x.name}})
			return
		}
	}
}

// retirements returns the times at which workers started retiring.
func (w *world) retirements() map[time.Duration]bool {
	times := map[time.Duration]bool{}
	for _, h := range w.log {
		if _, ok := h.x.(Retire); ok {
			times[h.at] = true
		}
	}
	return times
}

func TestPool_LowestFreeNames(t *testing.T) {
	w := newWorld(t, Settings{Name: "gpu", ListInterval: time.Second}, 1)
	w.apply(Connected{Workers: []Member{{Name: "gpu-1", Ready: true}}}) // a worker from outside the pool
	w.apply(scaleTo(3))

	w.run(10 * time.Second)
	if got := w.working(); got != "gpu-0 gpu-2 gpu-3" {
		t.Errorf("workers %s", got)
	}

	w.end(w.jobs["job-1"], clustermanager.Failed)
	w.run(20 * time.Second)
	if got := w.working(); (got != "gpu-0 gpu-2 gpu-3" && got != "gpu-0 gpu-1 gpu-2") || len(w.jobs) != 4 {
		t.Errorf("workers %s after %d jobs", got, len(w.jobs))
	}
}

func TestPool_BacksOffAfterFailures(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second}, 1)
	w.startFails = true
	w.apply(scaleTo(10))
	w.run(time.Hour)

	s := w.p.State()
	if len(w.jobs) != 30 || !s.Paused || len(s.Workers) > 0 {
		t.Errorf("%d jobs, state %+v", len(w.jobs), s)
	}

	last := w.warned[len(w.warned)-1]
	for _, want := range []string{"after 3 consecutive failures", "failed to start: exit code 3", "the last line of job-"} {
		if !strings.Contains(last, want) || !strings.Contains(s.StartProblem, want) {
			t.Errorf("message %q, problem %q; want %q", last, s.StartProblem, want)
		}
	}
	if len(w.warned) != 3 {
		t.Errorf("%d messages: %q", len(w.warned), w.warned)
	}

	w.apply(Scale{Target: scaling.Target{Workers: 2}, Automatic: true})
	w.run(time.Hour)
	if len(w.jobs) != 30 {
		t.Error("automatic scaling has ended the pause")
	}

	w.startFails = false
	w.apply(scaleTo(2))

	w.run(time.Minute)
	if got := w.working(); got != "0 1" || w.p.State().StartProblem != "" {
		t.Errorf("workers %q after a new Scale, problem %q", got, w.p.State().StartProblem)
	}
}

func TestPool_WorkerExit(t *testing.T) {
	for _, c := range []struct {
		cause    clustermanager.Cause
		target   int
		expected bool
	}{
		{clustermanager.Succeeded, 1, true},
		{clustermanager.Failed, 2, false},
		{clustermanager.OutOfMemory, 2, false},
		{"", 2, false},
		{clustermanager.Preempted, 2, true},
		{clustermanager.NodeLost, 2, true},
		{clustermanager.TimeLimit, 2, true},
		{clustermanager.Cancelled, 2, true},
	} {
		w := newWorld(t, Settings{ListInterval: time.Second}, 1)
		w.apply(scaleTo(2))
		w.run(time.Minute)
		w.end(w.jobs["job-2"], c.cause)

		w.run(time.Minute)
		if got := len(strings.Fields(w.working())); got != c.target || w.p.target != c.target {
			t.Errorf("%q: %d workers, target %d, want %d", c.cause, got, w.p.target, c.target)
		}
		if len(w.reports) != 1 || w.reports[0].Expected != c.expected || w.reports[0].Worker.Name != "1" {
			t.Errorf("%q: the scheduler is told %+v", c.cause, w.reports)
		}
	}
}

func TestPool_ClientRetirementLowersTarget(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second}, 1)
	w.apply(scaleTo(3))
	w.run(time.Minute)
	w.retireByClient()

	w.run(time.Minute)
	if got := w.working(); got != "1 2" || w.p.target != 2 || len(w.jobs) != 3 {
		t.Errorf("workers %s, target %d, %d jobs", got, w.p.target, len(w.jobs))
	}
	if d := w.p.State().Decisions; d[len(d)-1].Reason != "a client retired worker 0" {
		t.Errorf("decisions %+v", d)
	}
}

func TestPool_KeepsWorkersWithUnmovableData(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second}, 1)
	w.apply(scaleTo(3))
	w.run(time.Minute)

	for _, name := range []string{"0", "1", "2"} {
		w.keep[name] = "it holds x"
	}

	w.apply(scaleTo(1))
	w.run(5 * time.Minute) // several attempts
	if s := w.p.State(); !strings.Contains(s.ScaleDownProblem, "2 workers cannot be retired, including worker") ||
		!strings.Contains(s.ScaleDownProblem, ": it holds x; retrying every") || w.working() != "0 1 2" {
		t.Errorf("workers %s, problem %q", w.working(), s.ScaleDownProblem)
	}
	if len(w.warned) != 1 {
		t.Errorf("warnings %q", w.warned)
	}

	clear(w.keep)
	w.run(time.Minute) // retirement is retried
	if s := w.p.State(); s.ScaleDownProblem != "" || len(s.Workers) != 1 {
		t.Errorf("%d workers, problem %q", len(s.Workers), s.ScaleDownProblem)
	}
}

// A worker can join before the manager lists its job as running, and its job can finish
// long before the next list is due.
func TestPool_StaleJobList(t *testing.T) {
	p := New(Settings{ListInterval: time.Minute, JoinTimeout: time.Hour})
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})

	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Queued, Reason: "Priority"}}})
	if s := p.State(); s.InQueue != 1 || s.Workers[0].Reason != "Priority" {
		t.Errorf("while the job waits: %+v", s)
	}

	p.Apply(now, Connected{Workers: []Member{{Name: "0", Ready: true}}})
	if s := p.State(); s.InQueue != 0 || s.Workers[0].Reason != "" || s.Workers[0].State != scaling.Running {
		t.Errorf("after the worker has joined: %+v", s)
	}

	p.Apply(now, Close{})
	p.Apply(now, Cancelled{})

	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Running}}})
	if wait := p.Wake().Sub(now); wait > time.Second {
		t.Errorf("the cluster waits for the end of a job, and the manager is asked again after %v", wait)
	}
}

// Most managers do not push change notifications.
func TestPool_ReplacesLostWorker(t *testing.T) {
	p := New(Settings{ListInterval: time.Minute, JoinTimeout: time.Hour})
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	job := clustermanager.JobStatus{ID: "job-1", State: clustermanager.Running}
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})
	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{job}})

	p.Apply(now, Connected{Workers: []Member{{Name: "0", Ready: true}}})
	if actions := p.Apply(now, Connected{}); !slices.Contains(actions, Action(List{})) {
		t.Errorf("after the loss of the worker, the pool does not ask for its job, but wants %+v", actions)
	}

	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{job}})
	if wait := p.Wake().Sub(now); wait > time.Second {
		t.Errorf("the job is ending, and the manager is asked again after %v", wait)
	}
}

// A job whose files are being copied is not queued, and its join timeout starts only when
// its process is running.
func TestPool_PreparingJob(t *testing.T) {
	p := New(Settings{ListInterval: time.Minute, JoinTimeout: time.Minute})
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})

	for range 2 {
		p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Starting, Reason: "copying"}}})
		if s := p.State(); s.InQueue != 0 || len(s.Workers) != 1 || s.Workers[0].State != scaling.Starting ||
			s.Workers[0].Reason != "copying" {
			t.Errorf("got %+v", s)
		}
		now = now.Add(time.Hour)
		p.Apply(now, Tick{})
	}
}

func TestPool_SlowEnvironment(t *testing.T) {
	p := New(Settings{ListInterval: 24 * time.Hour, JoinTimeout: time.Minute})
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})
	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Running}}})

	for range 10 {
		now = now.Add(30 * time.Second)
		p.Apply(now, Receiving{Name: "0"})
	}
	if s := p.State(); s.StartProblem != "" || s.Workers[0].State != scaling.Starting {
		t.Errorf("while the job receives its environment: %+v", s)
	}

	p.Apply(now.Add(time.Minute), Tick{})
	if s := p.State(); s.StartProblem == "" {
		t.Errorf("after the job has frozen: %+v", s)
	}
}

// Queued jobs are cancelled before running ones, so no worker has to retire.
func TestPool_CancelsQueuedJobsFirst(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second}, 1)
	w.apply(scaleTo(2))
	w.run(time.Minute)
	w.starts = time.Hour
	w.apply(scaleTo(5))
	w.run(time.Minute)
	w.apply(scaleTo(2))

	w.run(time.Minute)
	if got := w.working(); got != "0 1" || len(w.retirements()) > 0 {
		t.Errorf("workers %s\n%s", got, w)
	}
}

// Each worker is replaced and retires before its time limit, and no two retire at the same time.
func TestPool_RetiresBeforeTimeLimit(t *testing.T) {
	w := newWorld(t, Settings{TimeLimit: time.Hour, ListInterval: time.Second}, 1)
	w.apply(scaleTo(4))
	w.run(time.Minute)

	for range 70 {
		w.run(time.Minute)
		if n := len(strings.Fields(w.working())); n < 4 {
			t.Fatalf("only %d workers after %v\n%s", n, w.now.Sub(w.start), w)
		}
	}

	for _, j := range []string{"job-1", "job-2", "job-3", "job-4"} {
		if !w.jobs[j].retired {
			t.Errorf("%s did not retire", j)
		}
	}

	left := w.retirements()
	if len(left) != 4 || len(w.warned) > 0 || w.p.target != 4 {
		t.Errorf("workers left at %d times, target %d, warnings %q", len(left), w.p.target, w.warned)
	}
}

// A limit of 240 seconds may have been intended as minutes.
func TestPool_WarnsOnceOfChurn(t *testing.T) {
	w := newWorld(t, Settings{TimeLimit: 4 * time.Minute, ListInterval: time.Second}, 1)
	w.apply(scaleTo(2))
	w.run(30 * time.Minute)
	if len(w.warned) != 1 || !strings.Contains(w.warned[0], "are replaced after about 4m0s") {
		t.Errorf("warnings %q", w.warned)
	}
}

func TestPool_JoinTimeout(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second, JoinTimeout: time.Minute}, 1)
	w.starts = 24 * time.Hour // frozen
	w.apply(scaleTo(1))
	w.run(50 * time.Second)
	w.starts = time.Second

	w.run(time.Minute)
	if got := w.working(); (got != "0" && got != "1") || len(w.jobs) != 2 ||
		!strings.Contains(strings.Join(w.warned, ""), "has not been connected") {
		t.Errorf("workers %q after %d jobs, %q", got, len(w.jobs), w.warned)
	}
}

// Nanny plugins run before a worker joins, and worker plugins before it accepts tasks.
// Both may spend minutes installing packages.
func TestPool_WaitsForPluginSetup(t *testing.T) {
	p := New(Settings{ListInterval: time.Hour, JoinTimeout: time.Minute})
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})
	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Running}}})

	name := p.State().Workers[0].Name
	for _, m := range []Member{{Name: name, Preparing: true}, {Name: name, Address: "tcp://h:1"}} {
		p.Apply(now, Connected{Workers: []Member{m}})
		now = now.Add(10 * time.Minute)
		if actions := fmt.Sprint(p.Apply(now, Tick{})); strings.Contains(actions, "replacing worker") {
			t.Errorf("%+v: %v", m, actions)
		}
	}

	if actions := fmt.Sprint(p.Apply(now, Connected{})); !strings.Contains(actions, "replacing worker") {
		t.Errorf("a worker that does not come: %v", actions)
	}
}

// Closing a cluster should not block on a manager whose backend is unavailable.
func TestClose_BrokenManager(t *testing.T) {
	for _, works := range []bool{false, true} {
		p := New(Settings{ListInterval: time.Second})
		now := time.Now()
		p.Apply(now, scaleTo(2))

		if works {
			p.Apply(now, Listed{})
		}

		lost := errors.New("sbatch is not installed")
		p.Apply(now, Submitted{Err: lost})
		p.Apply(now, Close{Grace: time.Second})

		actions := p.Apply(now, Cancelled{Err: lost})
		if left := len(p.State().Workers); (left == 0) == works {
			t.Errorf("works %v: %d workers are left", works, left)
		}
		if warned := strings.Contains(fmt.Sprint(actions), "failed to cancel jobs: sbatch is not installed; any jobs that"); warned == works {
			t.Errorf("works %v: got %v", works, actions)
		}
	}
}

// A manager may drop a job as soon as it finishes, and a closing cluster no longer
// notifies its pools when workers leave the scheduler.
func TestClose_PromptAfterRepeatedScaling(t *testing.T) {
	for name, s := range map[string]Settings{
		"of this process": {Supervised: true},
		"elsewhere":       {ListInterval: 5 * time.Second, JoinTimeout: 2 * time.Minute},
	} {
		w := newWorld(t, s, 1)
		w.forgotten = 100

		for range 100 {
			w.apply(scaleTo(9))
			w.run(15 * time.Second)
			w.apply(scaleTo(2))
			w.run(15 * time.Second)
		}
		if got := w.working(); len(w.jobs) < 600 || len(strings.Fields(got)) != 2 {
			t.Fatalf("%s: the workers %s are left of %d\n%s", name, got, len(w.jobs), w)
		}

		w.unwatched = true
		w.apply(Close{Grace: time.Second})

		w.run(5 * time.Second)
		if left := w.p.State().Workers; len(left) > 0 {
			t.Errorf("%s: after 5 s the pool still waits for %+v\n%s", name, left, w)
		}
	}
}

func TestTarget_CoresAndMemory(t *testing.T) {
	s := Settings{Threads: 4, Memory: 1 << 30}
	for target, want := range map[scaling.Target]int{
		{}:                                      0,
		{Workers: 3}:                            3,
		{Cores: 9}:                              3,
		{Memory: 1<<30 + 1}:                     2,
		{Workers: 1, Cores: 4, Memory: 5 << 30}: 5,
	} {
		if got, err := s.Workers(target); got != want || err != nil {
			t.Errorf("%+v: %d workers, %v, want %d", target, got, err, want)
		}
	}

	if _, err := (Settings{}).Workers(scaling.Target{Memory: 1}); err == nil {
		t.Error("workers without a limit are scaled by memory")
	}
	if _, err := s.Workers(scaling.Target{Cores: -1}); err == nil {
		t.Error("a negative target is accepted")
	}
}

func TestTarget_Limits(t *testing.T) {
	here := Settings{Threads: 2, Memory: 1 << 30, Maximum: 100}
	elsewhere := Settings{Threads: 1, Memory: 1}
	for _, target := range []scaling.Target{
		{Workers: 1_000_000_000}, {Workers: math.MaxInt}, {Cores: math.MaxInt}, {Memory: math.MaxInt64}, {Workers: 1, Cores: math.MaxInt},
	} {
		if n, err := here.Workers(target); err == nil ||
			!strings.Contains(err.Error(), "this machine has enough memory for at most 100") {
			t.Errorf("%+v on this machine: %d workers, %v", target, n, err)
		}
		if n, err := elsewhere.Workers(target); err == nil || !strings.Contains(err.Error(), "a pool can have at most 10000") {
			t.Errorf("%+v elsewhere: %d workers, %v", target, n, err)
		}
	}
}
