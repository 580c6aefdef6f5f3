//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
)

func TestSubmit_RunsScriptAsSubmitted(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("", filepath.Base(u.state))
	gate, _ := u.gated()
	s.run("submit", "--name=gate", "--shell=sh", "--", gate).want(t, exitOK)

	const header = "#SBATCH -J x\n"
	for name, script := range map[string]string{
		"bash":  "#!/usr/bin/env bash\n" + header + `[[ $0 -ef bash ]] || echo "old ${0##*/} $1"; echo "$0" >copy`,
		"other": "#!/usr/bin/awk -f\n" + header + `BEGIN { print "old other", ARGV[1] }`,
	} {
		writeIn(t, u.home, name, script)
		s.run("submit", "--name="+name, "--after=gate", "--sbatch-header", "--", name, "x").want(t, exitOK)
		writeIn(t, u.home, name, strings.ReplaceAll(script, "old", "new"))
	}
	s.run("submit", "--name=bash", "--after=gate", "--sbatch-header", "--", "bash", "x").want(t, exitFailed, "the text of", "gdask retry bash -- ")
	s.run("retry", "bash").want(t, exitOK, "bash has changed")

	writeIn(t, u.home, "open", "")
	s.run("output", "--follow", "bash").wantOut(t, exitOK, "old bash x\n")
	s.run("output", "--follow", "other").wantOut(t, exitOK, "old other x\n")

	copied, _ := os.ReadFile(filepath.Join(u.home, "copy"))
	if _, err := os.Stat(filepath.Dir(strings.TrimSpace(string(copied)))); !os.IsNotExist(err) {
		t.Errorf("the copy %q is left: %v", copied, err)
	}

	s.run("retry", "--all", "--wait", "bash", "--", "bash", "y").want(t, exitOK)
	writeIn(t, u.home, "bash", "#!/bin/sh\n#SBATCH -J y\necho third")
	s.run("retry", "--all", "--wait", "bash", "--env=A=1").want(t, exitOK)
	s.run("output", "bash").wantOut(t, exitOK, "new bash y\n")
	s.run("retry", "--all", "--wait", "bash", "--", "bash").want(t, exitOK, "does not apply changed #SBATCH lines")
	s.run("output", "bash").wantOut(t, exitOK, "third\n")
}

func TestSubmit_ScriptHasOwnIDAndLog(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	writeIn(t, u.home, "job", `#!/bin/sh
#SBATCH --array=4-8:4
mkdir $SLURM_JOB_ID
echo first
echo "$SLURM_ARRAY_TASK_ID of $SLURM_ARRAY_TASK_COUNT" >>slurm-${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID.out
echo last >&2`)

	u.run("submit", "--wait", "--sbatch-header", "--", "job").wantOut(t, exitOK, "first\n4 of 2\nlast\nfirst\n8 of 2\nlast\n")
}

func TestSubmit_CallOfSlurmFailsScript(t *testing.T) {
	t.Parallel()

	calls := map[string]string{"srun true || :; touch continued": "called srun", "x=$(squeue); touch continued": "called squeue"}
	if path, err := exec.LookPath("squeue"); err == nil {
		calls[path+" || :"] = "called one of Slurm's commands"
	}

	u := newBackgroundUser(t)
	for call, want := range calls {
		writeIn(t, u.home, "job", "#!/bin/sh\n"+call)
		u.run("submit", "--wait", "--sbatch-header", "--", "job").want(t, exitFailed, want, "--cluster slurm")
	}
	if _, err := os.Stat(filepath.Join(u.home, "continued")); err == nil {
		t.Error("the script has continued after the call")
	}
}

func TestSubmit_RefusesScriptInAllocation(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH --array=1-2\ntrue")
	u.session("SLURM_JOB_ID=7", filepath.Base(u.state)+"@7").run("submit", "--sbatch-header", "--", "job").
		want(t, exitUsage, "--cluster slurm", "--array 1-2 -- /bin/sh ")
}

func TestSubmit_RefusesEditedScript(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	submit := func(items ...string) result {
		return u.run("submit", append([]string{"--name=p", "--wait", "--", "./price", "{}", ":::"}, items...)...)
	}

	writeIn(t, u.home, "price", "#!/bin/sh\n[ $1 = 1 ] && echo old")
	submit("1", "2").wantOut(t, operate.ExitTasksFailed, "old\n")
	writeIn(t, u.home, "price", "#!/bin/sh\necho new")
	submit("1", "2", "3").wantOut(t, exitFailed, "", "`gdask retry p`")

	u.run("retry", "p", "--wait").want(t, exitOK)
	submit("1", "2", "3").wantOut(t, exitOK, "old\nnew\nnew\n")
}

func TestOutput_HasEveryAttempt(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	const script = `echo row$GDASK_ATTEMPT; [ $GDASK_ATTEMPT != 1 ] || seq 300000; [ $GDASK_ATTEMPT = 2 ]`
	u.run("submit", "--wait", "--retries=1", "--shell", "--", script).wantOut(t, exitOK, "row2\n")
	u.run("submit", "--wait", "--retries=1", "--stdout=out/rows", "--shell", "--", strings.Replace(script, "300000", "1", 1)).wantOut(t, exitOK, "")
	u.stop()

	u.run("output", "1").wantOut(t, exitOK, "row2\n", "attempt 1: exit code 1\nrow1\n1\n", "\n150000\n", "\n300000\n")
	u.run("output", "2").wantOut(t, exitOK, "", ".rows.attempt-1\nrow1\n")

	type task struct {
		Stdout  string
		Earlier []struct{ Stdout string } `json:"earlier_attempts"`
	}
	if got := decodeResult[[]task](t, u.run("output", "2", "--json")); len(got) != 1 || fmt.Sprint(got[0].Earlier) != "[{row1\n1\n}]" {
		t.Errorf("got %+v", got)
	}

	text, _ := os.ReadFile(filepath.Join(u.home, "out/rows"))
	if visible, _ := filepath.Glob(filepath.Join(u.home, "out/[^.]*")); string(text) != "row2\n" || len(visible) != 1 {
		t.Errorf("got %q in %q", text, visible)
	}
}

func TestRetry_StoresScriptOnlyIfSubmitDid(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("", filepath.Base(u.state))
	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH -J x\necho old")
	s.run("submit", "--name=plain", "--wait", "--", "true").want(t, exitOK)
	s.run("retry", "--all", "--wait", "plain", "--", "./job").want(t, exitOK)

	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH -J x\necho new")
	s.run("retry", "--all", "--wait", "plain").want(t, exitOK)
	s.run("output", "plain").wantOut(t, exitOK, "new\n")
}

func TestRetry_ChangesSlurmVariables(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	const body = "\necho $SLURM_CPUS_PER_TASK $SLURM_CPUS_ON_NODE $SLURM_JOB_CPUS_PER_NODE ${SLURM_MEM_PER_NODE-none} ${SLURM_MEM_PER_CPU-none}"
	for _, c := range []struct{ header, submit, retry, want string }{
		{header: "-c1", retry: "--threads=2 --memory=30MiB", want: "2 2 2 30 15"},
		{header: "-c2 --mem=20", retry: "--threads=1 --memory=0", want: "1 1 1 none none"},
		{header: "--mem-per-cpu=20", retry: "--threads=2", want: "2 2 2 20 10"},
		{header: "--mem=20", submit: "--env=SLURM_CPUS_PER_TASK=7", retry: "--threads=2 --env=SLURM_MEM_PER_NODE=9", want: "7 2 2 9 10"},
	} {
		writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH "+c.header+body)
		r := u.run("submit", strings.Fields("-j2 --sbatch-header "+c.submit+" -- job")...)
		number := strings.TrimSpace(r.out)
		u.run("wait", number).want(t, exitOK)
		u.run("retry", strings.Fields(number+" --all --wait "+c.retry)...).want(t, exitOK)
		u.run("output", number).wantOut(t, exitOK, c.want+"\n")
	}
}

func TestRetry_ChangesGPUVariables(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("CUDA_VISIBLE_DEVICES=GPU-retry-a,GPU-retry-b", filepath.Base(u.state))
	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH --gpus=a100:1\necho $SLURM_GPUS $SLURM_GPUS_ON_NODE")
	s.run("submit", "--cluster=local", "--sbatch-header", "--wait", "--", "job").wantOut(t, exitOK, "1 1\n")
	s.run("retry", "1", "--all", "--gpus=2", "--wait").want(t, exitOK)
	s.run("output", "1").wantOut(t, exitOK, "2 2\n")
}

func TestSubmit_SweepIsNoDuplicate(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("DASK_ROOT_CONFIG=/none", filepath.Base(u.state)) // the same for all commands
	gate, _ := u.gated()
	for _, value := range []string{"1", "2", "2"} {
		previous, _ := os.ReadFile(filepath.Join(u.home, "job"))
		writeIn(t, u.home, "job", gate+"; echo "+value)
		r := s.run("submit", "--", "sh", "job")
		if strings.Contains(r.err, "identical") != strings.HasSuffix(string(previous), value) {
			t.Errorf("after %q: %s", previous, r.err)
		}
	}
}

func TestSubmit_PrintsLogOfRunningScript(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("", filepath.Base(u.state))
	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH --requeue\necho started; until [ -e open ]; do sleep 0.05; done")
	p := s.start("submit", "--wait", "--sbatch-header", "--", "job")
	p.out.await(t, "started", p.done)

	writeIn(t, u.home, "open", "")
	p.result(t).wantOut(t, exitOK, "started\n")
}

func TestBackgroundCluster_LaterJobHasItsOwnEnvironment(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	dir := filepath.Base(u.state) + "@801"
	first := u.session("SLURM_JOB_ID=801 WORK=first OLD=1", dir)
	gate, awaitStart := u.gated()
	args := []string{"--shell=sh", "--", gate + "; echo $WORK$OLD"}

	first.run("submit", append([]string{"--name=a"}, args...)...).want(t, exitOK)
	first.run("submit", append([]string{"--name=b"}, args...)...).want(t, exitOK)
	awaitStart()
	first.kill()
	first.awaitExit()

	writeIn(t, u.home, "open", "")
	for _, name := range []string{"a", "b"} {
		second := u.session("SLURM_JOB_ID=802 WORK="+name, dir)
		second.run("submit", append([]string{"--wait", "--name=" + name}, args...)...).wantOut(t, exitOK, name+"\n")
	}
}

func TestBackgroundCluster_ReadsAllBatchesOfAName(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	for _, index := range []string{"10", "9"} {
		s := u.session("SLURM_JOB_ID=90"+index+" SLURM_ARRAY_TASK_ID="+index, filepath.Base(u.state)+"@90"+index)
		s.run("submit", "--name=parts", "--array="+index, "--wait", "--shell=sh", "--", "echo {}; [ {} = 9 ]")
		s.run("stop").want(t, exitOK)
		s.awaitExit()
	}

	s := u.session("", filepath.Base(u.state))
	s.run("output", "parts").wantOut(t, exitOK, "9\n10\n")
	if r := s.run("wait", "parts"); r.code != 1 || strings.Contains(r.err, "directories") {
		t.Errorf("got %+v", r)
	}

	var listed []struct {
		JobID string `json:"job_id"`
	}
	if err := json.Unmarshal([]byte(s.run("batches", "--json", "parts").out), &listed); err != nil || len(listed) != 2 {
		t.Fatalf("got %v, %v", listed, err)
	}
	s.run("batches", "parts").want(t, exitOK, "JOB ID", listed[0].JobID, listed[1].JobID)
	if listed[0].JobID == listed[1].JobID {
		t.Errorf("both have the ID %q", listed[0].JobID)
	}

	s.run("retry", "parts").want(t, exitFailed, "leaves out the other batches named parts")
}

func TestBackgroundCluster_WarnsOfNamesakesFromSeveralDirectories(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	for _, project := range []string{"1", "2"} {
		s := u.job("90" + project)
		s.variable += " HOME=" + u.home
		s.home = filepath.Join(u.home, project)
		if err := os.Mkdir(s.home, 0o700); err != nil {
			t.Fatal(err)
		}
		s.run("submit", "--name=fit", "--wait", "--", "echo", project).want(t, exitOK)
		s.run("stop").want(t, exitOK)
		s.awaitExit()
	}

	s := u.session("", filepath.Base(u.state))
	s.run("output", "fit").wantOut(t, exitOK, "1\n2\n", "fit from 2 directories")
	s.run("wait", "fit").want(t, exitOK, "fit from 2 directories")
}

func TestOutput_ShowsOldErrorsOnlyForOneTask(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	u.run("submit", "--array=1-2", "--retries=1", "--wait", "--shell", "--", "[ $GDASK_ATTEMPT = 2 ] || ls missing").want(t, exitOK)
	u.run("output", "1", "2").want(t, exitOK, "attempt 1: exit code", "missing")
	if r := u.run("output", "1"); r.code != exitOK || r.out+r.err != "" {
		t.Errorf("got %+v", r)
	}
}
