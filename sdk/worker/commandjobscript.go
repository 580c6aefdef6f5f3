package worker

import (
	"os"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// jobVariables returns what sbatch would tell a job script about its node and its resources, or nil for another command.
// The spec cannot have these, since a retry or an admission plugin may change the reservation.
func jobVariables(run *exec.Run, cmd *command.Command) map[string]string {
	if cmd.Script == "" {
		return nil
	}

	variables := map[string]string{}
	set := func(names, value string) {
		for name := range strings.FieldsSeq(names) {
			variables[name] = value
		}
	}
	setAmount := func(names string, amount int) {
		if amount > 0 {
			set(names, strconv.Itoa(amount))
		}
	}

	host, _ := os.Hostname() // empty if unknown
	set("HOSTNAME SLURMD_NODENAME SLURM_JOB_NODELIST SLURM_NODELIST", host)
	set("SLURM_PROCID SLURM_LOCALID SLURM_NODEID", "0")
	set("SLURM_NTASKS SLURM_NPROCS SLURM_NNODES SLURM_JOB_NUM_NODES SLURM_TASKS_PER_NODE", "1")

	mebibytes := int(Task{run: run}.Memory() >> 20)
	setAmount("SLURM_CPUS_PER_TASK SLURM_CPUS_ON_NODE SLURM_JOB_CPUS_PER_NODE", run.ThreadCount())
	setAmount("SLURM_MEM_PER_NODE", mebibytes)
	setAmount("SLURM_MEM_PER_CPU", mebibytes/run.ThreadCount())
	if item := run.Item(); item != nil {
		setAmount("SLURM_RESTART_COUNT", item.Attempt-1)
	}
	if item := run.Item(); item != nil && item.OwnGPUs {
		setAmount("SLURM_GPUS SLURM_GPUS_ON_NODE SLURM_GPUS_PER_NODE SLURM_GPUS_PER_TASK", int(run.Resource(gpus.Resource)))
	}
	return variables
}
