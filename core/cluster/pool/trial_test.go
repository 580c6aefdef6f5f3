package pool

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/sdk/clustermanager"
)

// runTasks gives a worker that has joined its outcomes, if there is work. Versions whose names start with "fails" or
// "crashes" do that in their first task, and those that start with "decays" fail a later one.
func (w *world) runTasks(j *fakeJob) {
	if !w.hasWork {
		return
	}

	isBroken := strings.HasPrefix(j.version, "fails") || strings.HasPrefix(j.version, "crashes") || strings.HasPrefix(j.version, "decays")
	isKnown := slices.ContainsFunc(w.trial.Candidates, func(c trial.Candidate) bool { return c.Job == j.ID && c.Name == j.worker })
	if isBroken && !isKnown && !w.p.rollout.force && !w.isUntested {
		w.t.Fatalf("the scheduler does not protect tasks from worker %s\n%s", j.worker, w)
	}

	w.after(20*w.soon(), func() {
		switch {
		case strings.HasPrefix(j.version, "fails"):
			j.failure = "it failed a task"
		case strings.HasPrefix(j.version, "crashes"):
			w.end(j, clustermanager.Failed)
		case strings.HasPrefix(j.version, "decays"):
			j.finished = true
			w.after(20*w.soon(), func() { j.failure = "it failed a later task" })
		default:
			j.finished = true
		}
	})
}

func (w *world) evidence() trial.Evidence {
	e := trial.Evidence{Finished: map[string]bool{}, Failures: map[string]string{}, NoWork: !w.hasWork && w.trial.Canary != ""}
	for _, c := range w.trial.Candidates {
		if j := w.jobs[c.Job]; j != nil {
			e.Finished[c.Job] = j.finished
			e.Failures[c.Job] = j.failure
		}
	}
	return e
}

// checkProven fails the test if a worker drains for a version that could have been tested, and has finished no task.
func (w *world) checkProven(a Drain) {
	r := &w.p.rollout
	isProven := slices.ContainsFunc(w.allJobs(), func(j *fakeJob) bool { return j.version == w.version && j.finished })
	if w.hasWork && r.isNew && r.hadRoom && !r.force && !isProven {
		w.t.Fatalf("worker %s drains although version %s has finished no task\n%s", a.Name, w.version, w)
	}
}

func TestTrial_Outcomes(t *testing.T) {
	for name, c := range map[string]struct {
		version           string
		options           Reload
		isIdle            bool
		failure, untested string
	}{
		"works":         {version: "b"},
		"fails tasks":   {version: "fails", failure: "it failed a task"},
		"crashes":       {version: "crashes", failure: "exit code 3"},
		"no work":       {version: "fails", isIdle: true, untested: "no work"},
		"forced":        {version: "fails", options: Reload{Force: true}, untested: "forced"},
		"no room":       {version: "b", options: Reload{NoSurge: true}, isIdle: true, untested: "no room"},
		"tested anyway": {version: "b", options: Reload{NoSurge: true}},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(6) {
				w := runningWorld(t, 4, seed)
				w.hasWork = !c.isIdle
				c.options.IsNew = true
				w.reload(c.version, c.options)
				w.follow(day, 4)

				r := w.p.State().Rollout
				hasParts := func(got, want string) bool { return (got == "") == (want == "") && strings.Contains(got, want) }
				mayLackRoom := strings.Contains(r.Failure, "failed to start") // it can crash before the pool hears that it has joined
				if !hasParts(r.Failure, c.failure) || !hasParts(r.Untested, c.untested) || r.WasSurge != mayLackRoom {
					t.Fatalf("seed %d: %+v\n%s", seed, r, w)
				}

				isRejected := slices.ContainsFunc(w.trial.Candidates, func(c trial.Candidate) bool { return c.Rejected })
				if c.version == "fails" && isRejected != (c.failure != "") {
					t.Fatalf("seed %d: the scheduler was told %+v", seed, w.trial)
				}
				if c.failure != "" && strings.Count(w.versions(), "=a") != 4 {
					t.Fatalf("seed %d: running %q\n%s", seed, w.versions(), w)
				}
			}
		})
	}
}

func TestTrial_FirstSuccessorIsCanaryWithoutSurge(t *testing.T) {
	for seed := range uint64(20) {
		w := runningWorld(t, 4, seed)
		w.hasWork = true
		w.reload([]string{"fails", "crashes"}[seed/2%2], Reload{IsNew: true, NoSurge: true})
		w.follow(day, 4)

		if w.p.rollout.Phase != RolloutFailed || strings.Count(w.versions(), "=a") != 3 || len(w.drains) > 0 {
			t.Fatalf("seed %d: running %q after %+v\n%s", seed, w.versions(), w.p.rollout.Rollout, w)
		}
	}
}

// The last old worker's last task can be one that a new worker has failed.
func TestTrial_ReadsEvidenceAfterLastDrain(t *testing.T) {
	for seed := range uint64(20) {
		w := runningWorld(t, 2, seed)
		w.reload("b", Reload{IsNew: true})
		for w.p.rollout.isActive() {
			if w.p.rollout.Phase == RolloutReady {
				w.apply(Proceed{Target: new(1)})
			}

			w.run(20 * time.Millisecond)
			jobs := w.allJobs()
			if !slices.ContainsFunc(jobs, func(j *fakeJob) bool { return j.worker == "2" && !j.retired }) && len(jobs) > 3 {
				jobs[len(jobs)-1].failure = "it failed a task"
			}
		}

		if r := w.p.State().Rollout; r.Phase != RolloutFailed {
			t.Fatalf("seed %d: %+v\n%s", seed, r, w)
		}
	}
}

// The world fails the test if a worker drains too early, or a broken one gets tasks without protection.
func TestTrial_SimulatedVersions(t *testing.T) {
	for seed := range uint64(40) {
		size := 1 + int(seed%5)
		w := runningWorld(t, size, seed)
		w.hasWork = true
		accepted := "a"

		for i := range 5 {
			kind := []string{"good", "good", "bad", "fails", "crashes", "decays"}[w.random.IntN(6)]
			w.reload(fmt.Sprint(kind, i), Reload{IsNew: true})
			w.follow(day, size)

			hasFailed := w.p.rollout.Phase == RolloutFailed
			if hasFailed == (kind == "good") {
				t.Fatalf("seed %d: the rollout of %s ends with %+v\n%s", seed, w.version, w.p.rollout.Rollout, w)
			}
			if hasFailed {
				w.reload(accepted, Reload{})
				w.follow(day, size)
			}

			accepted = w.version
			live := w.versions()
			if strings.Count(live, "="+accepted) != size || strings.Count(live, "=") != size || w.trial.Candidates != nil {
				t.Fatalf("seed %d: running %q instead of %s, with %+v\n%s", seed, live, accepted, w.trial, w)
			}
		}
	}
}
