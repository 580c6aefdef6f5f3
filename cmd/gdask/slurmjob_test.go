//go:build unix

package main

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

// inJob is like inAllocation, for a script that sbatch runs with the given options. Its stdout is that of all its jobs.
func inJob(t *testing.T, options, script string) result {
	t.Helper()
	env, job := jobScript(t, script)
	r, _ := runInProject(t, env, "sbatch --quiet --wait -o %j.out -e %j.err "+options+" "+job+"; s=$?; cat *.out; cat *.err >&2; exit $s")
	return r
}

// differences is a Bash function that prints the names in which two outputs of env differ, other than gdask's own.
const differences = `differences() {
  sort "$@" | uniq -u | cut -d= -f1 | sort -u |
    grep -Ev 'GDASK|^(_|SHLVL|PYTHONHASHSEED|MALLOC_.*|.*_NUM_THREADS|SLURM_TASK_PID)$' | xargs
}
`

func TestAllocation_EnvironmentMatchesSrun(t *testing.T) {
	slurmtest.Start(t, 3)

	r := inJob(t, "--nodes=3 --ntasks-per-node=1 --cpus-per-task=2 --mem-per-cpu=400 --array=7", differences+`
export TMPDIR=$HOME/scratch SLURM_TMPDIR="/it's local" DISPLAY=:9 SRUN_CPUS_PER_TASK=2 XDG_RUNTIME_DIR=/missing LC_ALL=C
mkdir $TMPDIR
gdask submit --cluster slurm-allocation --wait -- true
export LATER=1 DISPLAY=:10
gdask submit --cluster slurm-allocation --wait -- env >task
srun -N1 -n1 --overlap --cpu-bind=none --quiet -w $(sed -n 's/^SLURMD_NODENAME=//p' task) env >step
differences task step
sed -n 's/^PATH=[^:]*://p' task | grep -cxF "$PATH"`)
	r.wantOut(t, exitOK, "PATH SLURM_SRUN_COMM_PORT SLURM_STEPID SLURM_STEP_ID SLURM_STEP_LAUNCHER_PORT\n1\n")
}

func TestAllocation_TasksAndTheirStepsKeepEveryVariable(t *testing.T) {
	slurmtest.Start(t, 2)

	inJob(t, "--nodes=2", `module() { echo "$@" $(printenv my.option dir); }
export -f module
export dir=kept
env my.option=1 "$SELF" submit --cluster slurm-allocation --wait -- \
  bash -c 'module task; set -eu; export SHELLOPTS; srun --overlap -n1 bash -c "module step /bin/bas[h]"'
env my.option=2 "$SELF" run --cluster slurm-allocation --no-dashboard -- "$SELF" submit --wait -- bash -c 'module run'`).
		wantOut(t, exitOK, "task 1 kept\nstep /bin/bash 1 kept\nrun 2 kept\n")
}

func TestAllocation_NamesNodeThatGoesDown(t *testing.T) {
	slurmtest.Start(t, 3)

	r := inJob(t, "--nodes=3 --ntasks-per-node=2 --no-kill", `
gdask submit --cluster slurm-allocation --wait --timeout 1m --array 1-3 --threads 2 --shell=bash -- '
  touch $SLURMD_NODENAME.on
  until [ $(ls *.on | wc -l) = 3 ]; do sleep 0.1; done
  if mkdir down 2>/dev/null; then scontrol update nodename=node2 state=down reason=test; fi
  until grep -q "continuing without" log; do sleep 0.1; done
  echo {}' 2>log
cat log >&2`)
	r.wantOut(t, exitOK, "1\n2\n3\n", "continuing without node2", "node was lost")
}

func TestAllocation_StepsStayOnTheirNode(t *testing.T) {
	slurmtest.Start(t, 3)

	inJob(t, "--nodes=3 --ntasks-per-node=2", `cat >task.sh <<'END'
touch $1.on
until [ $(ls *.on | wc -l) = 3 ]; do sleep 0.1; done
for options in "" "-n 2" "-w node2 -n1" "-N3 -n3"; do srun --overlap -c1 $options printenv SLURMD_NODENAME | sort; done | xargs
END
gdask submit --cluster slurm-allocation --array 1-3 --threads 2 --wait --timeout 1m -- bash task.sh {} | sort | tr -d node`).
		wantOut(t, exitOK, "1 1 1 2 1 2 3\n2 2 2 2 1 2 3\n3 3 3 2 1 2 3\n")
}

func TestAllocation_WorkersDivideTheirNode(t *testing.T) {
	slurmtest.Start(t, 2)

	inJob(t, "--nodes=2 --ntasks=4 --mem=1000", `gdask run --cluster slurm-allocation --n-workers 3 --no-dashboard -- "$SELF" workers --json |
  grep -E '"(threads|memory_limit_bytes)"' | tr -dc '0-9\n' | sort -n | xargs`).wantOut(t, exitOK, "1 1 2 524288000 524288000 1048576000\n")
}

func TestAllocation_ContinuesWithoutBrokenNode(t *testing.T) {
	slurmtest.Start(t, 3)

	r := inJob(t, "--nodes=3", `printf '#!/bin/sh\ncase $SLURMD_NODENAME in $BROKEN) exit 9; esac\nexec "$SELF" "$@"\n' >start; chmod +x start
export GDASK_PLUGINS__CLUSTER__SLURM_ALLOCATION__CONFIG__EXECUTABLE=$PWD/start BROKEN=node2
gdask run --cluster slurm-allocation --no-dashboard -- "$SELF" workers --json | grep -c '"address": "tls'
gdask submit --cluster slurm-allocation --wait --timeout 1m --shell=sh -- 'until grep -q without log; do sleep 0.1; done' 2>log
cat log >&2
BROKEN=* gdask run --cluster slurm-allocation --no-dashboard -- true || echo failed`)

	r.wantOut(t, exitOK, "2\nfailed\n")
	if n := strings.Count(r.err, "continuing without node2"); n != 2 {
		t.Errorf("got %d warnings: %s", n, r.err)
	}
}

func TestAllocation_ClusterEndsWithJob(t *testing.T) {
	slurmtest.Start(t, 1)

	env, job := jobScript(t, "trap - EXIT; gdask submit -- sleep 600")
	r, _ := runInProject(t, env, "salloc --quiet bash "+job+`; flock -w 60 "$(find "$HOME" -name cluster.lock)" echo ended`)
	r.wantOut(t, exitOK, "1\nended\n", "so the job must wait for them")
}

func TestSlurm_RunsExitTrapOfPrologue(t *testing.T) {
	slurmtest.Start(t, 1)

	env, job := jobScript(t, `echo 'plugins: {cluster: {slurm: {config: {prologue: ["trap \"echo cleaned >log\" EXIT"]}}}}' >slurm.yaml
gdask submit --config slurm.yaml --cluster slurm --wait --timeout 1m -- test ! -e log && gdask stop background >&2
while squeue --noheader | grep -q .; do sleep 0.1; done
cat log`)

	r, _ := runInProject(t, env, "bash "+job)
	r.wantOut(t, exitOK, "cleaned\n")
}

func TestStop_OutsideJobNeedsAddress(t *testing.T) {
	env, job := jobScript(t, `SLURM_JOB_ID=801 gdask submit background --wait -- true
advice=$(gdask stop background 2>&1) || ${advice##*run: }`)

	r, _ := runInProject(t, env, "bash "+job)
	r.want(t, exitOK, "stopped background")
}

func TestAllocation_TemporaryDirectoryFollowsSubmitter(t *testing.T) {
	slurmtest.Start(t, 3)

	inAllocation(t, `unset TMPDIR
gdask submit --cluster slurm-allocation --wait -- printenv TMPDIR
TMPDIR=/var/tmp gdask submit --cluster slurm-allocation --wait -- printenv TMPDIR`).wantOut(t, exitOK, "/tmp\n/var/tmp\n")
}

func TestAllocation_StepsStayOnTheirNodeWithAnotherPath(t *testing.T) {
	slurmtest.Start(t, 2)

	inJob(t, "--nodes=2 --ntasks-per-node=2", `cat >task.sh <<'END'
touch $1.on
until [ $(ls *.on | wc -l) = 2 ]; do sleep 0.1; done
PATH=${PATH#*slurm-steps*:}
srun --overlap printenv SLURMD_NODENAME
END
gdask submit --cluster slurm-allocation --array 1-2 --threads 2 --wait --timeout 1m -- bash task.sh {} | sort`).wantOut(t, exitOK, "node1\nnode2\n")
}
