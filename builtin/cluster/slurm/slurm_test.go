package slurm

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/command"
)

func TestConfig_Invalid(t *testing.T) {
	for text, want := range map[string]string{
		`{}`: "",
		`{"partition": "main", "options": ["--gres=gpu:1", "-A physics", "--comment=a b"], "pools": {"gpu": {"prologue": ["module load cuda"]}}}`: "",
		`{"options": ["gres=gpu:1"]}`:               `options: "gres=gpu:1" is not an sbatch option`,
		`{"pools": {"gpu": {"options": ["-a 3"]}}}`: `pools.gpu: options: "-a 3" is reserved by gdask`,
		`{"options": ["--output=x"]}`:               "use log-directory",
		`{"log-directory": "logs"}`:                 `log-directory: "logs" is not an absolute path`,
		`{"executable": "gdask"}`:                   `executable: "gdask" is not an absolute path`,
		`{"queue": "main"}`:                         "queue: unknown key",
	} {
		if err := New().Validate([]byte(text)); (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestSubmit_Script(t *testing.T) {
	c := config{
		jobSettings: jobSettings{
			Partition: "main",
			Account:   "physics",
			Options:   []string{"--exclusive"},
			Prologue:  []string{"module load go"},
		},
		Pools: map[string]jobSettings{"gpu": {
			Partition:  "gpu",
			Options:    []string{"-G 1"},
			Prologue:   []string{"module load cuda\n"},
			Executable: "/opt/my gdask",
		}},
		LogDirectory: t.TempDir() + "/100%",
	}

	m, err := newManager(&c)
	if err != nil {
		t.Fatal(err)
	}

	pool := clustermanager.Pool{
		ID:        "gdask-1",
		Name:      "gpu",
		Command:   []string{"/bin/gdask", "worker", "tcp://10.0.0.1:8786"},
		Threads:   4,
		Memory:    2<<30 + 1,
		TimeLimit: time.Hour + time.Second,
		Env:       map[string]string{"OPTIONS": "secret"},
	}

	got, err := m.Render(t.Context(), pool, clustermanager.Job{ID: "job-7", Env: map[string]string{"WORKER": "gpu-0"}})
	if err != nil {
		t.Fatal(err)
	}

	want := `# environment variables (values may contain secrets): OPTIONS
sbatch --parsable --job-name=gdask-1.job-7 --output=` + c.LogDirectory + `%/gdask-1/job-7.0.log --export=ALL --no-requeue --ntasks=1 --cpus-per-task=4 ` +
		`--mem=2253M --time=61 --partition=gpu --account=physics --exclusive -G 1 <<'SCRIPT'
#!/bin/bash
module load go
module load cuda
case ${SLURM_ARRAY_TASK_ID:-0} in
0) export WORKER=gpu-0;;
esac
if [ "$(trap -p EXIT)" ]; then trap : TERM; '/opt/my gdask' worker tcp://10.0.0.1:8786; exit; fi
exec '/opt/my gdask' worker tcp://10.0.0.1:8786
SCRIPT
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestSubmit_FiltersEnvironment(t *testing.T) {
	parent := []string{"HOME=/home/me", "TMPDIR=/tmp/1", "SLURM_JOB_ID=1", "SLURM_CONF=/etc/slurm.conf",
		"SBATCH_ACCOUNT=physics", "SBATCH_WAIT=1", "SSH_TTY=1", "GDASK_TOKEN=x"}
	environ := strings.Join(jobEnvironment(parent, map[string]string{"A": "b"}), " ")
	got, origin, _ := strings.Cut(environ, " "+command.OriginEnv+"=")
	if !command.ParseOrigin(origin).Inherited.Has("HOME", "/home/me") {
		t.Errorf("the origin lacks HOME: %s", origin)
	}
	if want := "A=b HOME=/home/me SBATCH_ACCOUNT=physics SLURM_CONF=/etc/slurm.conf"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSubmit_ArraysKeepJobIDs(t *testing.T) {
	jobs := make([]clustermanager.Job, 0, 8)
	for _, id := range []string{"job-9", "job-10", "job-12", "job-1010", "gpu-1", "x", "007", "008"} {
		jobs = append(jobs, clustermanager.Job{ID: id})
	}

	var got []string
	for _, a := range arrays(jobs) {
		text := ""
		for _, j := range a {
			if id := idAt(a[0].ID, indexOf(j.ID, a[0].ID)); id != j.ID {
				t.Errorf("%s has become %s", j.ID, id)
			}
			text += j.ID + " "
		}
		got = append(got, strings.TrimSpace(text))
	}

	if text := strings.Join(got, ", "); text != "job-9 job-10 job-12, job-1010, gpu-1, x, 007, 008" {
		t.Errorf("the arrays are %s", text)
	}
}

func TestJobStatus_States(t *testing.T) {
	now := time.Unix(1000, 0)
	for line, want := range map[string]clustermanager.JobStatus{
		"12|PENDING|0|N/A|n/a|Resources|7|0|1|p.job-5|(null)|": {State: clustermanager.Queued, Reason: "Slurm job 12: Resources"},
		"12_3|PENDING|0|N/A|n/a|None|7|0|1|p.job-2+|(null)|":   {State: clustermanager.Queued, Reason: "Slurm job 12_3: PENDING"},
		"12|PENDING|0|N/A|n/a|PartitionTimeLimit|7|0|1|p.job-5|(null)|": {
			State: clustermanager.Queued,
			Reason: "Slurm job 12: PartitionTimeLimit: the time limit exceeds the partition's maximum; " +
				"lower the workers' time limit or choose another partition",
		},
		"12|RUNNING|0|2000|n1|None|7|0|1|p.job-5|(null)|": {
			State:    clustermanager.Running,
			Host:     "n1",
			Reason:   "Slurm job 12",
			Deadline: time.Unix(2000, 0),
		},
		"12|RUNNING|0|NONE|n1|None|7|0|1|p.job-5|(null)|":    {State: clustermanager.Running, Host: "n1", Reason: "Slurm job 12"},
		"12|SUSPENDED|0|NONE|n1|None|7|0|1|p.job-5|(null)|":  {State: clustermanager.Running, Host: "n1", Reason: "Slurm job 12: SUSPENDED"},
		"12|COMPLETING|15|990|n1|None|7|0|1|p.job-5|(null)|": {State: clustermanager.Running, Host: "n1", Reason: "Slurm job 12: COMPLETING"},
		"12|COMPLETING|15|900|n1|None|7|0|1|p.job-5|(null)|": {
			State:  clustermanager.Ended,
			Host:   "n1",
			Reason: "Slurm job 12: COMPLETING",
			Cause:  clustermanager.Cancelled,
		},
		"12|COMPLETING|256|900|n1|NonZeroExitCode|7|0|1|p.job-5|(null)|": {
			State:    clustermanager.Ended,
			Host:     "n1",
			Reason:   "Slurm job 12: COMPLETING",
			Cause:    clustermanager.Failed,
			ExitCode: 1,
		},
		"12|TIMEOUT|0|900|n1|TimeLimit|7|0|1|p.job-5|(null)|": {
			State:  clustermanager.Ended,
			Host:   "n1",
			Reason: "Slurm job 12: TIMEOUT",
			Cause:  clustermanager.TimeLimit,
		},
		"12|PREEMPTED|0|900|n1|None|7|0|1|p.job-5|(null)|": {
			State:  clustermanager.Ended,
			Host:   "n1",
			Reason: "Slurm job 12: PREEMPTED",
			Cause:  clustermanager.Preempted,
		},
		"12|OUT_OF_MEMORY|0|900|n1|OutOfMemory|7|0|1|p.job-5|(null)|": {
			State:  clustermanager.Ended,
			Host:   "n1",
			Reason: "Slurm job 12: OUT_OF_MEMORY; increase the workers' memory limit",
			Cause:  clustermanager.OutOfMemory,
		},
		"12|FAILED|1|900||BadConstraints|7|0|1|p.job-5|(null)|": {
			State:    clustermanager.Ended,
			Reason:   "Slurm job 12: BadConstraints",
			Cause:    clustermanager.Failed,
			ExitCode: -1,
		},
		"12|FAILED|4021|900|n1|JobLaunchFailure|7|0|1|p.job-5|(null)|": {
			State: clustermanager.Ended,
			Host:  "n1",
			Reason: "Slurm job 12: the node could not write the job's output; " +
				"set log-directory to a directory available on the nodes, or to /dev/null",
			Cause:    clustermanager.Failed,
			ExitCode: -1,
		},
		"12|PENDING|0|N/A|n/a|ReqNodeNotAvail, UnavailableNodes:n1|7|0|1|p.job-5|(null)|": {
			State: clustermanager.Queued,
			Reason: "Slurm job 12: ReqNodeNotAvail, UnavailableNodes:n1: nodes are down or reserved, " +
				"for example for maintenance; wait, or lower the workers' time limit so that they finish before the reservation",
		},
		"12|SOMETHING_NEW|0|900|n1|None|7|0|1|p.job-5|(null)|": {
			State:  clustermanager.Running,
			Host:   "n1",
			Reason: "Slurm job 12: SOMETHING_NEW",
		},
	} {
		j, ok := parseJob(line + "\n")
		want.ID = "job-5"
		if got := j.jobStatus(now); !ok || j.pool != "p" || got != want {
			t.Errorf("%s\ngot  %+v\nwant %+v", line, got, want)
		}
	}

	for _, line := range []string{
		"CLUSTER: one", "", "12|RUNNING|0|NONE|n1|None|7|0|1|somebody's|job|(null)|", "12|CANCELLED|0|900|n/a|None|7|0|1|p.job-2+|(null)|",
	} {
		if j, _ := parseJob(line); j.pool != "" {
			t.Errorf("%q is the job %+v", line, j)
		}
	}
}

// Each case has the squeue output for Slurm 22.05 and earlier, and for 23.02 and later.
func TestJobStatus_ExitsAcrossReleases(t *testing.T) {
	const cannotRun, cannotWrite = "set executable", "set log-directory"
	for lines, want := range map[[2]string]clustermanager.JobStatus{
		{"COMPLETED|0|900|n1|None", "COMPLETED|0:0|900|n1|None"}:                   {Cause: clustermanager.Succeeded},
		{"FAILED|768|900|n1|NonZeroExitCode", "FAILED|3:0|900|n1|NonZeroExitCode"}: {Cause: clustermanager.Failed, ExitCode: 3},
		{"FAILED|32512|900|n1|NonZeroExitCode", "FAILED|127:0|900|n1|NonZeroExitCode"}: {
			Cause:    clustermanager.Failed,
			ExitCode: 127,
			Reason:   cannotRun,
		},
		{"FAILED|32256|900|n1|NonZeroExitCode", "FAILED|126:0|900|n1|NonZeroExitCode"}: {
			Cause:    clustermanager.Failed,
			ExitCode: 126,
			Reason:   cannotRun,
		},
		{"FAILED|53|900|n1|JobLaunchFailure", "FAILED|0:53|900|n1|RaisedSignal:53(Real-time signal 19)"}: {
			Cause:    clustermanager.Failed,
			ExitCode: -1,
			Reason:   cannotWrite,
		},
		{"FAILED|9|900|n1|JobLaunchFailure", "FAILED|0:9|900|n1|RaisedSignal:9(Killed)"}: {
			Cause:    clustermanager.Failed,
			ExitCode: -1,
			Reason:   "signal: killed",
		},
		{"FAILED|139|900|n1|JobLaunchFailure", "FAILED|0:11|900|n1|RaisedSignal:11(Segmentation fault)"}: {
			Cause:    clustermanager.Failed,
			ExitCode: -1,
			Reason:   "signal: segmentation fault",
		},
		{"OUT_OF_MEMORY|253|900|n1|OutOfMemory", "OUT_OF_MEMORY|0:125|900|n1|OutOfMemory"}: {
			Cause:  clustermanager.OutOfMemory,
			Reason: "increase the workers' memory limit",
		},
		{"NODE_FAIL|-2|900|n1|NodeDown", "NODE_FAIL||900|n1|NodeDown"}:                     {Cause: clustermanager.NodeLost},
		{"CANCELLED|15|900|n1|None", "CANCELLED|0:15|900|n1|None"}:                         {Cause: clustermanager.Cancelled},
		{"COMPLETING|768|900|n1|NonZeroExitCode", "COMPLETING|3:0|900|n1|NonZeroExitCode"}: {Cause: clustermanager.Failed, ExitCode: 3},
		{"COMPLETING|9|900|n1|JobLaunchFailure", "COMPLETING|0:9|900|n1|RaisedSignal:9(Killed)"}: {
			Cause:    clustermanager.Failed,
			ExitCode: -1,
			Reason:   "signal: killed",
		},
		{"COMPLETING|53|900|n1|JobLaunchFailure", "COMPLETING|0:53|900|n1|RaisedSignal:53(Real-time signal)"}: {
			Cause:    clustermanager.Failed,
			ExitCode: -1,
			Reason:   cannotWrite,
		},
		{"COMPLETING|253|900|n1|OutOfMemory", "COMPLETING|0:125|900|n1|OutOfMemory"}: {
			Cause:  clustermanager.OutOfMemory,
			Reason: "increase the workers' memory limit",
		},
		{"COMPLETING|0|900|n1|TimeLimit", "COMPLETING|0:0|900|n1|TimeLimit"}:             {Cause: clustermanager.TimeLimit},
		{"COMPLETING|-2|900|n1|NodeDown", "COMPLETING||900|n1|NodeDown"}:                 {Cause: clustermanager.NodeLost},
		{"COMPLETING|15|900|n1|None", "COMPLETING|0:15|900|n1|None"}:                     {Cause: clustermanager.Cancelled},
		{"COMPLETING|256|900|n1|None", "COMPLETING|1:0|900|n1|None"}:                     {Cause: clustermanager.Cancelled},
		{"STAGE_OUT|256|900|n1|NonZeroExitCode", "STAGE_OUT|1:0|900|n1|NonZeroExitCode"}: {Cause: clustermanager.Failed, ExitCode: 1},
	} {
		for _, line := range lines {
			j, ok := parseJob("12|" + line + "|7|0|1|p.job-5|(null)|\n")
			got := j.jobStatus(time.Unix(1000, 0))
			if !ok || got.State != clustermanager.Ended || got.Cause != want.Cause ||
				got.ExitCode != want.ExitCode || !strings.Contains(got.Reason, want.Reason) {
				t.Errorf("%s\ngot  %+v\nwant %+v", line, got, want)
			}
		}
	}
}

func TestPartition_ClosedOrTooShort(t *testing.T) {
	for _, c := range []struct{ state, limit, want string }{
		{"up", "infinite", ""}, {"up", "2-00:00:00", ""}, {"up", "1:30:00", "allows at most 1h30m0s"},
		{"up", "30:00", "allows at most 30m0s"}, {"drain", "infinite", "unavailable (drain)"},
	} {
		err := checkPartition("main", c.state, c.limit, 2*time.Hour)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s, %s: got %v, want %q", c.state, c.limit, err, c.want)
		}
	}
}

// Binaries built by "go run" exist only on this machine.
func TestProgram_CopiedFromTempDir(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	for path, want := range map[string]string{
		self:             os.Getenv("XDG_CACHE_HOME") + "/gdask/programs/",
		"/usr/bin/gdask": "/usr/bin/gdask",
	} {
		got, err := sharedProgram(t.Context(), path)
		if err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("%s is %s for the nodes, %v; want %s", path, got, err, want)
		}
		if want != path && exec.CommandContext(t.Context(), got, "-test.list=^$").Run() != nil {
			t.Errorf("%s cannot be executed", got)
		}
	}
}

func TestLogs_RemovesOld(t *testing.T) {
	dir := t.TempDir()
	now := time.Now()
	old := now.Add(-maxLogAge - time.Hour)
	for _, file := range []string{"gdask-old/job-1.0.log", "gdask-new/job-1.0.log", "gdask-running/job-1.0.log",
		"gdask-mine/job-1.0.log", "gdask-mine/notes", "other/job-1.0.log"} {
		path := filepath.Join(dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		if !strings.HasPrefix(file, "gdask-new") {
			if err := os.Chtimes(filepath.Dir(path), old, old); err != nil {
				t.Fatal(err)
			}
		}
	}

	(&config{LogDirectory: dir}).removeOldLogs([]slurmJob{{pool: "gdask-running"}}, now)
	left, err := filepath.Glob(dir + "/*/*")
	for i := range left {
		left[i], _ = filepath.Rel(dir, left[i])
	}
	if got := strings.Join(left, " "); err != nil ||
		got != "gdask-mine/notes gdask-new/job-1.0.log gdask-running/job-1.0.log other/job-1.0.log" {
		t.Errorf("left are %s, %v", got, err)
	}
}

func TestLogs_RemovesEmpty(t *testing.T) {
	m, err := newManager(&config{LogDirectory: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	cancelled := "slurmstepd-n1: error: *** JOB 8 ON n1 CANCELLED AT 2026-01-01T00:00:00 ***\n"
	for file, text := range map[string]string{
		"quiet/job-1.0.log": "",
		"quiet/job-1.1.log": cancelled,
		"loud/job-1.0.log":  cancelled,
		"loud/job-1.1.log":  "hello\n" + cancelled,
	} {
		path := filepath.Join(m.config.LogDirectory, file)
		m.pools[filepath.Dir(file)] = true
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}

	left, err := filepath.Glob(m.config.LogDirectory + "/*/*")
	if err != nil || len(left) != 1 || !strings.HasSuffix(left[0], "/loud/job-1.1.log") {
		t.Errorf("left are %s, %v", left, err)
	}
}
