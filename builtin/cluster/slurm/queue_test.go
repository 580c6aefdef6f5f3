//go:build unix

package slurm

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// hiddenSite counts the squeue calls, and has one job in a hidden partition once sbatch has run.
var hiddenSite = map[string]string{
	"squeue":  `echo >>"$SITE/calls"; case " $* " in *" --all "*) cat "$SITE/jobs" ;; esac; true`,
	"sbatch":  `echo "7|PENDING|0:0|NONE|n/a|Priority|7|0|1|gdask-test.job-1|(null)|" >"$SITE/jobs"`,
	"scancel": `rm "$SITE/jobs"`,
}

func TestQueue_SharedWithBackoff(t *testing.T) {
	site := t.TempDir()
	t.Setenv("SITE", site)
	t.Setenv("SLURM_CONF", site)
	t.Setenv("PATH", site+":"+os.Getenv("PATH"))
	for name, script := range hiddenSite {
		if err := os.WriteFile(filepath.Join(site, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	now := time.Now()
	managers := make([]*manager, 3)
	for i := range managers {
		managers[i] = newTestManager(t, config{PollInterval: time.Minute})
		managers[i].now = func() time.Time {
			now = now.Add(time.Microsecond)
			return now
		}
	}

	countCalls := func() int {
		calls, _ := os.ReadFile(filepath.Join(site, "calls")) // missing before the first call
		return len(calls)
	}
	pollFor := func(total, interval time.Duration, wantJobs int) (calls int) {
		t.Helper()

		before := countCalls()
		for range total / interval {
			now = now.Add(interval)
			for _, m := range managers {
				jobs, err := m.List(t.Context(), "gdask-test")
				if err != nil || len(jobs) != wantJobs {
					t.Fatalf("got %+v, %v; want %d jobs", jobs, err, wantJobs)
				}
			}
		}
		return countCalls() - before
	}

	const routine = 5 * time.Second
	pollFor(2*time.Minute, routine, 0)
	if err := managers[0].Submit(t.Context(), newPool("true"), newJobs(1, 1)); err != nil {
		t.Fatal(err)
	}

	pollFor(2*time.Minute, routine, 1)
	if calls := pollFor(10*time.Minute, routine, 1); calls != 10 {
		t.Errorf("%d calls in 10 quiet minutes, want 10", calls)
	}
	if calls := pollFor(10*time.Second, time.Second/2, 1); calls < 4 || calls > 8 {
		t.Errorf("%d calls during a burst, want 4 to 8", calls)
	}

	if err := managers[0].Cancel(t.Context(), "gdask-test", []string{"job-1"}, 0); err != nil {
		t.Fatal(err)
	}
	pollFor(routine, routine, 0)
}
