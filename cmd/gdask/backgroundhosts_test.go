//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// loginSession is a login or job of a backgroundUser, with its own background cluster.
type loginSession struct {
	backgroundUser
	variable string
}

func (u *backgroundUser) session(variable, directory string) *loginSession {
	s := &loginSession{backgroundUser: *u, variable: variable}
	s.state = filepath.Join(filepath.Dir(u.state), directory)
	u.t.Cleanup(s.stop)
	return s
}

func (u *backgroundUser) job(id string) *loginSession {
	return u.session("SLURM_JOB_ID="+id, filepath.Base(u.state)+"@"+id)
}

func (s *loginSession) run(verb string, args ...string) result {
	s.t.Helper()
	return spawnChanged(s.t, func(cmd *exec.Cmd) {
		cmd.Dir = s.home
		cmd.Env = append(cmd.Env, "HOME="+s.home)
		cmd.Env = append(cmd.Env, strings.Fields(s.variable)...)
	}, append([]string{verb, "background"}, args...)...).result(s.t)
}

func TestBackgroundCluster_OnePerJob(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	first := u.job("101")
	second := u.job("102")
	first.run("submit", "--wait", "--", "printenv", "SLURM_JOB_ID").wantOut(t, exitOK, "101\n")
	second.run("submit", "--wait", "--", "printenv", "SLURM_JOB_ID").wantOut(t, exitOK, "102\n")

	second.run("stop").want(t, exitOK)
	second.awaitExit()
	if first.cluster().Pid == 0 {
		t.Error("one job stopped the cluster of another")
	}
}

func TestBackgroundCluster_LaterJobResumes(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	first := u.job("201")
	second := u.session("SLURM_JOB_ID=202", filepath.Base(first.state))
	third := u.session("SLURM_JOB_ID=203", filepath.Base(first.state))
	gate, awaitStart := u.gated()
	args := []string{
		"--name=long", "--limit=1", "--shell", "--",
		"if [ {} = 2 ]; then " + gate + "; fi; echo $SLURM_JOB_ID", ":::", "1", "2",
	}

	first.run("submit", args...).want(t, exitOK)
	awaitStart()
	second.run("submit", args...).want(t, exitFailed, "in job 201", "still running")

	first.kill()
	first.awaitExit()
	u.run("wait", "long").want(t, exitFailed, "run the command in a job")

	second.run("submit", args...).want(t, exitOK, "already exists")
	second.run("batches", "1").want(t, exitOK, "long")
	awaitStart()
	first.kill()
	first.awaitExit()

	writeIn(t, u.home, "open", "")
	third.run("wait", "long").want(t, exitOK, "2 done")
	u.run("output", "long", "2").wantOut(t, exitOK, "203\n")
}

func TestBackgroundCluster_NameFromAnotherHost(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	other := u.session("GDASK_BACKGROUND_HOST=login1", "login1")
	args := []string{"--name=scans", "--wait", "--shell", "--", "echo ran | tee -a runs"}
	other.run("submit", args...).want(t, exitOK)
	other.stop()

	u.run("submit", args...).want(t, exitFailed, "on login1", "GDASK_BACKGROUND_HOST=login1")
	u.run("retry", "scans").want(t, exitFailed, "on login1")
	u.run("output", "scans").wantOut(t, exitOK, "ran\n", "on login1")
	u.run("wait", "scans").want(t, exitOK, "1 done")
	if runs, err := os.ReadFile(filepath.Join(u.home, "runs")); string(runs) != "ran\n" {
		t.Errorf("runs: %q, %v", runs, err)
	}

	u.run("submit", append([]string{"--dir", t.TempDir()}, args...)...).want(t, exitOK, "from another directory")
}

func TestSubmit_AvoidsClusterOfProgram(t *testing.T) {
	t.Parallel()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	// The job hides the clusters of other tests.
	job := newBackgroundUser(t).job("301")
	script := `unset GDASK_SCHEDULER_ADDRESS DASK_SCHEDULER_ADDRESS GDASK_SCHEDULER_FILE; "$0" submit -- echo kept`
	spawnChanged(t, func(cmd *exec.Cmd) {
		cmd.Env = append(cmd.Env, "HOME="+job.home, job.variable)
	}, "run", "--n-workers=1", "--no-dashboard", "--", "sh", "-c", script, self).result(t).want(t, exitOK)

	job.run("output", "1", "--follow").wantOut(t, exitOK, "kept\n")
}

func TestSubmit_NameFromAnotherHostBesideCluster(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	other := u.session("GDASK_BACKGROUND_HOST=login1", "login1")
	other.run("submit", "--name=elsewhere", "--wait", "--", "true").want(t, exitOK)
	other.stop()

	inJob := func(cmd *exec.Cmd) { // the job hides the clusters of other tests
		cmd.Dir = u.home
		cmd.Env = append(cmd.Env, "HOME="+u.home, "SLURM_JOB_ID=401")
	}
	cluster := spawnChanged(t, inJob, "--no-processes", "--no-dashboard")
	cluster.out.await(t, "Scheduler at:", cluster.done)

	spawnChanged(t, inJob, "submit", "--name=elsewhere", "--", "true").result(t).want(t, exitFailed, "on login1")
}

func TestBackgroundCluster_ArrayJobsHaveTheirOwnBatches(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	for _, c := range []struct{ job, index, owner string }{{"601", "1", "601"}, {"602", "2", "602"}, {"603", "1", "601"}} {
		s := u.session("SLURM_JOB_ID="+c.job+" SLURM_ARRAY_TASK_ID="+c.index, filepath.Base(u.state)+"@"+c.owner)
		s.run("submit", "--name=part", "--wait", "--", "printenv", "SLURM_JOB_ID").wantOut(t, exitOK, c.owner+"\n")
	}

	// Earlier releases wrote no link for the index.
	links, _ := filepath.Glob(filepath.Join(filepath.Dir(u.state), ".names", "*.1"))
	if len(links) != 1 || os.Remove(links[0]) != nil {
		t.Fatalf("cannot remove %q", links)
	}
	s := u.session("SLURM_JOB_ID=604 SLURM_ARRAY_TASK_ID=1", filepath.Base(u.state)+"@601")
	s.run("submit", "--name=part", "--wait", "--", "printenv", "SLURM_JOB_ID").wantOut(t, exitOK, "601\n")
}

func TestSubmit_PlainArrayHasOwnJobIDsWithoutSlurm(t *testing.T) {
	t.Parallel()

	r := newBackgroundUser(t).run("submit", "--array=1-2", "--wait", "--shell", "--", "echo $((SLURM_JOB_ID - SLURM_ARRAY_JOB_ID))")
	if ids := strings.Fields(r.out); len(ids) != 2 || ids[0] == ids[1] {
		t.Errorf("got %+v", r)
	}
}

func TestSubmit_ArrayIDIsUniqueAndStable(t *testing.T) {
	t.Parallel()

	submit := func(job *loginSession, array string) string {
		r := job.run("submit", "--name=ids", "--array="+array, "--wait", "--", "printenv", "SLURM_JOB_ID", "SLURM_ARRAY_JOB_ID")
		r.want(t, exitOK, "701\n")
		return r.out
	}

	job := newBackgroundUser(t).job("701")
	first := submit(job, "1")
	if extended := submit(job, "1-2"); extended != first+first {
		t.Errorf("got %q, and then %q", first, extended)
	}
	if other := submit(newBackgroundUser(t).job("701"), "1"); other == first {
		t.Errorf("two clusters have %q", first)
	}
}

func TestBackgroundCluster_ArrayJobIsToldHowToContinueABatch(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	submit := func(variables, owner string) result {
		s := u.session(variables, filepath.Base(u.state)+"@"+owner)
		return s.run("submit", "--name=chain", "--wait", "--", "printenv", "SLURM_JOB_ID")
	}

	submit("SLURM_JOB_ID=611 SLURM_ARRAY_TASK_ID=1", "611").wantOut(t, exitOK, "611\n")
	submit("SLURM_JOB_ID=612 SLURM_ARRAY_TASK_ID=2", "612").wantOut(t, exitOK, "612\n", "in job 611", "env -u SLURM_ARRAY_TASK_ID")
	submit("SLURM_JOB_ID=613", "612").wantOut(t, exitOK, "612\n", "already exists")
}
