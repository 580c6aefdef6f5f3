//go:build unix

package command

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// fakeSlurm prints how it was called. Its squeue reports the time that the job has left.
const fakeSlurm = `#!/bin/sh
case $* in *%L*) echo "${LEFT-UNLIMITED}"; exit ;; esac
case $* in *fail*) exit 5 ;; *list*) printf '  40 R\n 400 R\n'; exit ;; esac
echo "${0##*/} in ${SLURM_JOB_ID-none}:" "$@" | tee -a calls
`

// jobCommand returns a command of task 1000000007, the element 2 of array 1000000006, on a worker in the given job.
func jobCommand(t *testing.T, workerJob, script string, keys map[string]string) (r *Runner, c *Command, out *strings.Builder) {
	t.Helper()

	dir := t.TempDir()
	for _, name := range []string{"srun", "sbatch", "scontrol", "scancel", "squeue"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(fakeSlurm), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	t.Setenv("SLURM_JOB_ID", workerJob)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("PATH", dir+":/usr/bin:/bin")

	env := map[string]string{JobIDEnv: "1000000007"}
	maps.Copy(env, keys)

	out = &strings.Builder{}
	c = &Command{Out: out, Err: out, Spec: Spec{Args: []string{"bash", "-c", script}, Env: env}}
	c.Environment = []string{"PATH=" + os.Getenv("PATH"), "SLURM_ARRAY_JOB_ID=1000000006", "SLURM_ARRAY_TASK_ID=2"}
	if id := cmp.Or(env["SLURM_JOB_ID"], workerJob); id != "" {
		c.Environment = append(c.Environment, "SLURM_JOB_ID="+id)
	}

	r = &Runner{}
	t.Cleanup(r.Close)
	return r, c, out
}

func runJob(ctx context.Context, t *testing.T, r *Runner, c *Command, submitter ...string) error {
	t.Helper()
	if err := r.ImitateJob(c, EncodeSubmitter(submitter), 0); err != nil {
		t.Fatal(err)
	}

	err := r.Run(ctx, c)
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "gdask-requests-*")); left != nil {
		t.Errorf("left %q", left)
	}
	return err
}

func TestImitateJob_TranslatesOnlyWhatSlurmTakesForAnID(t *testing.T) {
	for script, want := range map[string]string{
		"echo $SLURM_JOB_ID $SLURM_JOBID":                                   "1000000007 1000000007",
		"srun --jobid $SLURM_JOB_ID date -d $SLURM_JOB_ID -o %j":            "srun in 40: --jobid 40 date -d 1000000007 -o %j",
		"srun -J test -o %j.%%j.%3a.%t --error=%A_%J true":                  "srun in 40: -J test -o 1000000007.%%j.002.%t --error=1000000006_1000000007.%s true",
		"sbatch -o %j --export=A=$SLURM_JOB_ID -dafterok:1000000006_2":      "sbatch in 40: -o %j --export=A=1000000007 -dafterok:40",
		"squeue -j 3,$SLURM_JOB_ID,21000000007,1000000006_21":               "squeue in 40: -j 3,40,21000000007,1000000006_21",
		"sbatch --qos test --dependency afterany:$SLURM_JOB_ID --wrap true": "sbatch in 40: --qos test --dependency afterany:40 --wrap true",
		"echo '#SBATCH -d afterok:3:1000000007 # x' >next; sbatch next":     "sbatch in 40: --dependency=afterok:3:40 next",
		"echo '#SBATCH --dependency=afterok:1000000007' | sbatch -H":        "sbatch in 40: --dependency=afterok:40 -H",
		"echo '#SBATCH -d afterok:3' | { sbatch -H; cat; }":                 "sbatch in 40: -H",
		"squeue list; squeue fail || echo $?":                               "  1000000007 R\n 400 R\n5",
		"scancel $SLURM_JOB_ID.0 1000000006_3":                              "scancel in 40: 40.0 1000000006_3",
		"scancel --state=PENDING $SLURM_ARRAY_JOB_ID":                       "scancel in 40: --state=PENDING 1000000006",
		"scontrol requeue 1000000006_3":                                     "scontrol in 40: requeue 1000000006_3",
		"SLURM_JOB_ID=41 squeue -j 1000000007":                              "squeue in 41: -j 1000000007", // in a job that the task has submitted
		"set -eu; export SHELLOPTS; srun 'a  b' ''":                         "srun in 40: a  b ",
		"PATH=$PWD:$PATH; srun":                                             "srun in 40:",
	} {
		r, c, out := jobCommand(t, "40", script, map[string]string{FunctionsEnv: "srun"})
		if err := runJob(t.Context(), t, r, c); err != nil || out.String() != want+"\n" {
			t.Errorf("%s: got %q and %v, want %q", script, out, err, want)
		}
	}
}

func TestImitateJob_ChoosesTheID(t *testing.T) {
	for _, test := range []struct {
		workerJob string
		keys      map[string]string
		want      string
	}{
		{want: "1000000007 srun in none:"},
		{keys: map[string]string{NeedsJobEnv: "1"}, want: " srun in none:"},
		{workerJob: "40", keys: map[string]string{NeedsJobEnv: "1"}, want: "1000000007 srun in 40:"},
		{workerJob: "40", keys: map[string]string{"SLURM_JOB_ID": "77"}, want: "77 srun in 77:"},
		{workerJob: "40", keys: map[string]string{"SLURM_JOB_ID": "400003", JobIDEnv: ""}, want: "400003 srun in 40:"},
	} {
		r, c, out := jobCommand(t, test.workerJob, `echo "$SLURM_JOB_ID $(srun)"`, test.keys)
		if err := runJob(t.Context(), t, r, c); err != nil || out.String() != test.want+"\n" {
			t.Errorf("%+v: got %q and %v", test, out, err)
		}
	}
}

func TestImitateJob_KeepsTheIDOfASitesDirectory(t *testing.T) {
	for job, want := range map[string]string{"40": "40\n", "41": "1000000007\n"} {
		r, c, _ := jobCommand(t, job, "echo $SLURM_JOB_ID >id", map[string]string{JobPathsEnv: "/missing/ ${SITE}/job"})
		site := t.TempDir()
		c.Environment = append(c.Environment, "SITE="+site)
		if err := os.Mkdir(site+"/job40", 0o700); err != nil {
			t.Fatal(err)
		}

		err := runJob(t.Context(), t, r, c)
		if got, _ := os.ReadFile("id"); err != nil || string(got) != want || (c.Report.Warning != "") != (job == "40") {
			t.Errorf("job %s: got %q, the warning %q and %v", job, got, c.Report.Warning, err)
		}
	}
}

func TestImitateJob_NamesOneJobOfAnArray(t *testing.T) {
	r, c, out := jobCommand(t, "40", "scontrol update jobid=$SLURM_JOB_ID; srun --jobid=$SLURM_JOB_ID", nil)
	t.Setenv("SLURM_ARRAY_JOB_ID", "40")
	t.Setenv("SLURM_ARRAY_TASK_ID", "3")

	const want = "scontrol in 40: update jobid=40_3\nsrun in 40: --jobid=40\n"
	if err := runJob(t.Context(), t, r, c); err != nil || out.String() != want {
		t.Errorf("got %q and %v", out, err)
	}
}

func TestImitateJob_RequeuesByAGivenID(t *testing.T) {
	r, c, _ := jobCommand(t, "40", "scontrol requeue $SLURM_JOB_ID", map[string]string{"SLURM_JOB_ID": "77", JobIDEnv: "", RequeuesEnv: "1"})
	if err := runJob(t.Context(), t, r, c); !errors.Is(err, errRequeued) {
		t.Errorf("got %v", err)
	}
}

func TestImitateJob_ExplainsABypassedWrapper(t *testing.T) {
	r, c, _ := jobCommand(t, "40", "echo srun: Expired or invalid job $SLURM_JOB_ID >&2", nil)
	if err := runJob(t.Context(), t, r, c); err != nil || !strings.Contains(c.Report.Warning, "bypassed") {
		t.Errorf("got %q and %v", c.Report.Warning, err)
	}
}

func TestImitateJob_KeepsAnotherTaskProlog(t *testing.T) {
	r, c, out := jobCommand(t, "40", `"$SLURM_TASK_PROLOG"; sbatch --wrap true`, nil)
	if err := os.WriteFile("sbatch", []byte("#!/bin/sh\necho next job has $SLURM_TASK_PROLOG"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.Environment = append(c.Environment, "SLURM_TASK_PROLOG=squeue")

	const want = "squeue in 40:\nnext job has squeue\n"
	if err := runJob(t.Context(), t, r, c); err != nil || out.String() != want {
		t.Errorf("got %q and %v", out, err)
	}
}

func TestImitateJob_RestoresPathAfterALogin(t *testing.T) {
	for _, needsFile := range []string{"", "1"} {
		keys := map[string]string{ScriptEnv: "#!/bin/bash -l\n#SBATCH -J x\nexec srun", ScriptPathEnv: "job", NeedsFileEnv: needsFile}
		r, c, out := jobCommand(t, "40", "", keys)
		c.Args = []string{"/bin/bash", "-l", "job"}
		c.Environment = append(c.Environment, "HOME=.")
		if err := os.WriteFile(".bash_profile", []byte("PATH=$PWD:/usr/bin:/bin"), 0o600); err != nil {
			t.Fatal(err)
		}

		if err := r.ImitateJob(c, nil, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := c.UseStoredScript(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := r.Run(t.Context(), c); err != nil || !strings.HasSuffix(out.String(), "srun in 40:\n") {
			t.Errorf("got %q and %v", out, err)
		}
	}
}

func TestImitateJob_WrapsOnlyInstalledPrograms(t *testing.T) {
	var cache wrapperCache
	defer cache.close()
	t.Setenv("XDG_CACHE_HOME", os.DevNull) // it cannot be created

	if w, err := cache.get(t.TempDir(), false, false); w.dir != "" || err != nil {
		t.Fatalf("got %+v and %v", w, err)
	}

	for range 2 {
		w, err := cache.get(t.TempDir(), true, false)
		if files, _ := os.ReadDir(w.dir); err != nil || len(files) != 2 || files[1].Name() != "scontrol" {
			t.Fatalf("got %v and %v", files, err)
		}
		_ = os.RemoveAll(w.dir)
	}

	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	if w, err := cache.get("", true, true); err != nil || !strings.HasPrefix(w.dir, cache.temporary) {
		t.Errorf("for a sandbox, got %+v and %v", w, err)
	}
}

func TestImitateJob_StopsTheTaskThatAsks(t *testing.T) {
	for script, want := range map[string]string{
		"scontrol -Q requeue $SLURM_JOB_ID":                         "requeued",
		"scontrol requeue jobid=1000000006_2; sleep 1000":           "requeued",
		"setsid scontrol requeue $SLURM_JOB_ID; sleep 1000":         "requeued", // as from a step
		"scancel 12 $SLURM_JOB_ID; sleep 1000":                      "scancel: ",
		"trap 'exit 0' TERM; scancel -s 9 1000000006_2; sleep 1000": "scancel: ",
		"scontrol requeue 40; scancel 40; exit 3":                   "exit code 3", // the submitter's job
	} {
		r, c, _ := jobCommand(t, "40", script, nil)
		if err := runJob(t.Context(), t, r, c, "SLURM_JOB_ID=40"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", script, err, want)
		}
	}
}

func TestImitateJob_PausesTheLimitOfARequeuedTask(t *testing.T) {
	r, c, _ := jobCommand(t, "", "trap '' TERM; scontrol requeue; until [ -e paused ]; do sleep 0.05; done", nil)
	c.TimeLimit = onPause(func() { _ = os.WriteFile("paused", nil, 0o600) })

	ctx, cancel := context.WithTimeout(t.Context(), killWait/2)
	defer cancel()
	if err := runJob(ctx, t, r, c); !errors.Is(err, errRequeued) {
		t.Errorf("got %v", err)
	}
}

func TestImitateJob_SignalsTheScriptOrItsSteps(t *testing.T) {
	const step = `SLURM_JOB_ID=40 SLURMD_NODENAME=n SLURM_LOCALID=0 SLURM_STEP_ID=7 "$SLURM_TASK_PROLOG" | grep -c ID=1000000007; `
	const await = "touch ready; until [ -e calls ]; do sleep 0.05; done; cat calls"
	const trap = "trap 'echo script >calls' USR1; "
	t.Setenv("SLURMD_NODENAME", "n")

	for _, test := range []struct {
		signal, want string
		launcher     []string
	}{
		{signal: "B:USR1", want: "2\nscript\n"},
		{signal: "B:USR1", want: "2\nscript\n", launcher: []string{"sh", "-c", `"$@"; exit`, "sandbox"}},
		{signal: "SIGTERM@1000", want: "2\nscancel in 40: --quiet --signal=15 40.7\n"},
	} {
		if test.launcher != nil && runtime.GOOS != "linux" {
			continue
		}

		r, c, out := jobCommand(t, "40", trap+step+await, map[string]string{SignalEnv: test.signal})
		c.scriptArgs = c.Args
		c.Args = append(test.launcher, c.Args...)

		err := runJob(dueWhenReady{t.Context()}, t, r, c)
		if err != nil || out.String() != test.want {
			t.Errorf("%+v: got %q and %v", test, out, err)
		}
	}
}

// dueWhenReady reports that time is up once the script has installed its handler.
type dueWhenReady struct{ context.Context }

func (dueWhenReady) Deadline() (time.Time, bool) {
	_, err := os.Stat("ready")
	return time.Now(), err == nil
}

func TestTimeSignal_IsDueBeforeTheEarlierEnd(t *testing.T) {
	const margin = 2 * requestInterval
	for _, c := range []struct {
		signal              string
		limit, jobLeft, due time.Duration
		isEarly             bool
	}{
		{signal: "USR1"},
		{signal: "USR1", limit: time.Hour, jobLeft: 2 * time.Hour, due: 59*time.Minute - margin},
		{signal: "b:sigusr2@600", limit: time.Hour, jobLeft: 55 * time.Minute, due: 45*time.Minute - margin},
		{signal: "10@0", limit: time.Hour, jobLeft: 10 * time.Minute, due: 10*time.Minute - margin, isEarly: true},
		{signal: "TERM@120", jobLeft: time.Minute, due: 30 * time.Second},
		{signal: "TERM@120", limit: time.Minute, due: 15 * time.Second},
	} {
		s, ok := ParseTimeSignal(c.signal)
		if due, isEarly := s.dueAfter(c.limit, c.jobLeft); !ok || due != c.due || isEarly != c.isEarly {
			t.Errorf("%+v: got %v, %v, %v", c, ok, due, isEarly)
		}
	}

	for _, text := range []string{"", "B:", "USR3", "0", "65", "USR1@-1", "USR1@65536", "R:USR1"} {
		if s, ok := ParseTimeSignal(text); ok {
			t.Errorf("%q: got %+v", text, s)
		}
	}
}

func TestTimeSignal_PrecedesTheEndOfTheWorkersJob(t *testing.T) {
	r, c, _ := jobCommand(t, "40", "true", map[string]string{SignalEnv: "B:USR1@30"})
	c.Environment = append(c.Environment, "LEFT=10:00", "SQUEUE_FORMAT=x")
	if err := r.ImitateJob(c, nil, 0); err != nil {
		t.Fatal(err)
	}

	for ran, isDue := range map[time.Duration]bool{time.Hour: false, 2 * time.Hour: true} {
		start := time.Now().Add(-ran)
		w := &jobWatch{slurmJob: c.job, c: c, p: &running{startedAt: start, pid: -1}, askAt: start}
		ctx, cancel := context.WithDeadline(t.Context(), start.Add(24*time.Hour))
		defer cancel()

		w.sendTimeSignal(ctx)
		if isDue { // the last ten minutes pass
			w.p.startedAt = start.Add(-10 * time.Minute)
			w.sendTimeSignal(ctx)
		}

		if w.signalled != isDue || (len(w.warnings) > 0) != isDue {
			t.Errorf("after %v: signalled=%v, with the warnings %q", ran, w.signalled, w.warnings)
		}
	}
}

func TestRun_AppendsAndIgnoresEarlierOutput(t *testing.T) {
	r, c, _ := jobCommand(t, "", "echo new; exit 1", map[string]string{AppendEnv: "1"})
	c.Stdout, c.Stderr = "out", "err"
	for _, name := range []string{"out", "err"} {
		if err := os.WriteFile(name, []byte("old\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	err := runJob(t.Context(), t, r, c)
	if text, _ := os.ReadFile("out"); string(text) != "old\nnew\n" || err == nil || err.Error() != "exit code 1" {
		t.Errorf("got %q and %v", text, err)
	}
}
