package pool

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/clustermanager"
)

// sync writes the pool to the journal.
func (w *world) sync() {
	w.synced = Restore{Target: w.p.target, HasRun: w.p.State().HasRun}
	w.synced.LastJob, w.synced.Jobs = w.p.Jobs()
}

// maybeCrash may sync the journal, and may then crash, which loses what was not synced.
func (w *world) maybeCrash() {
	if w.fails(30) {
		w.sync()
	}
	if w.fails(w.crashes) {
		w.restart(w.synced)
	}
}

// restart replaces the pool with a restored one. The workers reconnect a little later.
func (w *world) restart(e Restore) {
	w.p = New(w.p.settings)
	w.busy = map[string]bool{}
	w.lives++
	life := w.lives

	for _, j := range e.Jobs {
		if job := w.jobs[j.ID]; job != nil && j.Ending {
			job.retired = true // it had no results when it was cancelled
		}
	}

	for _, j := range w.allJobs() {
		j.away = j.joined
		if j.away {
			w.after(3*w.soon(), func() {
				if life == w.lives {
					j.away = false
					w.apply(w.members())
				}
			})
		}
	}

	w.apply(e)
}

func (w *world) liveJobs() (ids []string) {
	for _, j := range w.allJobs() {
		if j.State != clustermanager.Ended {
			ids = append(ids, j.ID)
		}
	}
	return ids
}

func remoteSettings() Settings {
	return Settings{ListInterval: 5 * time.Second, JoinTimeout: time.Minute}
}

// The world fails the test if a job ID is reused, two workers share a name, or a worker is
// stopped with its results.
func TestRestart_NoDuplicateOrLeakedJobs(t *testing.T) {
	for seed := range uint64(100) {
		w := newWorld(t, remoteSettings(), seed)
		w.crashes = 1 + w.random.IntN(20)
		w.listFaults = w.random.IntN(30)
		w.forgotten = 50

		for range 12 {
			if w.fails(70) {
				w.apply(scaleTo(w.random.IntN(6)))
			} else {
				w.kill(clustermanager.Preempted)
			}
			w.run(time.Duration(w.random.IntN(int(10 * time.Second))))
		}

		w.crashes = 0
		w.listFaults = 0
		w.run(time.Minute)
		want := w.random.IntN(6)
		w.apply(scaleTo(want))

		w.run(2 * time.Minute)
		if s := w.p.State(); len(w.liveJobs()) != want || len(s.Workers) != want {
			t.Fatalf("seed %d: want %d workers, got the jobs %v and %+v\n%s", seed, want, w.liveJobs(), s, w)
		}
	}
}

func TestRestart_KeepsJobs(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(w *world, e *Restore)
		jobs      []string
		gone      []string
	}{
		"running jobs are adopted": {func(*world, *Restore) {}, []string{"job-1", "job-2"}, nil},
		"a finished job is replaced": {func(w *world, _ *Restore) {
			w.jobs["job-1"].State = clustermanager.Ended
			w.jobs["job-1"].joined = false
		}, []string{"job-2", "job-3"}, []string{"0"}},
		"a forgotten job is replaced": {func(w *world, _ *Restore) { delete(w.jobs, "job-1") }, []string{"job-2", "job-3"}, []string{"0"}},
		"a job that was recorded but never submitted starts": {func(_ *world, e *Restore) {
			e.Target = 3
			e.LastJob = 3
			e.Jobs = append(e.Jobs, record.Job{ID: "job-3", Worker: 2})
		}, []string{"job-1", "job-2", "job-3"}, nil},
		"a stray is cancelled, and its ID is not reused": {func(w *world, e *Restore) {
			e.Target = 3
			w.jobs["job-3"] = &fakeJob{ID: "job-3", State: clustermanager.Queued}
		}, []string{"job-1", "job-2", "job-4"}, nil},
		"a cancellation is repeated": {func(_ *world, e *Restore) {
			e.Target = 1
			e.Jobs[1].Ending = true
		}, []string{"job-1"}, nil},
		"a lower target waits for the workers and retires them": {func(w *world, e *Restore) {
			e.Target = 1
			w.keep["0"] = "it holds x"
		}, []string{"job-1"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, remoteSettings(), 1)
			w.apply(scaleTo(2))
			w.run(time.Hour) // longer than JoinTimeout
			w.sync()
			c.meanwhile(w, &w.synced)
			w.restart(w.synced)

			w.run(time.Hour)
			if !slices.Equal(w.liveJobs(), c.jobs) || (c.gone != nil && !slices.Equal(w.gone, c.gone)) || w.p.failure.count > 0 {
				t.Errorf("jobs %v, want %v; gone %v, want %v; %d failures\n%s",
					w.liveJobs(), c.jobs, w.gone, c.gone, w.p.failure.count, w)
			}
		})
	}
}

func TestRestart_KeepsUnlistedReconnectingWorkers(t *testing.T) {
	p := New(remoteSettings())
	now := time.Unix(1000, 0)
	p.Apply(now, Restore{Target: 1, LastJob: 1, Jobs: []record.Job{{ID: "job-1", Submitted: true, Started: 1}}})

	for _, e := range []Event{Listed{}, Connected{Workers: []Member{{Name: "0", Ready: true}}}, Tick{}, Tick{}, Listed{}} {
		now = now.Add(2 * time.Second)
		for _, a := range p.Apply(now, e) {
			if _, ok := a.(Submit); ok {
				t.Fatalf("%T leads to %+v", e, a)
			}
		}
	}

	if s := p.State(); len(s.Workers) != 1 || s.Workers[0].Job != "job-1" || s.Recovering {
		t.Errorf("%+v", s)
	}
}

func TestRestart_ReplacesExitedWorkersImmediately(t *testing.T) {
	jobs := []record.Job{{ID: "job-4", Worker: 2, Submitted: true}, {ID: "job-5", Worker: 3, Ending: true}}
	actions := New(Settings{Supervised: true}).Apply(time.Unix(1000, 0),
		Restore{Target: 2, LastJob: 5, Jobs: jobs, Exited: true, ReservedNames: []string{"0"}})
	if s, ok := actions[0].(Submit); !ok || len(s.Jobs) != 2 || s.Jobs[0].Worker != "1" || s.Jobs[0].ID != "job-6" ||
		s.Jobs[1].Worker != "2" {
		t.Errorf("%+v", actions)
	}
}
