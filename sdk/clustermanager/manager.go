// Package clustermanager defines the API for writing cluster managers: plugins that start
// workers on a backend such as SSH hosts, a batch system or a cloud.
//
// A manager only starts, lists and cancels jobs. gdask decides how many jobs to run,
// tracks which workers join the scheduler, replaces workers that exit, and moves a
// worker's results elsewhere before cancelling its job.
//
// Workers connect to the scheduler themselves. By default the scheduler accepts only
// local connections, so users of a remote manager must set its host:
//
//	gdask --cluster=slurm --host=0.0.0.0
//
// Jobs then receive the token or certificates that they need to connect.
//
// For a step-by-step guide, see core/docs/plugins/write-a-cluster-manager.md.
package clustermanager

import (
	"context"
	"io"
	"time"
)

// A Manager starts jobs. Each job is one process that runs one worker.
//
// Its methods may be called concurrently, and their contexts have a deadline. A manager
// that runs jobs itself instead of using a batch system can embed a [JobTable], which
// provides every method except Submit.
//
// A manager may also implement [Checker], [Renderer], [LogReader], [Watcher],
// [OutputPrinter] and [Closer]. If one of those methods returns errors.ErrUnsupported,
// gdask treats it as not implemented.
//
// If List returns an error, gdask makes no changes. If gdask is killed, the plugin process exits,
// and workers exit once they time out trying to reach the scheduler.
//
// If List cannot find the earlier jobs after a restart from a journal, gdask keeps the workers that
// reconnect within five seconds and replaces the rest. An unlisted job that was still queued is not
// cancelled. Its worker exits if its name is taken.
//
// The conformance suite's jobs run a shell script instead of a worker, and must run on the local
// machine.
type Manager interface {
	// Submit starts jobs or queues them in a batch system, without waiting for their
	// workers.
	//
	// Submit must be idempotent, because gdask retries calls whose outcome is unknown. A
	// job whose ID was already submitted must not be started again, even if it has
	// finished. The earlier call may still be in progress, or may have gone to a previous
	// plugin process, so store the IDs in the backend itself, for example in job names.
	Submit(ctx context.Context, pool Pool, jobs []Job) error

	// List returns a pool's queued and running jobs. If possible, it also returns the
	// jobs that finished in the last few minutes, with their cause. A job missing from
	// the list is considered finished. A cluster that restarts from its journal adopts
	// the jobs that List finds from the earlier process.
	List(ctx context.Context, pool string) ([]JobStatus, error)

	// Cancel stops jobs with SIGTERM or the backend's equivalent, and kills them after
	// the grace period. It need not wait for them to exit. Finished or unknown jobs are
	// not an error. gdask calls Cancel again for jobs that keep running well past the
	// grace period.
	Cancel(ctx context.Context, pool string, ids []string, grace time.Duration) error
}

// Pool describes a group of identical jobs.
type Pool struct {
	// ID is unique across all pools and clusters. It contains only letters, digits and hyphens.
	ID string

	// Name is the user's name for the pool, or "" if the cluster has only one.
	Name string

	// Command is the command line for each job. The first element is the absolute path of
	// an executable on this machine. Other machines need the same file, for example on a
	// shared file system.
	Command []string

	// Env holds the environment variables that the command needs. Some are secret and
	// must not appear on a command line or in a file that other users can read. A value
	// can be up to 128 KiB and contain any character except NUL, including quotes and
	// spaces, so pass it through the environment instead of embedding it in a script.
	Env map[string]string

	// Threads and Memory (in bytes) are the resources that each worker uses. Memory is 0
	// if unknown. If the backend kills jobs that exceed a memory limit, request
	// [Pool.JobMemory] instead.
	Threads int
	Memory  int64

	// TimeLimit is how long a job may run; zero means no limit. Workers transfer their
	// results to other workers before it expires.
	TimeLimit time.Duration

	// AvoidHosts names the hosts on which workers or tasks have recently failed. It is a hint
	// for Submit, which should start the jobs elsewhere if it can.
	AvoidHosts []string
}

// JobMemory returns the memory that a job needs in bytes, rounded up to a whole MiB, or 0
// if Memory is unknown. It adds 10% to Memory, and at least 128 MiB. The headroom covers
// the job's other processes, and lets a worker near its limit react before the job is
// killed.
func (p Pool) JobMemory() int64 {
	if p.Memory <= 0 {
		return 0
	}

	const mebibyte = 1 << 20
	headroom := max(p.Memory/10, 128*mebibyte)
	mebibytes := (p.Memory + headroom + mebibyte - 1) / mebibyte
	return mebibytes * mebibyte
}

// Job is one process started by a manager.
type Job struct {
	// ID is unique within a pool. It contains only letters, digits and hyphens.
	ID string

	// Worker is the worker's name.
	Worker string

	// Env holds environment variables for this job, in addition to the pool's. None of
	// them are secret.
	Env map[string]string
}

// JobState is the lifecycle state of a job.
type JobState string

// Job states.
const (
	Queued   JobState = "queued"   // waiting for resources, possibly for days
	Starting JobState = "starting" // being prepared, for example by copying files
	Running  JobState = "running"  // the process is running
	Ended    JobState = "ended"
)

// JobStatus is a manager's report on a job. Only ID and State are required.
type JobStatus struct {
	ID    string
	State JobState

	// Reason is the backend's explanation of why the job is waiting or how it finished.
	Reason string

	// Cause is why the job finished, or "" if unknown.
	Cause Cause

	// ExitCode is the process's exit code if Cause is Failed.
	ExitCode int

	// Host is the host that runs the job, and Pid is its process ID there.
	Host string
	Pid  int

	// Deadline is when the backend will terminate the job. It is zero if there is no
	// known limit.
	Deadline time.Time
}

// Cause is the reason that a job finished.
type Cause string

// Causes. A worker's tasks are blamed for its exit only if the cause is Failed,
// OutOfMemory or unknown. They are never blamed if gdask cancelled the job, in which case
// the cause may also be Succeeded.
const (
	Succeeded   Cause = "succeeded" // exit code 0
	Cancelled   Cause = "cancelled" // by Cancel or by a user of the backend
	Failed      Cause = "failed"
	OutOfMemory Cause = "out-of-memory"
	TimeLimit   Cause = "time-limit"
	NodeLost    Cause = "node-lost"
	Preempted   Cause = "preempted"
)

// Checker is implemented by managers that can check whether the backend would accept a
// pool's jobs, without starting one. gdask calls Check when a pool starts, logs any error
// as a warning, and submits the jobs anyway. `gdask config check` treats the error as a
// configuration error unless it is a [Warning].
type Checker interface {
	Check(ctx context.Context, pool Pool) error
}

// Warning is a [Checker] error that does not require a configuration change: either the
// backend would accept the jobs, or it cannot be reached from this machine.
type Warning struct{ Err error }

func (w Warning) Error() string { return w.Err.Error() }

// Unwrap returns Err.
func (w Warning) Unwrap() error { return w.Err }

// Renderer is implemented by managers that can show what they would submit, such as a
// script or a manifest. The result must not contain secrets. gdask logs it at debug level
// when a pool starts.
type Renderer interface {
	Render(ctx context.Context, pool Pool, job Job) (string, error)
}

// LogReader is implemented by managers that can read job output, even for jobs whose
// workers never joined the scheduler.
type LogReader interface {
	// Logs returns the last lines of a job's output, oldest first.
	Logs(ctx context.Context, pool, id string, lines int) ([]string, error)
}

// Watcher is implemented by managers that can report job changes, for example with a
// [Notifier]. Other managers are polled every few seconds.
type Watcher interface {
	// Watch calls changed whenever the result of List may have changed, until ctx is
	// done. It must also call changed once at the start, to cover any earlier changes.
	Watch(ctx context.Context, changed func()) error
}

// OutputPrinter is implemented by managers that can stream job output to the user.
type OutputPrinter interface {
	// PrintTo sets the writer for job output. It is called once, before any other method.
	// Each Write must contain only whole lines, and may block. Lines from workers are
	// already prefixed with the worker's name.
	PrintTo(out io.Writer)
}

// Closer is implemented by managers that have resources to release. Close is called last,
// after all jobs have been cancelled, unless the cluster is suspended for a restart. Jobs
// that Close leaves running are then adopted by the next process, and others are replaced.
type Closer interface {
	Close(ctx context.Context) error
}
