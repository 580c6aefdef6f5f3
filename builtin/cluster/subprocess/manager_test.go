//go:build unix

package subprocess

import (
	"context"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func start(t *testing.T) (*manager, *testoutput.Buffer) {
	t.Helper()

	m := newManager()
	printed := new(testoutput.Buffer)
	m.PrintTo(printed)
	t.Cleanup(func() {
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return m, printed
}

// waitForExit waits for a pool's only job to finish.
func waitForExit(t *testing.T, m *manager, pool string) clustermanager.JobStatus {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	watching, stop := context.WithCancel(ctx)
	defer stop()

	var job clustermanager.JobStatus
	_ = m.Watch(watching, func() { // also fires if the job finished before this call
		jobs, err := m.List(ctx, pool)
		if err != nil || len(jobs) != 1 {
			t.Fatalf("the jobs are %+v, %v", jobs, err)
		}

		job = jobs[0]
		if job.State == clustermanager.Ended {
			stop()
		}
	})

	if job.State != clustermanager.Ended {
		t.Fatalf("the job has not ended: %+v", job)
	}
	return job
}

func TestManager_ExitCauses(t *testing.T) {
	host, _ := os.Hostname()
	for name, c := range map[string]struct {
		script string
		limit  time.Duration
		want   clustermanager.JobStatus
	}{
		"succeeds":       {"exit 0", 0, clustermanager.JobStatus{Cause: clustermanager.Succeeded, Reason: "exit code 0"}},
		"fails":          {"exit 3", 0, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "exit code 3", ExitCode: 3}},
		"is killed":      {"kill -9 $$", 0, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "signal: killed", ExitCode: -1}},
		"takes too long": {"exec sleep 1000", time.Millisecond, clustermanager.JobStatus{Cause: clustermanager.TimeLimit, Reason: "signal: terminated"}},
	} {
		t.Run(name, func(t *testing.T) {
			m, _ := start(t)
			pool := clustermanager.Pool{ID: "p", Command: []string{"/bin/sh", "-c", c.script}, TimeLimit: c.limit}
			if err := m.Submit(t.Context(), pool, []clustermanager.Job{{ID: "1", Worker: "one"}}); err != nil {
				t.Fatal(err)
			}

			got := waitForExit(t, m, "p")
			if got.Pid == 0 || got.Deadline.IsZero() != (c.limit == 0) {
				t.Errorf("got %+v", got)
			}

			c.want.ID = "1"
			c.want.State = clustermanager.Ended
			c.want.Host = host
			c.want.Pid = got.Pid

			c.want.Deadline = got.Deadline
			if got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

// Workers in separate processes prefix their output with their name; others do not.
func TestManager_OutputHasWorkerNames(t *testing.T) {
	m, printed := start(t)
	script := `echo "worker $NAME: from a function"; echo "from $FROM" >&2; echo '{"@level":"warn","@message":"careful"}'`
	pool := clustermanager.Pool{
		ID:      "p",
		Command: []string{"/bin/sh", "-c", script},
		Env:     map[string]string{"FROM": "the pool", "NAME": "?"},
	}
	if err := m.Submit(t.Context(), pool, []clustermanager.Job{{ID: "1", Worker: "one", Env: map[string]string{"NAME": "one"}}}); err != nil {
		t.Fatal(err)
	}

	waitForExit(t, m, "p")
	text := printed.String()
	if !strings.HasPrefix(text, "worker one: from a function\nworker one: from the pool\n{") ||
		!strings.Contains(text, `"@level":"warn"`) || !strings.Contains(text, `"worker":"one"`) {
		t.Errorf("printed %s", text)
	}

	lines, err := m.Logs(t.Context(), "p", "1", 2)
	if want := []string{"from the pool", "[WARN] careful"}; err != nil || !slices.Equal(lines, want) {
		t.Errorf("the log is %q, %v; want %q", lines, err, want)
	}
	if _, err := m.Logs(t.Context(), "p", "2", 2); err == nil {
		t.Error("there is a log of a job that was never submitted")
	}
}

func TestManager_MissingProgram(t *testing.T) {
	m, _ := start(t)
	for _, command := range [][]string{nil, {"/no/such/program"}} {
		pool := clustermanager.Pool{ID: "p", Command: command}
		if m.Check(t.Context(), pool) == nil || m.Submit(t.Context(), pool, []clustermanager.Job{{ID: "1"}}) == nil {
			t.Errorf("the command %q is accepted", command)
		}
	}
}

func TestClass_Capabilities(t *testing.T) {
	if d := New().Describe(); !reflect.DeepEqual(d.Capabilities, []string{"check", "logs", "watch"}) || d.Version != "1.0.0" {
		t.Errorf("got %+v", d)
	}
}
