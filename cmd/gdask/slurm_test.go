//go:build unix

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestSlurm_ShowsPendingWorkers(t *testing.T) {
	slurmtest.Start(t, 1)
	file := write(t, "cluster.yaml", "cluster: {manager: slurm, n-workers: 3}\nplugins: {cluster: {slurm: {config: {partition: closed}}}}\n")
	r := begin(t, environ(t), "--config", file, "--dashboard-address=none")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "3, waiting for slurm to start them")
	command(t, environ(t), "status", address).want(t, exitOK, "3 queued (Slurm job ",
		"PartitionDown: the partition is unavailable; choose another partition")
	command(t, environ(t), "explain", address).want(t, exitOK, "3 queued (Slurm job ")
	r.close(t)
}

// inAllocation runs a Bash script in a job of three nodes, in which gdask is a function.
func inAllocation(t *testing.T, script string) result {
	t.Helper()
	env, job := jobScript(t, script)
	r, _ := runInProject(t, env, "salloc --quiet --nodes=3 --ntasks=6 bash "+job)
	return r
}

// jobScript returns the environment and the file for such a script.
func jobScript(t *testing.T, script string) (env []string, path string) {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	home := t.TempDir()
	env = environ(t, commandEnv+"=1", "SELF="+self, "HOME="+home, "GDASK_CLUSTER__HOST=127.0.0.1", "SLURM_CONF="+os.Getenv("SLURM_CONF"))
	return env, writeIn(t, home, "job.sh", `#!/bin/bash
gdask() { "$SELF" "$@"; }
trap 'gdask stop background >/dev/null 2>&1; find "$HOME" -name cluster.lock -exec flock -w 60 {} true ";"' EXIT
`+script)
}

func TestSlurm_FillsAllocation(t *testing.T) {
	slurmtest.Start(t, 3)
	testprofile.EnablePolicies(t) // the last worker to join must steal its tasks

	// Each task waits for all others, so they must run at the same time.
	r := inAllocation(t, `
gdask submit --cluster slurm-allocation --array 1-6 --wait --timeout 1m --shell=bash -- \
  'touch {}.on; until [ $(ls *.on | wc -l) = 6 ]; do sleep 0.1; done; srun --overlap -N1 -n1 -w $SLURMD_NODENAME printenv SLURMD_NODENAME' | sort
squeue --noheader | wc -l
gdask stop background >/dev/null
gdask run --cluster slurm-allocation --no-dashboard -- "$SELF" workers --json | grep -c '"address"'`)
	r.wantOut(t, exitOK, "node1\nnode1\nnode2\nnode2\nnode3\nnode3\n1\n3\n")
	if strings.Contains(r.err, "only one machine") {
		t.Errorf("got %s", r.err)
	}
}

func TestSlurm_NextAllocationResumes(t *testing.T) {
	slurmtest.Start(t, 3)

	// The first job leaves its cluster behind, since salloc runs the script outside Slurm's control.
	home := "export HOME=" + t.TempDir() + `; cd; submit() {
  gdask submit --cluster slurm-allocation --name night "$@" --shell=sh -- 'until [ -e go ]; do sleep 0.1; done; echo done'
}
`
	inAllocation(t, home+"trap - EXIT; submit").want(t, exitOK)
	inAllocation(t, home+"touch go; submit --wait --timeout 1m").wantOut(t, exitOK, "done\n")
}

func TestSlurm_NextAllocationHasAllWorkers(t *testing.T) {
	slurmtest.Start(t, 3)

	// The workers get the signal that ends a job, and exit while their cluster is still running.
	home := "export HOME=" + t.TempDir() + `; cd; submit() {
  gdask submit --cluster slurm-allocation --name night "$@" --shell=sh -- 'until [ -e go ]; do sleep 0.1; done'
}
`
	inAllocation(t, home+`trap - EXIT; submit --array 1-6
until [ $(gdask workers | grep -c running) = 3 ]; do sleep 0.1; done
scancel --signal=TERM $SLURM_JOB_ID
while gdask workers | grep -q tls:; do sleep 0.1; done`).want(t, exitOK)
	inAllocation(t, home+"touch go; submit --array 1-6 --wait --timeout 30s").want(t, exitOK, "6 done")
}

func TestSlurm_WarnsOfUnusedNodes(t *testing.T) {
	slurmtest.Start(t, 3)

	r := inAllocation(t, `gdask submit background --wait -- true
gdask run --n-workers=1 --no-dashboard -- true
gdask run --cluster=local --no-dashboard -- true`)
	if n := strings.Count(r.err, "this Slurm job has 3 nodes, but gdask uses only one"); r.code != exitOK || n != 2 {
		t.Errorf("got %d warnings: %+v", n, r)
	}

	newBackgroundUser(t).run("submit", "--cluster=slurm-allocation", "--", "true").want(t, exitFailed, "run this inside sbatch or salloc")
}

func TestSlurm_SurvivesBrokenNode(t *testing.T) {
	slurmtest.Start(t, 3)
	u := newBackgroundUser(t)

	// Slurm prefers the first node, so the jobs of a small batch all start there.
	for _, flags := range [][]string{{"--array=1-2"}, {"--array=1-60", "-j6"}} {
		args := slices.Concat(flags, []string{"--cluster=slurm", "--retries=1", "--wait", "--shell=sh", "--", "[ $SLURMD_NODENAME != node1 ]"})
		u.run("submit", args...).want(t, exitOK)
	}
}

func TestSlurm_AvoidsNodeWhereJobsFail(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	writeIn(t, u.home, "slurm.yaml", `{cluster: {manager: slurm, adapt: "0:1"},
  plugins: {cluster: {slurm: {config: {prologue: ["[ $SLURMD_NODENAME != node1 ] || exit 1"]}}}}}`)
	u.run("submit", "--config=slurm.yaml", "--wait", "--", "printenv", "SLURMD_NODENAME").wantOut(t, exitOK, "node2\n")
}

func TestSubmit_ArrayMatchesSbatch(t *testing.T) {
	slurmtest.Start(t, 1)
	u := newBackgroundUser(t)

	const job = `#!/bin/bash
scratch=scratch/$SLURM_JOB_ID
mkdir -p "$scratch"
echo "$SLURM_ARRAY_TASK_ID of $SLURM_ARRAY_TASK_COUNT" >"$scratch/input"
touch "$SLURM_ARRAY_TASK_ID.on"
until [ -e 4.on ] && [ -e 7.on ]; do sleep 0.1; done
mv "$scratch/input" "$SLURM_ARRAY_TASK_ID.out"
rmdir "$scratch"
`
	path := writeIn(t, u.home, "job.sh", job)
	_, want := runInProject(t, os.Environ(), "sbatch --wait --quiet --array=4-8:3 --mem=100 --output=/dev/null "+path)

	u.run("submit", "--array=4-8:3", "-j2", "--wait", "--sbatch-header", "--", path).want(t, exitOK)
	for _, name := range []string{"4.out", "7.out"} {
		if got, _ := os.ReadFile(filepath.Join(u.home, name)); len(got) == 0 || string(got) != want[name] {
			t.Errorf("%s has %q, and under sbatch %q", name, got, want[name])
		}
	}
}
