package pool

import (
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/scaling"
)

// Event is an input to a pool's state machine.
type Event interface{ apply(p *Pool) }

// Scale sets the target number of workers. It also makes the pool retry after failures.
type Scale struct {
	Target scaling.Target

	// RemoveFirst names the workers to remove first when scaling down.
	RemoveFirst []string

	// DropResults stops workers without transferring their results, for when the whole
	// cluster scales to zero.
	DropResults bool

	// Automatic is set by adaptive scaling. Unlike manual scaling, it does not resume a
	// pool that paused after failures.
	Automatic bool

	// Reason records the requester or cause in the list of decisions.
	Reason string
}

// Revive makes the pool forget its failures, and resumes it if it is paused. Count is reported
// back as [State.Revivals].
type Revive struct{ Count int }

// Connected lists all workers connected to the scheduler, including those outside the pool.
type Connected struct{ Workers []Member }

// Member is a worker that is connected to the scheduler.
type Member struct {
	Name         string
	Address      string
	Pid          int
	Ready        bool // accepts tasks and data
	Preparing    bool // not connected yet: its nanny is setting up plugins, which can be slow
	MemoryLimit  int64
	Disconnected bool // its connection broke, and the scheduler is waiting for it
}

// Receiving signals that a worker's job is still receiving its Python environment, which can take
// longer than the join timeout.
type Receiving struct{ Name string }

// RetiredByClient names workers that the scheduler retired at a client's request. They
// are not replaced.
type RetiredByClient struct{ Names []string }

// JobsChanged signals that the manager's job list may have changed.
type JobsChanged struct{}

// Tick signals that the time returned by [Pool.Wake] has been reached.
type Tick struct{}

// Close stops all workers immediately and prevents new ones from starting.
type Close struct{ Grace time.Duration }

// The following events are action results. Each action produces exactly one.
type (
	// Submitted is the result of [Submit]. After an error, the jobs may or may not exist.
	Submitted struct{ Err error }

	// Listed is the result of [List].
	Listed struct {
		Jobs []clustermanager.JobStatus
		Err  error
	}

	// Cancelled is the result of [Cancel].
	Cancelled struct{ Err error }

	// Chosen is the result of [Choose]. Names is ordered with the cheapest worker to
	// close first.
	Chosen struct{ Names []string }

	// Retired is the result of [Retire]. Kept maps the name of each worker that could not
	// retire to the reason.
	Retired struct {
		Kept map[string]string
		Err  error
	}

	// LogRead is the result of [ReadLog].
	LogRead struct{ Lines []string }
)

// Action is an operation that the pool asks its caller to perform.
type Action interface{ action() }

// Actions. At most one of each type is in flight, except for Report, Gone and Log,
// which have no result.
type (
	// Submit asks the manager to start jobs.
	Submit struct {
		Jobs      []clustermanager.Job
		AvoidHost string // where a worker has just failed to start, or ""
	}

	// List asks the manager for the state of all jobs.
	List struct{}

	// Cancel asks the manager to stop jobs.
	Cancel struct {
		IDs   []string
		Grace time.Duration
	}

	// Choose asks the scheduler which workers are cheapest to close. Ties are broken by
	// the order of Names.
	Choose struct {
		Names []string
		Count int
	}

	// Retire asks the scheduler to stop assigning tasks to workers and to move their
	// results elsewhere. It continues past Timeout as long as transfers make progress.
	Retire struct {
		Names   []string
		Timeout time.Duration
	}

	// StopRetiring interrupts the Retire in flight, which still produces a result.
	StopRetiring struct{}

	// ReadLog requests the last lines of a job's output.
	ReadLog struct{ Job string }

	// Report notifies the scheduler of a worker's exit so that it can decide whether to
	// blame the worker's tasks.
	Report struct {
		Worker Member
		Job    clustermanager.JobStatus

		// Expected is true if the exit was not caused by tasks.
		Expected bool
	}

	// Gone tells the scheduler that a worker from before the restart will not reconnect.
	Gone struct{ Worker string }

	// Log is a message for the user.
	Log struct {
		Level   Level
		Message string
	}
)

// Level is the severity of a log message.
type Level int

// Log levels.
const (
	Info Level = iota
	Warn
	Error
)

func (Submit) action()       {}
func (List) action()         {}
func (Cancel) action()       {}
func (Choose) action()       {}
func (Retire) action()       {}
func (StopRetiring) action() {}
func (ReadLog) action()      {}
func (Report) action()       {}
func (Gone) action()         {}
func (Log) action()          {}
