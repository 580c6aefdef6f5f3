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
	"time"
)

func TestSubmit_RunsScriptAsSubmitted(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("", filepath.Base(u.state))
	gate, _ := u.gated()
	s.run("submit", "--name=gate", "--shell=sh", "--", gate).want(t, exitOK)

	thirdLine, err := exec.CommandContext(t.Context(), "bash", "-c", "#\n#\necho $LINENO").Output() // Bash 3.2 counts from 0
	if err != nil {
		t.Fatal(err)
	}

	const header = "#SBATCH -J x\n"
	for name, script := range map[string]string{
		"bash":  "#!/usr/bin/env bash\n" + header + `[[ ${BASH_SOURCE[0]} == "$0" ]] && echo "old ${0##*/} $1 $LINENO"; env | grep _SCRIPT=; true`,
		"stack": "#!/bin/bash\n" + header + `f() { echo "old ${0##*[/-]} ${FUNCNAME[1]} $LINENO"; }; f`,
		"sh":    "#!/bin/sh -eu\n" + header + `echo "old ${0##*/} $1"`,
		"other": "#!/usr/bin/awk -f\n" + header + `BEGIN { print "old other", ARGV[1] }`,
	} {
		writeIn(t, u.home, name, script)
		s.run("submit", "--name="+name, "--after=gate", "--sbatch-header", "--", name, "x").want(t, exitOK)
		writeIn(t, u.home, name, strings.ReplaceAll(script, "old", "new"))
	}
	s.run("submit", "--name=sh", "--after=gate", "--sbatch-header", "--", "sh", "x").want(t, exitOK)
	s.run("retry", "bash").want(t, exitOK, "bash has changed")

	writeIn(t, u.home, "open", "")
	for name, want := range map[string]string{
		"bash": "old bash x " + string(thirdLine), "stack": "old stack main 3\n", "sh": "new sh x\n", "other": "old other x\n",
	} {
		s.run("output", "--follow", name).wantOut(t, exitOK, want)
	}
	if copies, _ := filepath.Glob(filepath.Join(u.home, ".gdask-*")); copies != nil {
		t.Errorf("left %q", copies)
	}

	s.run("retry", "--all", "--wait", "bash", "--", "bash", "y").want(t, exitOK)
	writeIn(t, u.home, "bash", "#!/bin/sh\n#SBATCH -J y\necho third")
	s.run("retry", "--all", "--wait", "bash").want(t, exitOK)
	s.run("output", "bash").wantOut(t, exitOK, "new bash y "+string(thirdLine))
	s.run("retry", "--all", "--wait", "bash", "--", "bash").want(t, exitOK, "does not apply changed #SBATCH lines")
	s.run("output", "bash").wantOut(t, exitOK, "third\n")

	if r := s.run("retry", "--all", "--wait", "sh", "--", "stack"); strings.Contains(r.err, "#SBATCH") {
		t.Errorf("warned of an unchanged header: %s", r.err)
	}
	s.run("output", "sh").wantOut(t, exitOK, "new stack main 3\n")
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
		{header: "-c1", retry: "--threads=2 --memory=30MiB", want: "2 2 2 30 none"},
		{header: "-c2 --mem=20", retry: "--threads=1 --memory=0", want: "1 1 1 none none"},
		{header: "--mem-per-cpu=20", retry: "--threads=2", want: "2 2 2 none 10"},
		{header: "--mem=20", submit: "--env=SLURM_CPUS_PER_TASK=7", retry: "--threads=2 --env=SLURM_MEM_PER_NODE=9", want: "7 2 2 9 none"},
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
	s.run("submit", "--cluster=local", "--sbatch-header", "--wait", "--", "job").wantOut(t, exitOK, "a100:1 1\n")
	s.run("retry", "1", "--all", "--gpus=2", "--wait").want(t, exitOK)
	s.run("output", "1").wantOut(t, exitOK, "a100:2 2\n")
}

func TestSubmit_JobEndsWithTheTimeLimit(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session(fmt.Sprint("SLURM_JOB_ID=7 SLURM_JOB_END_TIME=", time.Now().Add(48*time.Hour).Unix()), filepath.Base(u.state)+"@7")
	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH --time=3:30:00\necho $(((SLURM_JOB_END_TIME - $(date +%s)) / 3600))")
	s.run("submit", "--sbatch-header", "--wait", "--", "job").wantOut(t, exitOK, "3\n")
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

func TestSubmit_ScriptOfAnotherLanguageKeepsItsName(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	writeIn(t, u.home, "job.pl", "#!/usr/bin/env perl\n#SBATCH -J x\nprint $0 =~ s{.*/}{}r; open(F, '>>', $0); print F '#';")
	u.run("submit", "--wait", "--sbatch-header", "--", "job.pl").wantOut(t, exitOK, "job.pl", "job.pl changed while it ran")
	u.run("batches", "1", "--json").want(t, exitOK, "job.pl changed while it ran")
}

func TestSubmit_RequeueHeaderKeepsLiveOutput(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("", filepath.Base(u.state))
	writeIn(t, u.home, "job", "#!/bin/sh\n#SBATCH --requeue\necho started; until [ -e open ]; do sleep 0.05; done")
	p := s.start("submit", "--wait", "--sbatch-header", "--", "job")
	p.out.await(t, "started", p.done)

	writeIn(t, u.home, "open", "")
	p.result(t).wantOut(t, exitOK, "started\n")
}

func TestSubmit_ScriptRequeuesItself(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	s := u.session("", filepath.Base(u.state))
	if err := os.WriteFile(filepath.Join(u.home, "slurm"), []byte("#!/bin/sh\necho Invalid job id specified for job $2 >&2"), 0o700); err != nil {
		t.Fatal(err)
	}

	const id = `"${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID"`
	for _, c := range []struct {
		shell, request, out string
		code                int
	}{
		{shell: "/usr/bin/env bash", request: "PATH=/usr/bin:/bin; scontrol requeue " + id, out: "1\n"},
		{shell: "/bin/sh", request: "echo first; scontrol requeue $SLURM_JOB_ID; sleep 1000", out: "1\n"},
		{shell: "/bin/sh", request: "./slurm requeue " + id, code: 1},
	} {
		writeIn(t, u.home, "job", "#!"+c.shell+"\n#SBATCH -a 5\nif [ $GDASK_ATTEMPT = 1 ]; then "+c.request+"; exit 0; fi\necho $SLURM_RESTART_COUNT")
		s.run("submit", "--wait", "--sbatch-header", "--", "job").wantOut(t, c.code, c.out)
	}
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
