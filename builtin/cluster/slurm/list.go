package slurm

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// slurmJob is a job as listed by Slurm.
type slurmJob struct {
	cluster  string // "" for the default cluster
	number   string // such as 12, or 12_3 in an array
	name     string
	pool, id string // gdask IDs; "" if not submitted by gdask
	state    string // such as PENDING
	reason   string // such as Resources
	host     string
	exit     exit      // exit status of the script
	end      time.Time // actual or scheduled end time; zero if unknown

	ownNumber string    // its SLURM_JOB_ID, which in an array differs from number
	start     time.Time // actual or expected; zero if unknown
	isHeld    bool
	tag       string // see Script.Submit
}

// fields is the squeue output format. The name and the comment come last because they may contain any character.
const fields = "JobArrayID:|,State:|,exit_code:|,EndTime:|,BatchHost:|,Reason:|,JobID:|,StartTime:|,PriorityLong:|,Name:|,Comment"

// listJobs returns all of the user's jobs known to Slurm, oldest first. Slurm forgets a
// job a few minutes after it finishes.
func (c *config) listJobs(ctx context.Context) ([]slurmJob, error) {
	clusters := c.clusters()
	args := []string{
		"--all", // includes hidden partitions
		"--array", "--states=all", "--user=" + strconv.Itoa(os.Getuid()), "--Format=" + fields + ":|",
	}
	if clusters == "" {
		args = append(args, "--noheader") // with clusters, the headers are needed for the cluster names
	}

	out, err := run(ctx, c.queryEnvironment(clusters), "squeue", args...)
	if err != nil {
		return nil, err
	}

	var jobs []slurmJob
	cluster := clusters
	for line := range strings.Lines(out) {
		if name, ok := strings.CutPrefix(line, "CLUSTER: "); ok {
			cluster = strings.TrimSpace(name)
		} else if j, ok := parseJob(line); ok {
			j.cluster = cluster
			jobs = append(jobs, j)
		}
	}

	slices.SortStableFunc(jobs, func(a, b slurmJob) int { return cmp.Compare(a.arrayNumber(), b.arrayNumber()) })
	return jobs, nil
}

func parseJob(line string) (slurmJob, bool) {
	f := strings.SplitN(strings.TrimSpace(line), "|", 11)
	if len(f) < 11 || f[0] == "" || f[0][0] < '0' || f[0][0] > '9' {
		return slurmJob{}, false // header line
	}

	state, _, _ := strings.Cut(f[1], " ") // sacct prints CANCELLED by 1000
	j := slurmJob{number: f[0], state: state, exit: parseExit(f[2]), end: parseTime(f[3]), host: f[4], reason: f[5]}
	j.ownNumber = f[6]
	j.start = parseTime(f[7])
	j.isHeld = state == "PENDING" && f[8] == "0"
	if j.host == "n/a" || j.host == "None assigned" {
		j.host = ""
	}
	if strings.Contains(f[10], TagPrefix) {
		j.tag = tagSyntax().FindString(f[10])
	}

	j.setName(f[9])
	return j, true
}

func (j *slurmJob) setName(name string) {
	_, index, _ := strings.Cut(j.number, "_")
	j.name = name
	j.pool, j.id = parseName(name, index)
}

// parseTime returns the zero time for text such as NONE or N/A.
func parseTime(text string) time.Time {
	if seconds, err := strconv.ParseInt(text, 10, 64); err == nil {
		return time.Unix(seconds, 0)
	}
	return time.Time{}
}

// arrayNumber returns the Slurm ID of the job or its array. IDs increase with submission order.
func (j slurmJob) arrayNumber() int {
	text, _, _ := strings.Cut(j.number, "_")
	n, _ := strconv.Atoi(text)
	return n
}

// arrayID returns the ID of the job or its array as sbatch prints it.
func (j slurmJob) arrayID() string {
	if j.cluster != "" {
		return strconv.Itoa(j.arrayNumber()) + ";" + j.cluster
	}
	return strconv.Itoa(j.arrayNumber())
}

// completingTime is how long a COMPLETING job is still reported as running. Its process
// may just have received SIGTERM, and Slurm does not report the cause yet. After that,
// the node is being cleaned up, which can take a long time.
const completingTime = 15 * time.Second

// jobStatus converts a Slurm job's state to a job status.
func (j slurmJob) jobStatus(now time.Time) clustermanager.JobStatus {
	s := clustermanager.JobStatus{ID: j.id, Host: j.host}
	switch j.state {
	case "PENDING", "CONFIGURING", "REQUEUED", "REQUEUE_FED", "REQUEUE_HOLD", "RESV_DEL_HOLD", "SPECIAL_EXIT":
		s.State = clustermanager.Queued
		s.Reason = j.describe(cmp.Or(j.knownReason(), j.state))
		reason, _, _ := strings.Cut(j.reason, ",") // node names may follow
		if hint := hints[reason]; hint != "" {
			s.Reason += ": " + hint
		}
		return s
	case "COMPLETING", "STAGE_OUT":
		if now.Before(j.end.Add(completingTime)) {
			break
		}
		fallthrough
	case "BOOT_FAIL", "CANCELLED", "COMPLETED", "DEADLINE", "FAILED", "LAUNCH_FAILED",
		"NODE_FAIL", "OUT_OF_MEMORY", "PREEMPTED", "REVOKED", "TIMEOUT":
		s.State = clustermanager.Ended
		s.Cause, s.ExitCode, s.Reason = j.cause()
		s.Reason = j.describe(s.Reason)
		return s
	}

	// Unknown states count as running, so that a worker is replaced only if it has definitely exited.
	s.State = clustermanager.Running
	s.Reason = j.describe(j.state)
	if j.state == "RUNNING" {
		s.Deadline = j.end
		s.Reason = "Slurm job " + j.number
	}

	return s
}

// describe prefixes text with the Slurm job ID, for use with other Slurm commands.
func (j slurmJob) describe(text string) string { return "Slurm job " + j.number + ": " + text }

// knownReason returns the job's reason, or "" if Slurm reports none.
func (j slurmJob) knownReason() string {
	if j.reason == "None" {
		return ""
	}
	return j.reason
}

// hints holds hints for pending reasons that require user action.
var hints = map[string]string{
	"BadConstraints":     "no node satisfies the job's requirements; change constraint or options",
	"JobHeldAdmin":       "held by an administrator",
	"JobHeldUser":        "held by a user; run \"scontrol release\" to release it",
	"PartitionConfig":    "the partition does not allow this job; request fewer threads or less memory, or choose another partition",
	"PartitionDown":      "the partition is unavailable; choose another partition or wait until it is up",
	"PartitionInactive":  "the partition is unavailable; choose another partition or wait until it is up",
	"PartitionNodeLimit": "the partition does not allow this job; choose another partition",
	"PartitionTimeLimit": "the time limit exceeds the partition's maximum; lower the workers' time limit or choose another partition",
	"ReqNodeNotAvail": "nodes are down or reserved, for example for maintenance; wait, or lower the workers' " +
		"time limit so that they finish before the reservation",
	"QOSMaxWallDurationPerJobLimit": "the time limit exceeds the QOS maximum; lower the workers' time limit",
}
