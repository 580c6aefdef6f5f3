package schedulerfile

import (
	"os"
	"strings"
)

// Origin says where a published scheduler runs and how long it lasts, so that commands can
// choose among several.
type Origin struct {
	Host string `json:"host,omitempty"`
	Job  string `json:"job,omitempty"` // see CurrentJob

	// InProgram reports that the scheduler exits with a user's program.
	InProgram bool `json:"in_program,omitempty"`
}

// CurrentJob returns the ID of the batch system's job that this process belongs to, or "".
func CurrentJob(getenv func(name string) string) string {
	for _, name := range []string{"SLURM_JOB_ID", "PBS_JOBID"} {
		if id := getenv(name); id != "" {
			return id
		}
	}

	// In these systems, the elements of an array share a job ID.
	switch {
	case getenv("LSB_JOBID") != "":
		return getenv("LSB_JOBID") + "." + getenv("LSB_JOBINDEX")
	case getenv("SGE_TASK_ID") != "" && getenv("JOB_ID") != "":
		return strings.TrimSuffix(getenv("JOB_ID")+"."+getenv("SGE_TASK_ID"), ".undefined")
	}
	return ""
}

// CurrentOrigin returns the host and job of this process.
func CurrentOrigin(getenv func(name string) string) Origin {
	host, _ := os.Hostname() // fails only on a broken system, which then counts as one unnamed host
	return Origin{Host: host, Job: CurrentJob(getenv)}
}
