//go:build unix

package main

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

// onLoginNode runs a Bash script next to a Slurm cluster. It has the function submit for job scripts, and crash, which
// kills the background cluster.
func onLoginNode(t *testing.T, script string) result {
	t.Helper()

	env, job := jobScript(t, `export GDASK_PLUGINS__CLUSTER__SLURM__CONFIG__POLL_INTERVAL=200ms
submit() { gdask submit --cluster slurm --sbatch-header --timeout 2m "$@"; }
crash() { kill -9 $(sed 's/.*"pid":\([0-9]*\).*/\1/' "$HOME"/.local/state/gdask/background/*/cluster.json); }
drain() { while squeue --noheader | grep -q .; do sleep 0.1; done; }
`+script)

	r, _ := runInProject(t, env, "bash "+job)
	return r
}

func TestSbatch_RetryKeepsArraySizeAndLogs(t *testing.T) {
	slurmtest.Start(t, 2)

	onLoginNode(t, `cat >job.sh <<'END'
#!/bin/bash
#SBATCH --array=1-4%2 --output=fit-%a.out --comment=mine
echo "$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_TASK_COUNT $(squeue -h -j ${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID -o %k)" | tee -a runs
[ $SLURM_ARRAY_TASK_ID != 3 ] || [ -e fixed ] || { echo broken; exit 7; }
END
submit --name fit --retries 1 --wait -- job.sh >/dev/null; echo $?
printf '#!/bin/sh\necho merged $(wc -l <runs)\n' >merge.sh
submit --name merge --after fit -- merge.sh
echo exit 9 >>job.sh; touch fixed
submit --name fit -- job.sh; echo $?
gdask retry fit --wait >&2 && gdask output fit && gdask output merge --follow`).
		wantOut(t, exitOK, "6\n2\n1\n1/4 mine\n2/4 mine\n3/4 mine\n4/4 mine\nmerged 6\n",
			"exit code 7: broken", "gdask retry fit -- /bin/bash ", "attempt 1: exit code 7", ".fit-3.out.attempt-2\n3/4 mine\nbroken\n")
}

func TestSbatch_RunsJobForEachItem(t *testing.T) {
	slurmtest.Start(t, 2)

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH --ntasks=2 --export=SLURM_CONF --quiet\nsrun /bin/echo "$1" $A $(umask)\n' >job.sh
gdask submit --wait -- true
umask 027
submit --wait -j 1 --env A=x{#} --stdout 'logs/{}.log' -- job.sh {} ::: a 'b c'; ls logs`).
		wantOut(t, exitOK, "a x1 0027\na x1 0027\nb c x2 0027\nb c x2 0027\na.log\nb c.log\n")
}

func TestSbatch_RefusalNamesPlainBatchThatWorks(t *testing.T) {
	slurmtest.Start(t, 1, "MaxArraySize=3")

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH --array=1-4%%1\necho $SLURM_ARRAY_TASK_ID\n' >job.sh
gdask submit --name first --wait -- true
submit --after first -- job.sh; echo $?
submit --wait -- job.sh 2>error; echo $?
gdask batches --json | grep -c '"number"'
eval "$(sed -n 's/.*submit a plain batch: //p' error)"`).wantOut(t, exitOK, "2\n2\n1\n1\n2\n3\n4\n", "Invalid job array specification")
}

func TestSbatch_SubmitsOnceAcrossCrash(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH --array=1-2\necho $SLURM_ARRAY_TASK_ID >>runs\n' >job.sh
mkdir site; printf '#!/bin/sh\necho call >>calls; %s "$@"; kill -9 $PPID\n' "$(command -v sbatch)" >site/sbatch; chmod +x site/sbatch
PATH=$PWD/site:$PATH submit --wait -- job.sh
sort runs; cat calls; squeue --noheader`).wantOut(t, exitOK, "1\n2\ncall\n")
}

func TestSbatch_UnobservedOutcomeIsNotDone(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\nuntil [ -e go ]; do sleep 0.1; done; echo ran >>runs\n' >job.sh
mkdir site; printf '#!/bin/sh\n[ -e %s/forget ] || exec %s "$@"\n' "$PWD" "$(command -v squeue)" >site/squeue; chmod +x site/squeue
PATH=$PWD/site:$PATH submit --name a --retries 2 -- job.sh
crash; touch go; drain; touch forget
gdask wait a >&2; echo $?; cat runs`).wantOut(t, exitOK, "1\n1\nran\n", "outcome unknown")
}

func TestSbatch_CancelAndStopEndTheJobs(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH --array=1-4\ntrap "exit 0" TERM; touch $SLURM_ARRAY_TASK_ID.on; sleep 600 & wait\n' >job.sh
printf '#!/bin/sh\n#SBATCH --hold\ntrue\n' >held.sh
submit --name a -- job.sh
until [ -e 1.on ]; do sleep 0.1; done
gdask status background --json | tr -d ' \n' | grep -o '"work":{"tasks":[0-9]*'
gdask cancel a --task 1,4 >&2; squeue --noheader --array --states=pending,running --format=%K | sort | xargs
crash; gdask cancel a >&2; drain
submit -- held.sh; squeue --noheader --format=%r | cut -c1-7
gdask stop background >&2; drain
gdask wait a | head -1`).wantOut(t, exitOK, "1\n\"work\":{\"tasks\":4\n2 3\n2\nJobHeld\nbatch 1 (a): 0 done, 4 cancelled\n")
}

func TestSbatch_RefusesToSkipConfiguration(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\necho $SLURM_JOB_PARTITION\n' >job.sh
echo 'plugins: {cluster: {slurm: {config: {partition: short}}}}' >a.yaml
echo 'plugins: {cluster: {slurm: {config: {prologue: [hostname]}}}}' >b.yaml
submit --wait --config a.yaml -- job.sh
submit --config b.yaml -- job.sh || submit --worker-class wrap -- job.sh || submit --priority 1 -- job.sh || echo refused`).
		wantOut(t, exitOK, "short\nrefused\n", "prologue runs only before workers", "skip the worker class wrap", "cannot have --priority")
}

func TestSbatch_RefusedRetryChangesNothing(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH -c2 --mem-per-cpu=20 -o %%N.log\necho $SLURM_MEM_PER_CPU; [ -e fixed ]\n' >job.sh
submit --name a --wait -- job.sh
gdask retry a --partition none; echo $?
touch fixed; gdask retry a --memory 100MiB --wait >&2 && gdask output a`).wantOut(t, exitOK, "20\n2\n50\n", "invalid partition")
}

func TestSbatch_OutputIsNotAnotherBatchs(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH -o log\necho $1; sleep 1\n' >job.sh
for cluster in slurm local; do
  for word in a b; do gdask submit --cluster $cluster --sbatch-header --name $cluster$word --wait -- job.sh $word; done
  gdask output ${cluster}a; echo $?; gdask output ${cluster}b
done`).wantOut(t, exitOK, "a\nb\n1\nb\na\nb\n1\nb\n", "(slurmb) has written to", "(localb) has written to")
}

func TestSbatch_RequeuedJobIsOneAttempt(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\ntrap "exit 0" TERM\n[ -e on ] && echo finished || { touch on; sleep 600 & wait; }\n' >job.sh
submit --name a -- job.sh >/dev/null
until [ -e on ]; do sleep 0.1; done
job=$(squeue --noheader --format=%i); scontrol requeue $job
until squeue --noheader --states=pending | grep -q .; do sleep 0.1; done
crash; gdask wait a --timeout 2s >&2; echo $?
scontrol update jobid=$job starttime=now; gdask output a --follow | tail -1`).wantOut(t, exitOK, "4\nfinished\n")
}

func TestSbatch_OutputIsIncompleteIfElementsOverwriteOneLog(t *testing.T) {
	slurmtest.Start(t, 1)

	onLoginNode(t, `printf '#!/bin/sh\n#SBATCH -a 1-2%%1 -o log\necho $SLURM_ARRAY_TASK_ID; sleep 1\n' >job.sh
submit --name a --wait -- job.sh >&2; echo $?
gdask output a; echo $?
for name in b c; do submit --name $name --sbatch=--open-mode=append --wait -- job.sh >&2; done
gdask output b | xargs; echo ${PIPESTATUS[0]}`).wantOut(t, exitOK, "0\n2\n1\n2 1 2 1 2\n0\n", "one has overwritten the other")
}
