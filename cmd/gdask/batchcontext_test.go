//go:build unix

package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

// submitAfter runs a script as a batch, from a shell that first runs setup.
func (u *backgroundUser) submitAfter(setup, script string, flags ...string) result {
	args := append([]string{"submit", "background", "--wait", "--config=context.yaml"}, flags...)
	return spawnChanged(u.t, func(cmd *exec.Cmd) {
		cmd.Dir = u.home
		cmd.Env = append(cmd.Env, "HOME="+u.home, "GDASK_CLUSTER__HOST=127.0.0.1", "SLURM_CONF="+os.Getenv("SLURM_CONF"))
		cmd.Args = append([]string{"sh", "-c", setup + `; exec "$0" "$@"`, cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
	}, append(args, "--", "sh", "-c", script)...).result(u.t)
}

func TestBatchContext_LocalWorkers(t *testing.T) {
	u := newBackgroundUser(t)
	writeIn(t, u.home, "context.yaml",
		"{cluster: {n-workers: 2, threads-per-worker: 1}, distributed: {worker: {resources: {GPU: 1}}}}")

	const show = `echo "<$KEY|$DISPLAY|$(umask)|$(ulimit -Sn)>"`
	u.submitAfter("export KEY=a DISPLAY=a; umask 027; ulimit -Sn 300", show).want(t, exitOK, "<a|a|0027|300>")
	u.submitAfter("unset KEY DISPLAY; umask 002; ulimit -Sn 400", show).want(t, exitOK, "<||0002|400>")

	u.submitAfter("unset OMP_NUM_THREADS", `echo "<$OMP_NUM_THREADS>"`, "--worker-class=threadpool").want(t, exitOK, "<1>")

	// Each task waits for the other to open the pipe.
	const meet = `if [ $GDASK_INDEX = 1 ]; then : <pipe; else : >pipe; fi; echo "<$CUDA_VISIBLE_DEVICES>"`
	u.submitAfter("mkfifo pipe; export CUDA_VISIBLE_DEVICES=GPU-$$-x,GPU-$$-y", meet, "--array=1-2", "--resources=GPU=1").
		want(t, exitOK, "-x>", "-y>")

	// The workers declare more GPUs than there are.
	u.submitAfter("export CUDA_VISIBLE_DEVICES=GPU-$$-x", meet, "--array=1-2", "--resources=GPU=1").want(t, exitOK, "-x>")
	u.submitAfter("export CUDA_VISIBLE_DEVICES=", "echo ran", "--resources=GPU=1").want(t, exitOK, "ran")
	u.submitAfter(":", "true", "--gpus=1", "--env=CUDA_VISIBLE_DEVICES=").want(t, 126, "lower --gpus")
}

func TestBatchContext_SlurmPrologue(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	writeIn(t, u.home, "context.yaml", `{cluster: {manager: slurm}, plugins: {cluster: {slurm: {config: {prologue:
  ["export CPATH=/module:$CPATH MODE=job", "ulimit -Sn 200"]}}}}}`)

	const show = `echo "<$KEY|$DISPLAY|$CPATH|$MODE|$(umask)|$(ulimit -Sn)>"`
	u.submitAfter("export KEY=a CPATH=/a MODE=a; umask 027", show).want(t, exitOK, "<a||/module:/a|job|0027|200>")
	u.submitAfter("unset KEY; export DISPLAY=b CPATH=/b; umask 002", show, "--env=MODE=flag").
		want(t, exitOK, "<||/module:/b|flag|0002|200>")
}

func TestBatchContext_OnlyGPUsOfJob(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	u.state += "@7" // a Slurm job has its own cluster, which the cleanup must stop
	writeIn(t, u.home, "context.yaml", "{cluster: {n-workers: 1}, distributed: {worker: {resources: {GPU: 1}}}}")

	const inJob = "export SLURM_JOB_ID=7; unset CUDA_VISIBLE_DEVICES"
	const show = `echo "<$CUDA_VISIBLE_DEVICES>"`
	u.submitAfter(inJob, show, "--gpus=1").want(t, 126, "Slurm job 7 has no GPU")
	u.submitAfter(inJob, show, "--gpus=1", "--env=CUDA_VISIBLE_DEVICES=0").want(t, 126, "Slurm job 7 has no GPU")
	u.submitAfter(inJob, show, "--resources=GPU=1").want(t, exitOK, "<>", "Slurm job 7 has no GPU")
}
