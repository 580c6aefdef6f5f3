package worker

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// isJobScript reports whether a command is from gdask submit --sbatch-header.
func isJobScript(cmd *command.Command) bool {
	return cmd.Env["ENVIRONMENT"] == "BATCH" && cmd.Env["SLURM_JOB_NAME"] != ""
}

// addJobVariables adds what sbatch would tell a job script about this run to env. An empty value means that
// the variable must be unset. It returns the number of CPUs that the script may use.
func addJobVariables(env map[string]string, run *exec.Run, cmd *command.Command, timeLimit time.Duration) (cpus int) {
	if item := run.Item(); item != nil && item.Attempt > 1 {
		env["SLURM_RESTART_COUNT"] = strconv.Itoa(item.Attempt - 1)
	}

	// A retry or an admission plugin may have changed the reservation since the spec was written.
	threads := run.ThreadCount()
	mebibytes := int(Task{run: run}.Memory() >> 20)
	devices := 0
	if item := run.Item(); item != nil && item.OwnGPUs {
		devices = int(run.Resource(gpus.Resource))
	}

	// A script with --exclusive gets all of the node's CPUs.
	cpus = threads
	if onNode, err := strconv.Atoi(os.Getenv("SLURM_CPUS_ON_NODE")); err == nil && cmd.Env["SLURM_CPUS_ON_NODE"] == "" {
		cpus = onNode
	}

	for name := range strings.FieldsSeq(cmd.Env[command.ReservedEnv]) {
		submitted := cmd.Env[name]
		switch {
		case name == "SLURM_CPUS_PER_TASK" && submitted == "" && threads == 1:
			env[name] = ""
		case strings.HasSuffix(name, "_NODELIST"):
			env[name] = os.Getenv("SLURMD_NODENAME")
		case name == "SLURM_TASKS_PER_NODE":
			env[name] = strconv.Itoa(max(cpus/threads, 1))
		case strings.Contains(name, "CPUS"):
			env[name] = strconv.Itoa(threads)
		case name == "SLURM_MEM_PER_NODE" && mebibytes+len(submitted) > 0:
			env[name] = formatAmount("", mebibytes)
		case name == "SLURM_MEM_PER_CPU":
			env[name] = formatAmount("", mebibytes/threads)
		case strings.Contains(name, "GPUS") && devices+len(submitted) > 0:
			model := submitted[:strings.LastIndexByte(submitted, ':')+1]
			env[name] = formatAmount(model, devices)
		}
	}

	// Slurm 23.02 added this. Scripts compute from it how much time they have left.
	const endTime = "SLURM_JOB_END_TIME"
	if end, err := strconv.ParseInt(os.Getenv(endTime), 10, 64); err == nil && timeLimit > 0 && cmd.Env[endTime] == "" {
		env[endTime] = strconv.FormatInt(min(end, time.Now().Add(timeLimit).Unix()), 10)
	}
	return cpus
}

func formatAmount(prefix string, n int) string {
	if n == 0 {
		return ""
	}
	return prefix + strconv.Itoa(n)
}

// completeJobScript adds what sbatch says about the node to a job script's environment. It removes the empty variables of
// addJobVariables, and the requests of the worker's job that contradict the script's, since srun would refuse to have both.
func completeJobScript(cmd *command.Command, added map[string]string) {
	has := func(name string) bool { return cmd.Env[name]+added[name] != "" }
	hasMemory := has("SLURM_MEM_PER_NODE") || has("SLURM_MEM_PER_CPU")

	cmd.Environment = slices.DeleteFunc(cmd.Environment, func(entry string) bool {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, "SLURM_") {
			return false
		}
		if _, isAdded := added[name]; isAdded {
			return value == ""
		}
		return !has(name) && (name == "SLURM_TRES_PER_TASK" || (hasMemory && strings.HasPrefix(name, "SLURM_MEM_PER_")))
	})

	host, _ := os.Hostname()
	cmd.Environment = process.WithDefaults(cmd.Environment, map[string]string{
		"HOSTNAME": host, "SLURMD_NODENAME": host, "SLURM_JOB_NODELIST": host, "SLURM_NODELIST": host,
		"SLURM_PROCID": "0", "SLURM_LOCALID": "0", "SLURM_NODEID": "0", "TMPDIR": "/tmp",
	})
}
