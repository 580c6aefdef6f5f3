package pool

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/scaling"
)

// drain performs a Drain, which waits for tasks of up to ten minutes.
func (w *world) drain(a Drain) {
	if w.drains[a.Job] != nil {
		w.t.Fatalf("worker %s is drained twice at the same time\n%s", a.Name, w)
	}

	w.checkProven(a)
	responded := false
	respond := func(refusal string) {
		if responded {
			return
		}

		responded = true
		delete(w.drains, a.Job)
		w.jobs[a.Job].retired = refusal == ""
		w.apply(Drained{Job: a.Job, Refusal: refusal, IsHung: w.jobs[a.Job].version == "hangs"})
	}
	w.drains[a.Job] = func() { w.after(w.soon(), func() { respond("interrupted") }) }

	if refusal := w.keep[a.Name]; refusal != "" && !a.Force {
		w.after(w.soon(), func() { respond(refusal) })
		return
	}
	w.after(600*w.soon(), func() { respond("") })
}

// reload starts a rollout of a version. Workers of a version whose name starts with "bad" never join.
func (w *world) reload(version string, e Reload) {
	w.version = version
	e.Settings = w.p.settings
	for _, j := range w.allJobs() {
		if j.version == version {
			e.Current = append(e.Current, j.ID)
		}
	}
	w.apply(e)
}

// follow acts as the cluster does, until the rollout ends or d has passed. It returns the fewest workers that were in service.
func (w *world) follow(d time.Duration, target int) (fewest int) {
	fewest = len(strings.Fields(w.working()))
	for end := w.now.Add(d); w.now.Before(end) && w.p.rollout.isActive(); {
		if w.p.rollout.Phase == RolloutReady {
			w.apply(Proceed{Target: &target})
		}
		w.run(time.Second)
		fewest = min(fewest, len(strings.Fields(w.working())))
	}
	return fewest
}

// versions returns the name and version of each live job.
func (w *world) versions() string {
	var live []string
	for _, j := range w.allJobs() {
		if j.State != clustermanager.Ended {
			live = append(live, j.worker+"="+j.version)
		}
	}
	slices.Sort(live)
	return strings.Join(live, " ")
}

func runningWorld(t *testing.T, workers int, seed uint64) *world {
	w := newWorld(t, Settings{ListInterval: time.Minute, JoinTimeout: time.Minute, Supervised: seed%2 == 0}, seed)
	w.version = "a"
	w.apply(Scale{Target: scaling.Target{Workers: workers}})
	w.run(2 * time.Minute)
	return w
}

const day = 24 * time.Hour

func TestRollout_Outcomes(t *testing.T) {
	for name, c := range map[string]struct {
		from, to     int
		version      string
		options      Reload
		actor        string
		want         string
		fewest, jobs int
		kept         int
	}{
		"unchanged":        {from: 3, to: 3, version: "a", want: "0=a 1=a 2=a", fewest: 3, jobs: 3},
		"keeps names":      {from: 3, to: 3, version: "b", want: "0=b 1=b 2=b", fewest: 3, jobs: 7},
		"single worker":    {from: 1, to: 1, version: "b", want: "0=b", fewest: 1, jobs: 3},
		"empty":            {version: "b"},
		"without surge":    {from: 3, to: 3, version: "b", options: Reload{NoSurge: true}, want: "0=b 1=b 2=b", fewest: 2, jobs: 6},
		"only grows":       {from: 1, to: 3, version: "a", want: "0=a 1=a 2=a", fewest: 1, jobs: 3},
		"only shrinks":     {from: 3, to: 1, version: "a", want: "0=a", fewest: 1, jobs: 3},
		"grows":            {from: 2, to: 4, version: "b", want: "0=b 1=b 2=b 3=b", fewest: 2, jobs: 6},
		"shrinks":          {from: 4, to: 2, version: "b", want: "0=b 1=b", fewest: 2, jobs: 7},
		"only an actor":    {from: 1, to: 1, version: "b", actor: "0", options: Reload{IsNew: true}, want: "0=a", fewest: 1, jobs: 2, kept: 1},
		"actor stays":      {from: 2, to: 2, version: "b", actor: "1", want: "0=b 1=a", fewest: 2, jobs: 4, kept: 1},
		"actor is forced":  {from: 2, to: 2, version: "b", actor: "1", options: Reload{Force: true}, want: "0=b 1=b", fewest: 2, jobs: 5},
		"actor on a surge": {from: 2, to: 2, version: "b", actor: "2", options: Reload{Force: true}, want: "0=b 2=b", fewest: 2, jobs: 5},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(6) {
				w := runningWorld(t, c.from, seed)
				w.keep[c.actor] = "it hosts an actor"
				w.reload(c.version, c.options)
				fewest := w.follow(day, c.to)

				r := w.p.State().Rollout
				if r.Phase != RolloutDone || len(r.Kept) != c.kept || w.versions() != c.want || fewest != c.fewest || len(w.jobs) != c.jobs {
					t.Fatalf("seed %d: %+v, running %q, at least %d in service, %d jobs\n%s", seed, r, w.versions(), fewest, len(w.jobs), w)
				}
			}
		})
	}
}

func TestRollout_FirstFailureTouchesNoWorker(t *testing.T) {
	w := runningWorld(t, 3, 1)
	w.reload("bad", Reload{})
	fewest := w.follow(day, 3)

	r := w.p.State().Rollout
	if r.Phase != RolloutFailed || !strings.Contains(r.Failure, "exit code 3") || fewest != 3 || w.versions() != "0=a 1=a 2=a" {
		t.Fatalf("%+v, running %q, at least %d in service\n%s", r, w.versions(), fewest, w)
	}
}

func TestRollout_FailsAtSubmitLimit(t *testing.T) {
	w := runningWorld(t, 2, 1)
	w.rejects = func() bool { return len(strings.Fields(w.versions())) >= 2 }
	w.reload("b", Reload{})
	w.follow(day, 2)
	if r := w.p.State().Rollout; !strings.Contains(r.Failure, "submit limit") {
		t.Fatalf("%+v\n%s", r, w)
	}

	w.reload("b", Reload{NoSurge: true})
	w.follow(day, 2)
	if w.versions() != "0=b 1=b" {
		t.Fatalf("running %q\n%s", w.versions(), w)
	}
}

func TestRollout_NoSurgeDropsWaitingSurgeWorker(t *testing.T) {
	w := runningWorld(t, 2, 1)
	w.reload("b", Reload{})
	w.reload("b", Reload{NoSurge: true})
	w.follow(day, 2)
	if w.versions() != "0=b 1=b" {
		t.Fatalf("running %q\n%s", w.versions(), w)
	}
}

func TestRollout_KeepsNamesWhenInterrupted(t *testing.T) {
	for seed := range uint64(60) {
		w := runningWorld(t, 3, seed)
		w.reload("b", Reload{})
		w.follow(900*w.soon(), 3)

		// The version stops working halfway, while new work keeps reviving the pool.
		w.startFails = seed%3 == 0
		for i := 0; w.startFails && w.p.rollout.isActive(); i++ {
			if i == 5000 {
				t.Fatalf("the rollout does not give up\n%s", w)
			}
			w.apply(Revive{Count: i})
			w.follow(time.Second, 3)
		}
		w.startFails = false

		version := []string{"a", "c"}[w.random.IntN(2)]
		w.reload(version, Reload{})
		w.follow(day, 3)
		if want := fmt.Sprintf("0=%s 1=%[1]s 2=%[1]s", version); w.versions() != want {
			t.Fatalf("seed %d: running %q, want %q\n%s", seed, w.versions(), want, w)
		}
	}
}

// The world fails the test if a worker is stopped without a drain.
func TestRollout_SimulatedFaults(t *testing.T) {
	for seed := range uint64(200) {
		w := runningWorld(t, 1+int(seed%9), seed)
		target := w.p.target
		w.faults = 10

		for i := range 6 {
			version := fmt.Sprint([]string{"good", "good", "bad"}[w.random.IntN(3)], i%3)
			if w.fails(30) {
				target = 1 + w.random.IntN(9)
			}
			w.after(300*w.soon(), func() {
				jobs := w.allJobs()
				w.end(jobs[w.random.IntN(len(jobs))], clustermanager.NodeLost)
			})

			w.reload(version, Reload{NoSurge: w.fails(20)})
			w.follow(time.Duration([]int{4, 40, 900}[w.random.IntN(3)])*w.soon(), target) // the next reload interrupts it
		}

		w.faults = 0
		w.reload("last", Reload{})
		w.follow(day, target)
		if w.p.rollout.Phase == RolloutFailed { // the last lost node can be that of the surge worker
			w.reload("last", Reload{})
			w.follow(day, target)
		}
		w.run(10 * time.Minute)

		r := w.p.State().Rollout
		live := w.versions()
		if r.Phase != RolloutDone || r.Kept != nil || strings.Count(live, "=last") != target || strings.Count(live, "=") != target {
			t.Fatalf("seed %d: %+v, running %q, want %d\n%s", seed, r, live, target, w)
		}
	}
}
