#!/bin/sh
# Slurm runs this before each process of a job step, and applies the lines that it prints.
if [ -n "${SLURM_GDASK_NEXT_PROLOG-}" ]; then
	"$SLURM_GDASK_NEXT_PROLOG" || exit
fi
[ "$SLURM_JOB_ID" = "${SLURM_GDASK_WORKER_JOB-}" ] || exit 0

# Slurm has reset the ID to that of the worker's job.
if [ -n "${SLURM_GDASK_TASK_JOB-}" ]; then
	echo "export SLURM_JOB_ID=$SLURM_GDASK_TASK_JOB"
	echo "export SLURM_JOBID=$SLURM_GDASK_TASK_JOB"
fi

# The script may have changed PATH, or srun --export may have dropped it.
case $PATH in "${0%/*}":*) ;; *) echo "export PATH=${0%/*}:$PATH" ;; esac

# The worker's job also has the steps of other tasks, which must not get this task's signals.
if [ "$SLURMD_NODENAME/$SLURM_LOCALID" = "${SLURM_GDASK_NODE-}/0" ]; then
	umask 077
	echo "step $SLURM_JOB_ID.$SLURM_STEP_ID" >>"$SLURM_GDASK_REQUESTS"
fi
exit 0
