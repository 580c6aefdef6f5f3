//go:build unix

package slurm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
	"github.com/gdask/gdask/sdk/helper/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newTestManager(t *testing.T, c config) *manager {
	t.Helper()

	if c.LogDirectory == "" {
		c.LogDirectory = t.TempDir()
	}

	m, err := newManager(&c)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func newPool(script string) clustermanager.Pool {
	return clustermanager.Pool{ID: "gdask-test", Command: []string{"/bin/sh", "-c", script}, Threads: 1, Memory: 100 << 20}
}

func newJobs(first, count int) []clustermanager.Job {
	jobs := make([]clustermanager.Job, count)
	for i := range jobs {
		jobs[i] = clustermanager.Job{
			ID:     fmt.Sprintf("job-%d", first+i),
			Worker: fmt.Sprintf("w%d", first+i),
			Env:    map[string]string{"NAME": fmt.Sprintf("it's %d", first+i)},
		}
	}
	return jobs
}

// await waits until a pool's jobs satisfy done.
func await(t *testing.T, m *manager, pool, what string, done func(jobs []clustermanager.JobStatus) bool) []clustermanager.JobStatus {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var last []clustermanager.JobStatus
	for {
		jobs, err := m.List(ctx, pool)
		if err != nil {
			t.Fatalf("%s of %s: %v; the jobs were %+v", what, pool, err, last)
		}
		last = jobs

		if done(jobs) {
			return jobs
		}
		if wait.Sleep(ctx, 50*time.Millisecond) != nil { // Slurm has no change notifications
			t.Fatalf("%s: the jobs are %+v", what, jobs)
		}
	}
}

func allFinished(jobs []clustermanager.JobStatus) bool {
	return len(jobs) > 0 && !slices.ContainsFunc(jobs, func(j clustermanager.JobStatus) bool {
		return j.State != clustermanager.Ended
	})
}

// Several pools make concurrent calls, and some calls are repeated.
func TestManager_StartsOnceAndCancels(t *testing.T) {
	slurmtest.EachRelease(t, testSubmitAndCancel)
}

func testSubmitAndCancel(t *testing.T) {
	slurmtest.Start(t, 2, "KillWait=2")
	m := newTestManager(t, config{})
	one := newPool(`trap "echo terminated; exit 0" TERM; echo started; while :; do sleep 0.1; done`)
	two := newPool(`trap "" TERM; echo started; while :; do sleep 0.1; done`)
	two.ID = "gdask-other"

	errs := make(chan error, 6)
	for range cap(errs) / 2 {
		go func() { errs <- m.Submit(t.Context(), one, newJobs(1, 2)) }()
		go func() { errs <- m.Submit(t.Context(), two, newJobs(2, 1)) }()
	}

	for range cap(errs) {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}

	printed := func(pool, id, line string) func([]clustermanager.JobStatus) bool {
		return func([]clustermanager.JobStatus) bool {
			lines, err := m.Logs(t.Context(), pool, id, 10)
			return err == nil && slices.Contains(lines, line)
		}
	}
	for _, job := range [][2]string{{one.ID, "job-1"}, {one.ID, "job-2"}, {two.ID, "job-2"}} {
		await(t, m, job[0], "the start of "+job[1], printed(job[0], job[1], "started"))
	}

	all, err := m.config.listJobs(t.Context())
	if err != nil || len(all) != 3 {
		t.Errorf("Slurm has the jobs %+v, %v; want 3", all, err)
	}
	if err := m.Cancel(t.Context(), one.ID, []string{"job-2", "job-3"}, time.Minute); err != nil {
		t.Error(err)
	}

	isEnded := func(id string) func([]clustermanager.JobStatus) bool {
		return func(jobs []clustermanager.JobStatus) bool {
			return slices.ContainsFunc(jobs, func(j clustermanager.JobStatus) bool {
				return j.ID == id && j.Cause == clustermanager.Cancelled
			})
		}
	}

	left := await(t, m, one.ID, "the end of one job", isEnded("job-2"))
	if !printed(one.ID, "job-2", "terminated")(nil) || isEnded("job-1")(left) {
		t.Errorf("the job got no SIGTERM, or another one has ended: %+v", left)
	}
	if err := m.Cancel(t.Context(), two.ID, []string{"job-2"}, time.Second); err != nil {
		t.Error(err)
	}

	await(t, m, two.ID, "the end of a job that ignores SIGTERM", isEnded("job-2"))
	if err := m.Submit(t.Context(), two, newJobs(2, 1)); err != nil {
		t.Error(err)
	}
	if all, err = m.config.listJobs(t.Context()); err != nil || len(all) != 3 {
		t.Errorf("a job that has ended was started again: %+v, %v", all, err)
	}

	// Slurm then lists the remainder of the array as a job without an index.
	waiting := newJobs(10, 20)
	if err := m.Submit(t.Context(), one, waiting); err != nil {
		t.Error(err)
	}

	await(t, m, one.ID, "the start of a job", func(jobs []clustermanager.JobStatus) bool {
		return slices.ContainsFunc(jobs, func(j clustermanager.JobStatus) bool {
			return j.ID == "job-10" && j.State == clustermanager.Running
		})
	})

	var ids []string
	for _, j := range waiting[1:] {
		ids = append(ids, j.ID)
	}
	if err := m.Cancel(t.Context(), one.ID, ids, time.Minute); err != nil {
		t.Error(err)
	}

	await(t, m, one.ID, "the end of all but one", func(jobs []clustermanager.JobStatus) bool {
		living := slices.DeleteFunc(slices.Clone(jobs), func(j clustermanager.JobStatus) bool {
			return j.State == clustermanager.Ended || j.ID == "job-1"
		})
		return len(living) == 1 && living[0].ID == "job-10"
	})
}

// The test cluster does not accept this many jobs in one submission.
func TestManager_ManyJobs(t *testing.T) { slurmtest.EachRelease(t, testJobArrays) }

func testJobArrays(t *testing.T) {
	slurmtest.Start(t, 4, "MaxArraySize=8")
	m := newTestManager(t, config{})
	var printed strings.Builder
	m.PrintTo(&printed)

	const count = 20
	if err := m.Submit(t.Context(), newPool(`echo "I am $NAME, $SECRET"`), newJobs(995, count)); err != nil {
		t.Fatal(err)
	}

	jobs := await(t, m, "gdask-test", "the end of the jobs", allFinished)
	if len(jobs) != count {
		t.Errorf("there are %d jobs, want %d", len(jobs), count)
	}

	for i := range count {
		id := fmt.Sprintf("job-%d", 995+i)
		j := jobs[slices.IndexFunc(jobs, func(j clustermanager.JobStatus) bool { return j.ID == id })]
		lines, err := m.Logs(t.Context(), "gdask-test", id, 1)
		if want := fmt.Sprintf("I am it's %d, ", 995+i); err != nil || j.Cause != clustermanager.Succeeded ||
			!slices.Equal(lines, []string{want}) {
			t.Errorf("%+v has printed %q, %v; want %q", j, lines, err, want)
		}
	}

	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if text := printed.String(); strings.Count(text, "\n") != count ||
		!strings.Contains(text, "worker w1001: I am it's 1001, \n") {
		t.Errorf("users see\n%s", text)
	}
}

func TestManager_ExitCauses(t *testing.T) { slurmtest.EachRelease(t, testJobExits) }

func testJobExits(t *testing.T) {
	c := slurmtest.Start(t, 4)
	m := newTestManager(t, config{})

	cases := map[string]struct {
		script string
		end    []string // Slurm command that terminates the job; HOST stands for its node
		want   clustermanager.JobStatus
	}{
		"succeeds":   {"exit 0", nil, clustermanager.JobStatus{Cause: clustermanager.Succeeded, Reason: "COMPLETED"}},
		"fails":      {"exit 3", nil, clustermanager.JobStatus{Cause: clustermanager.Failed, ExitCode: 3, Reason: "FAILED"}},
		"is-killed":  {"kill -9 $$", nil, clustermanager.JobStatus{Cause: clustermanager.Failed, ExitCode: -1, Reason: "signal: killed"}},
		"is-missing": {"exec /no/such/program", nil, clustermanager.JobStatus{Cause: clustermanager.Failed, ExitCode: 127, Reason: "set executable"}},
		"is-too-large": {
			"x=$(head -c 700M /dev/zero | tr '\\0' x); sleep 1000", nil, clustermanager.JobStatus{Cause: clustermanager.OutOfMemory, Reason: "memory limit"},
		},
		"is-cancelled": {
			"exec sleep 1000", []string{"scancel", "--name=is-cancelled.job-1"}, clustermanager.JobStatus{Cause: clustermanager.Cancelled, Reason: "CANCELLED"},
		},
		"loses-its-node": {"exec sleep 1000", []string{"scontrol", "update", "nodename=HOST", "state=down", "reason=test"},
			clustermanager.JobStatus{Cause: clustermanager.NodeLost, Reason: "NODE_FAIL"}},
	}

	for name, test := range cases {
		pool := newPool(test.script)
		pool.ID = name
		if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
			t.Fatal(err)
		}
	}

	// Run the lost-node case last.
	for _, name := range slices.SortedFunc(maps.Keys(cases), func(a, b string) int { return len(cases[a].end) - len(cases[b].end) }) {
		t.Run(name, func(t *testing.T) {
			test := cases[name]
			if test.end != nil {
				j := await(t, m, name, "the start", func(jobs []clustermanager.JobStatus) bool { return jobs[0].State == clustermanager.Running })[0]
				c.Run(test.end[0], strings.Split(strings.ReplaceAll(strings.Join(test.end[1:], " "), "HOST", j.Host), " ")...)
			}

			got := await(t, m, name, "the end", allFinished)[0]
			if got.Cause != test.want.Cause || got.ExitCode != test.want.ExitCode ||
				!strings.Contains(got.Reason, test.want.Reason) || !strings.HasPrefix(got.Reason, "Slurm job ") {
				t.Errorf("got %+v, want %+v", got, test.want)
			}
		})
	}
}

func TestManager_UnwritableOutput(t *testing.T) {
	slurmtest.EachRelease(t, func(t *testing.T) {
		c := slurmtest.Start(t, 1)
		m := newTestManager(t, config{Options: []string{"--hold"}})
		if err := m.Submit(t.Context(), newPool("exit 0"), newJobs(1, 1)); err != nil {
			t.Fatal(err)
		}

		// Slurm creates a missing directory since 23.02.
		if err := errors.Join(os.RemoveAll(m.config.LogDirectory), os.WriteFile(m.config.LogDirectory, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		c.Run("scontrol", "release", "jobname=gdask-test.job-1")
		got := await(t, m, "gdask-test", "the end", allFinished)[0]
		if got.Cause != clustermanager.Failed || !strings.Contains(got.Reason, "set log-directory") {
			t.Errorf("got %+v", got)
		}
	})
}

// Slurm's post-job cleanup can take a long time, and hides the job's final state until it
// finishes.
func TestManager_CauseKnownDuringEpilog(t *testing.T) {
	slurmtest.EachRelease(t, func(t *testing.T) {
		dir := t.TempDir()
		busy := filepath.Join(dir, "busy")
		epilog := filepath.Join(dir, "epilog")
		started := filepath.Join(dir, "started")

		script := "#!/bin/sh\nwhile [ -e " + busy + " ]; do sleep 0.05; done\n"
		if err := errors.Join(os.WriteFile(busy, nil, 0o600), os.WriteFile(epilog, []byte(script), 0o700)); err != nil {
			t.Fatal(err)
		}

		c := slurmtest.Start(t, 4, "Epilog="+epilog)
		defer func() { _ = os.Remove(busy) }()

		m := newTestManager(t, config{})
		cases := map[string]struct {
			script string
			want   clustermanager.Cause
		}{
			"fails":        {"exit 3", clustermanager.Failed},
			"is-killed":    {"kill -9 $$", clustermanager.Failed},
			"is-too-large": {"x=$(head -c 700M /dev/zero | tr '\\0' x); sleep 1000", clustermanager.OutOfMemory},
			"is-cancelled": {"touch " + started + "; exec sleep 1000", clustermanager.Cancelled},
		}

		for name, test := range cases {
			pool := newPool(test.script)
			pool.ID = name
			if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
				t.Fatal(err)
			}
		}

		for name, test := range cases {
			// The job must count as recently finished, however long the other cases took.
			m.now = func() time.Time { return time.Now().Add(-time.Hour) }

			if test.want == clustermanager.Cancelled {
				// Slurm reports a job as running before its node has launched it.
				await(t, m, name, "the start", func([]clustermanager.JobStatus) bool {
					_, err := os.Stat(started)
					return err == nil
				})
				c.Run("scancel", "--name="+name+".job-1")
			}

			await(t, m, name, "the epilog", func(jobs []clustermanager.JobStatus) bool {
				return strings.Contains(jobs[0].Reason, "COMPLETING")
			})

			m.now = func() time.Time { return time.Now().Add(time.Hour) }
			if got := await(t, m, name, "the end", allFinished)[0]; got.Cause != test.want {
				t.Errorf("%s: got %+v, want %s", name, got, test.want)
			}
		}
	})
}

func TestManager_UserOptions(t *testing.T) {
	c := slurmtest.Start(t, 1)
	pool := newPool("exec sleep 1000")
	pool.TimeLimit = time.Hour

	for _, s := range []jobSettings{
		{Options: []string{"--mem-per-cpu=60M"}}, {Options: []string{"--mem-per-c 60M"}}, {Options: []string{"--mem=0", "--exclusive"}}, {Options: []string{"-Qc2"}},
		{Prologue: []string{"#SBATCH --mem-per-cpu=60M"}}, {Partition: "short", Options: []string{"-t1"}}, {Options: []string{"--part=short", "--time 1:00"}},
	} {
		if err := newTestManager(t, config{jobSettings: s}).Check(t.Context(), pool); err != nil {
			t.Errorf("%+v: %v", s, err)
		}
	}

	t.Setenv("SBATCH_MEM_PER_CPU", "60M")
	if err := newTestManager(t, config{}).Check(t.Context(), pool); err != nil {
		t.Errorf("sbatch has a variable for another kind of memory limit: %v", err)
	}

	m := newTestManager(t, config{Options: []string{"--mem-per-cpu=60M", "-t 10"}})
	if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
		t.Fatal(err)
	}

	job := await(t, m, pool.ID,
		"the start", func(jobs []clustermanager.JobStatus) bool { return jobs[0].State == clustermanager.Running })[0]
	if left := time.Until(job.Deadline); left <= 0 || left > 10*time.Minute {
		t.Errorf("the job ends in %v, and not within the 10 minutes of its user", left)
	}
	if memory := c.Run("squeue", "--noheader", "--format=%m"); strings.TrimSpace(memory) != "60M" {
		t.Errorf("the job has the memory %s", memory)
	}
}

// An abandoned call may still have reached the controller.
func TestManager_HungControllerNoDuplicates(t *testing.T) {
	slurmtest.EachRelease(t, testHungController)
}

func testHungController(t *testing.T) {
	c := slurmtest.Start(t, 1)
	m := newTestManager(t, config{})
	pool := newPool("exec sleep 1000")
	jobs := newJobs(1, 2)

	if _, err := m.prepare(t.Context(), pool); err != nil {
		t.Fatal(err)
	}

	c.Freeze()

	late := errors.New("no answer")
	for range 2 {
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, late)
		m.submitting <- struct{}{} // make sbatch hang, not the query before it
		err := m.submitArray(ctx, pool, jobs)
		<-m.submitting
		cancel()
		if !errors.Is(err, late) {
			t.Fatalf("got %v, want %v", err, late)
		}
	}

	c.Thaw()
	if err := m.Submit(t.Context(), pool, jobs); err != nil {
		t.Fatal(err)
	}

	await(t, m, pool.ID, "the start of two jobs alone", func(list []clustermanager.JobStatus) bool {
		out := c.Run("squeue", "--noheader", "--array", "--states=running,pending")
		return len(list) == 2 && strings.Count(out, "\n") == 2
	})
}

// Slurm jobs are visible to all users.
func TestManager_HidesSecrets(t *testing.T) {
	c := slurmtest.Start(t, 1)
	m := newTestManager(t, config{})
	secret := strings.Repeat("hush'\" \n", 10_000)
	pool := newPool(`printf %s "$SECRET" | wc -c; exec sleep 1000`)
	pool.Env = map[string]string{"SECRET": secret}

	if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
		t.Fatal(err)
	}

	await(t, m, pool.ID, "the start", func(jobs []clustermanager.JobStatus) bool {
		return jobs[0].State == clustermanager.Running
	})

	await(t, m, pool.ID, "the output", func([]clustermanager.JobStatus) bool {
		lines, err := m.Logs(t.Context(), pool.ID, "job-1", 1)
		return err == nil && slices.Equal(lines, []string{fmt.Sprint(len(secret))})
	})

	rendered, err := m.Render(t.Context(), pool, newJobs(1, 1)[0])
	if err != nil {
		t.Fatal(err)
	}

	for what, text := range map[string]string{
		"scontrol": c.Run("scontrol", "show", "job", "--details"),
		"squeue":   c.Run("squeue", "--format=%all"),
		"Render":   rendered,
	} {
		if len(text) < 100 || strings.Contains(text, "hush") {
			t.Errorf("%s shows %q", what, text)
		}
	}

	info, err := os.Stat(filepath.Join(m.config.LogDirectory, pool.ID))
	if err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("others can read the output: %v, %v", info, err)
	}
}

func TestIsTemporary_DrainedNodes(t *testing.T) {
	c := slurmtest.Start(t, 1)
	m := newTestManager(t, config{})

	huge := newPool("true")
	huge.Threads = 1000
	if err := m.Check(t.Context(), huge); err == nil || IsTemporary(err) {
		t.Errorf("a job that is too large: %v", err)
	}

	c.Run("scontrol", "update", "nodename=ALL", "state=drain", "reason=test")
	if err := m.Check(t.Context(), newPool("true")); err != nil && !IsTemporary(err) {
		t.Errorf("drained nodes: %v", err)
	}
}

func TestManager_JobDirectory(t *testing.T) {
	slurmtest.Start(t, 1)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	project := t.TempDir()
	t.Chdir(project)
	m := newTestManager(t, config{})

	wantStartIn := func(job int, want string) {
		t.Helper()

		pool := newPool(fmt.Sprintf(`test . -ef %q && test . -ef "$SLURM_SUBMIT_DIR"`, want))
		pool.ID += fmt.Sprint(job)
		if err := m.Submit(t.Context(), pool, newJobs(job, 1)); err != nil {
			t.Fatal(err)
		}
		if jobs := await(t, m, pool.ID, "the end", allFinished); jobs[0].Cause != clustermanager.Succeeded {
			t.Errorf("not in %s: %+v", want, jobs)
		}
	}

	wantStartIn(1, project)
	if err := os.Remove(project); err != nil {
		t.Fatal(err)
	}
	wantStartIn(2, ownDirectory())

	m.config.request.Directory = project
	wantStartIn(3, ownDirectory())
}
