package slurm

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// endPollInterval limits the load on the controller from clusters whose job has no script to watch, as under salloc.
const endPollInterval = 15 * time.Second

// AwaitEnd returns true once the job that this process was started in has ended. Slurm kills neither what an salloc
// shell leaves behind, nor daemons at sites without cgroups. It returns false outside a job, or when ctx is done.
func AwaitEnd(ctx context.Context) bool {
	job := os.Getenv("SLURM_JOB_ID")
	if job == "" || os.Getenv("SLURM_JOB_NODELIST") == "" {
		return false
	}

	script := os.Getenv("SLURM_TASK_PID")
	for delay := time.Second; wait.Sleep(ctx, delay) == nil; {
		if _, err := os.Stat("/proc/" + script); script != "" && err == nil {
			continue
		}

		out, _ := run(ctx, new(config).queryEnvironment(""), "squeue", "--noheader", "--format=%A", "--jobs="+job,
			"--states=CG,CD,CA,F,TO,NF,PR,OOM,DL,PD") // a requeued job is pending; an error proves nothing
		if slices.Contains(strings.Fields(out), job) {
			return true
		}
		delay = min(2*delay, endPollInterval)
	}
	return false
}

// HasEnded reports whether another job of this user is known to be over. It is false outside Slurm's jobs.
func HasEnded(ctx context.Context, getenv func(name string) string, job string) bool {
	own := getenv("SLURM_JOB_ID")
	if own == "" || job == "" {
		return false
	}

	out, err := run(ctx, new(config).queryEnvironment(""), "squeue", "--noheader", "--all", "--format=%A", "--user="+strconv.Itoa(os.Getuid()))
	jobs := strings.Fields(out)
	return err == nil && slices.Contains(jobs, own) && !slices.Contains(jobs, job)
}
