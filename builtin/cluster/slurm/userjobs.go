package slurm

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// A Site is a Slurm installation in which the jobs of [Script]s are observed and changed.
type Site struct {
	Environ  []string // for Slurm's commands
	Clusters string   // "" for the default cluster
}

// A Job is a job, or an element of an array, as Slurm reports it.
type Job struct {
	Name    string // such as 12, or 12_3 in an array
	ID      string // of the job or its array
	Cluster string
	Tag     string // see Script.Submit
	IsHeld  bool
	Problem string // why it may never start

	Host     string
	Started  time.Time // zero unless it is running or has run
	Duration time.Duration

	// These are set once nothing of the job is left, and Slurm will not requeue it.
	HasEnded     bool
	Failure      string // empty if it has succeeded
	ExitCode     int    // as in a shell
	WasCancelled bool

	ownNumber string
}

func (s Site) config() *config {
	c := &config{request: Request{Environ: slices.DeleteFunc(slices.Clone(s.Environ), func(entry string) bool {
		return strings.HasPrefix(entry, "SLURM_CLUSTERS=") || strings.HasPrefix(entry, "SBATCH_CLUSTERS=")
	})}}
	if s.Clusters != "" {
		c.Options = []string{"--clusters=" + s.Clusters}
	}
	return c
}

// Key is equal for sites that list the same jobs.
func (s Site) Key() string { return lookup(s.Environ, "SLURM_CONF") + "\x00" + s.Clusters }

func (s Site) run(ctx context.Context, name string, args ...string) (string, error) {
	return output(ctx, name, newCommand(ownDirectory(), s.config().queryEnvironment(s.Clusters), name, args...))
}

// List returns all of the user's jobs that Slurm knew at some time after since. It shares squeue calls with the managers.
func (s Site) List(ctx context.Context, since time.Time) ([]Job, error) {
	known := s.config().readQueue(ctx, time.Now, since.Before)
	jobs := make([]Job, len(known.jobs))
	for i, j := range known.jobs {
		jobs[i] = j.export(known.started)
	}
	return jobs, known.err
}

// Recall returns the accounting records of finished jobs and arrays. A site without accounting has none.
func (s Site) Recall(ctx context.Context, ids []string) (jobs []Job) {
	// The columns match squeue's, so that parseJob reads both.
	args := []string{
		"--noheader", "--parsable2", "--allocations", "--user=" + strconv.Itoa(os.Getuid()), "--jobs=" + strings.Join(ids, ","),
		"--format=JobID,State,ExitCode,End,NodeList,Reason,JobIDRaw,Start,Priority,JobName,Comment",
	}
	if s.Clusters != "" {
		args = append(args, "--clusters="+s.Clusters)
	}

	out, _ := s.run(ctx, "sacct", args...)
	for line := range strings.Lines(out) {
		if j, ok := parseJob(line); ok && j.export(j.end).HasEnded { // otherwise the record is outdated
			jobs = append(jobs, j.export(j.end))
		}
	}
	return jobs
}

var minJobAge = lazyregexp.New(`(?m)^MinJobAge\s*= (\d+)`)

// Retention returns how long Slurm lists a job after its end, or 0 if that is unlimited or unknown.
func (s Site) Retention(ctx context.Context) time.Duration {
	out, _ := s.run(ctx, "scontrol", "show", "config")
	if m := minJobAge().FindStringSubmatch(out); m != nil {
		seconds, _ := strconv.Atoi(m[1]) // 0 if it overflows
		return time.Duration(seconds) * time.Second
	}
	return 0
}

// SetComment replaces the comment of a job or array, and with it the tag.
func (s Site) SetComment(ctx context.Context, id, comment string) error {
	_, err := s.run(ctx, "scontrol", "update", "JobId="+id, "Comment="+comment)
	return err
}

// Release lets a held job start. Like Cancel, it takes a job, an array, or some of its elements, as in 12_[1-3,5].
func (s Site) Release(ctx context.Context, jobs string) error {
	_, err := s.run(ctx, "scontrol", "release", jobs)
	return err
}

// Cancel cancels jobs, and ignores finished ones.
func (s Site) Cancel(ctx context.Context, jobs string) error {
	_, err := s.run(ctx, "scancel", "--quiet", jobs)
	return err
}

func (j slurmJob) export(now time.Time) Job {
	name := strings.TrimSuffix(j.number, "+0") // the first component of a heterogeneous job runs the script
	id, _, _ := strings.Cut(name, "_")
	e := Job{Name: name, ID: id, Cluster: j.cluster, Tag: j.tag, IsHeld: j.isHeld, Host: j.host, ownNumber: j.ownNumber}

	s := j.jobStatus(now)
	if s.State == clustermanager.Queued {
		reason, _, _ := strings.Cut(j.reason, ",") // node names may follow
		if hints[reason] != "" || reason == "DependencyNeverSatisfied" {
			e.Problem = j.describe("pending with the reason " + reason)
		}
		return e
	}

	// A job that is completing may yet be requeued.
	e.HasEnded = s.State == clustermanager.Ended && j.state != "COMPLETING" && j.state != "STAGE_OUT"
	if j.host != "" {
		e.Started = j.start
		e.Duration = max(now.Sub(j.start), 0)
	}
	if e.HasEnded {
		e.Duration = max(j.end.Sub(j.start), 0)
		e.Failure, e.ExitCode = j.scriptFailure()
		e.WasCancelled = j.state == "CANCELLED"
	}
	return e
}

// scriptFailure describes the end of a job in the terms of a batch's other tasks.
func (j slurmJob) scriptFailure() (failure string, exitCode int) {
	exitCode = j.exit.code
	if j.exit.signal != 0 {
		exitCode = 128 + j.exit.signal
	}

	switch {
	case j.state == "COMPLETED" && exitCode == 0:
		return "", 0
	case j.state == "TIMEOUT":
		return "out of time", 124
	case j.state == "OUT_OF_MEMORY":
		return "out of memory", 137
	case j.state != "FAILED" && j.state != "COMPLETED":
		return "Slurm reports " + j.state, cmp.Or(exitCode, 1)
	case j.exit.signal == noOutput:
		return "cannot start", 126
	case j.exit.signal != 0:
		return fmt.Sprint("signal ", j.exit.signal), exitCode
	case exitCode == 0:
		return "Slurm reports FAILED, " + j.reason, 1
	}
	return fmt.Sprint("exit code ", exitCode), exitCode
}

// LastLogLine returns the last line of a log that is not blank, or why there is no log.
func LastLogLine(path string) string {
	info, err := os.Stat(path)
	if os.IsNotExist(err) && path != "" {
		return "there is no log " + path + "; its directory must exist on the nodes"
	}
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}

	lines, _ := lastLines(path, 100) // an unreadable log explains nothing
	text := strings.TrimSpace(strings.Join(lines, "\n"))
	return strings.ToValidUTF8(text[strings.LastIndexAny(text, "\r\n")+1:], "\uFFFD")
}
