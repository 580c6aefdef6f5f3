//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

// submitIn submits a batch from a project's directory, with additional environment variables.
func (u *backgroundUser) submitIn(dir string, environ []string, args ...string) result {
	u.t.Helper()
	return spawnChanged(u.t, func(cmd *exec.Cmd) {
		cmd.Dir = dir
		cmd.Env = append(cmd.Env, "HOME="+u.home, "GDASK_CLUSTER__HOST=127.0.0.1", "SLURM_CONF="+os.Getenv("SLURM_CONF"))
		cmd.Env = append(cmd.Env, environ...)
	}, append([]string{"submit", "background", "--wait"}, args...)...).result(u.t)
}

func (u *backgroundUser) wantRequests(want int) {
	u.t.Helper()
	if got, _ := os.ReadDir(filepath.Join(u.state, "batches", "requests")); len(got) != want {
		u.t.Errorf("stored requests: got %v, want %d", got, want)
	}
}

func TestBackgroundPools_Projects(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	a := t.TempDir()
	b := t.TempDir()
	u.submitIn(a, []string{"KEY=secret-of-a"}, "--", "true").want(t, exitOK)
	u.submitIn(b, []string{"DASK_TEMPORARY_DIRECTORY=" + b}, "--cluster=local", "-j1", "--", "true").want(t, exitOK)
	u.wantRequests(1)

	if text, _ := os.ReadFile(filepath.Join(u.state, "launch")); strings.Contains(string(text), "secret-of-a") {
		t.Error("the launch file has the first submitter's environment")
	}

	writeIn(t, a, "wide.yaml", "pools: {cpu: {n-workers: 1, threads-per-worker: 333}}")
	u.submitIn(a, nil, "--config=wide.yaml", "--name=wide", "--", "true").want(t, exitOK)
	spawn(t, "scale", u.cluster().Address, "cpu=1", "--wait").result(t).want(t, exitOK)
	u.submitIn(a, nil, "--name=next", "--threads=333", "--", "true").want(t, exitOK, "as configured in")
	if r := u.submitIn(b, nil, "--", "true"); r.code != exitOK || strings.Contains(r.err, "wide.yaml") {
		t.Errorf("another project's batch: %+v", r)
	}
	u.wantRequests(2)

	u.run("delete", "wide").want(t, exitOK)
	u.wantRequests(2)

	u.stop()
	u.run("delete", "next").want(t, exitOK)
	u.wantRequests(1)
}

func TestBackgroundPools_Flags(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	submit := func(args ...string) result {
		environ := []string{"GDASK_CLUSTER__N_WORKERS=1", "GDASK_CLUSTER__THREADS_PER_WORKER=2", "CUDA_VISIBLE_DEVICES=5"}
		return u.submitIn(u.home, environ, args...)
	}

	const rendezvous = "touch $GDASK_INDEX; until test -e 1 -a -e 2 -a -e 3 -a -e 4; do sleep 0.05; done"
	submit("-j4", "--array=1-4", "--", "sh", "-c", rendezvous).want(t, exitOK, "4 done")
	submit("--limit=4", "--array=1-4", "--", "true").want(t, exitOK, "use -j 4")

	submit("--gpus=1", "--", "sh", "-c", "echo device $CUDA_VISIBLE_DEVICES").want(t, exitOK, "device 5")
	submit("--gpus=1", "-j2", "--", "true").want(t, exitFailed, "lower -j")
	submit("--gpus=2", "--", "true").want(t, operate.ExitUsage, "shows 1 GPU")
	submit("--partition=main", "--", "true").want(t, operate.ExitUsage, "add --cluster slurm")
	submit("--sbatch=--qos=long", "--", "true").want(t, operate.ExitUsage, "add --cluster slurm")
	submit("--worker-class=missing", "--", "true").want(t, exitFailed, "missing")
}

func TestBackgroundPools_RetryKeepsSlurmRequest(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	u.run("submit", "--cluster=slurm", "--partition=missing", "--", "true").want(t, exitFailed, "--partition")
	u.run("submit", "--cluster=slurm", "--partition=short", "--time-limit=8h", "--", "true").want(t,
		exitFailed, "lower --time-limit")
	u.run("submit", "--cluster=slurm", "--name=heavy", "--time-limit=8h", "--account=physics", "--",
		"sh", "-c", `test -e runs && squeue -h -j "$SLURM_JOB_ID" -o '%l %a'`).want(t, exitOK)
	u.stop()

	script, awaitStart := u.gated()
	u.run("submit", "--name=local", "--", "sh", "-c", script).want(t, exitOK, "started a cluster with")
	awaitStart()

	u.run("retry", "heavy", "--wait").want(t, exitOK, "on slurm")
	u.run("output", "heavy").want(t, exitOK, "9:00:00 physics")
	u.run("submit", "--", "true").want(t, exitOK, "on slurm")

	writeIn(t, u.home, "open", "")
	u.run("wait", "local").want(t, exitOK)
	if runs, _ := os.ReadFile(filepath.Join(u.home, "runs")); len(runs) != 1 {
		t.Errorf("the local command ran %d times", len(runs))
	}
}

func TestBackgroundPools_EncryptLaterJobs(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	script, awaitStart := u.gated()
	u.run("submit", "--name=local", "--", "sh", "-c", script).want(t, exitOK)
	awaitStart()

	u.submitIn(u.home, []string{"GDASK_CLUSTER__HOST=127.0.0.2"}, "--cluster=slurm", "--", "true").want(t, exitOK)
	spawn(t, "workers", u.cluster().Address).result(t).want(t, exitOK, "tcp://", "tls://")

	writeIn(t, u.home, "open", "")
	u.run("wait", "local").want(t, exitOK)
}

func TestBackgroundPools_ShareMaximum(t *testing.T) {
	slurm := slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	script, awaitStart := u.gated()
	writeIn(t, u.home, "one.yaml", "pools: {cpu: {manager: slurm, n-workers: 1, threads-per-worker: 2}}")
	submit := func(flag, script string) result {
		return u.run("submit", "--config=one.yaml", "--partition=short", flag, "--", "sh", "-c", script)
	}

	submit("--threads=1", script).want(t, exitOK)
	submit("--threads=2", "true").want(t, exitOK)
	u.wantRequests(1)

	awaitStart()
	spawn(t, "workers", u.cluster().Address).result(t).want(t, exitOK, "\ncpu-0 ")

	slurm.Run("scontrol", "update", "partitionname=short", "state=drain")
	submit("--time-limit=1m", "true").want(t, exitOK, "will wait until Slurm")
	slurm.Run("scontrol", "update", "partitionname=short", "state=up")

	waiting := u.start("wait", "3")
	waiting.err.await(t, "maximum number of jobs", waiting.done)
	spawn(t, "adapt", u.cluster().Address, "cpu=0:2").result(t).want(t, exitOK)
	waiting.result(t).want(t, exitOK, "1 done")
}

func TestBackgroundPools_SlurmOutlivesDirectory(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	trial := t.TempDir()
	u.submitIn(trial, nil, "--cluster=slurm", "--", "true").want(t, exitOK)
	if err := os.RemoveAll(trial); err != nil {
		t.Fatal(err)
	}

	// The first batch shares the pool of the removed directory, and the second needs a new job.
	u.submitIn(u.home, nil, "--cluster=slurm", "--timeout=1m", "--", "true").want(t, exitOK)
	u.submitIn(u.home, nil, "--cluster=slurm", "--timeout=1m", "--threads=2", "--", "true").want(t, exitOK)
}

func TestBackgroundPools_SbatchOptions(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	writeIn(t, u.home, "slurm.yaml", "{cluster: {manager: slurm}, plugins: {cluster: {slurm: {config: {options: [--comment=configured]}}}}}")
	submit := func(flags ...string) result {
		const show = `squeue -h -j "$SLURM_JOB_ID" -o '<%k>'`
		return u.submitIn(u.home, nil, append(flags, "--config=slurm.yaml", "--", "sh", "-c", show)...)
	}

	submit("--sbatch=-Jname").want(t, operate.ExitUsage, "reserved by gdask")
	submit("--sbatch=qos=long").want(t, operate.ExitUsage, "not one sbatch option")
	submit("--sbatch=-pmain", "--partition=short").want(t, operate.ExitUsage, "conflicts")
	submit("--sbatch=--mem=100", "--memory=500MiB").want(t, exitFailed, "--mem=100 is less than a task needs")
	submit("--sbatch=--no-such-option").want(t, exitFailed, "--no-such-option")
	submit("--name=a", "--sbatch=--comment=one, two", "--sbatch", "--nice=1").want(t, exitOK, "<one, two>")
	submit().want(t, exitOK, "<configured>")
	u.stop()

	for _, c := range [][2]string{{"--all", "<one, two>"}, {"--sbatch=--comment=other", "<other>"}, {"--sbatch=", "<configured>"}} {
		u.run("retry", "a", "--all", "--wait", c[0]).want(t, exitOK)
		u.run("output", "a").want(t, exitOK, c[1])
	}
}
