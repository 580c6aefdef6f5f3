// Package scaling defines the types that clusters and clients exchange to control the
// number of workers. Clients request a fixed [Target] or [Adaptive] scaling, and the
// cluster reports the state of each [Pool].
package scaling

import "time"

// Target is the desired size of a pool. If several fields are set, the one that requires
// the most workers wins. The zero value means no workers.
type Target struct {
	Workers int   `json:"workers,omitempty"`
	Cores   int   `json:"cores,omitempty"`  // total threads across all workers
	Memory  int64 `json:"memory,omitempty"` // total bytes across all workers
}

// Adaptive holds the options for adaptive scaling, with Dask's names and defaults. The
// zero value scales between 0 and an unlimited number of workers.
type Adaptive struct {
	// Minimum and Maximum bound the number of workers. A Maximum of 0 means no limit.
	Minimum int `json:"minimum,omitempty"`
	Maximum int `json:"maximum,omitempty"`

	// These bound the total threads and bytes of memory across all workers. The strictest
	// limits apply.
	MinimumCores  int   `json:"minimum_cores,omitempty"`
	MaximumCores  int   `json:"maximum_cores,omitempty"`
	MinimumMemory int64 `json:"minimum_memory,omitempty"`
	MaximumMemory int64 `json:"maximum_memory,omitempty"`

	// Interval is the time between scaling decisions. The default is 1 second.
	Interval time.Duration `json:"interval,omitempty"`

	// TargetDuration is the time within which the current work should finish. The default
	// is 5 seconds.
	TargetDuration time.Duration `json:"target_duration,omitempty"`

	// WaitCount is the number of consecutive decisions that must find a worker unneeded
	// before it is removed. The default is 3. If workers are needed again soon after a
	// scale-down, the count is raised automatically, by up to 32 times.
	WaitCount int `json:"wait_count,omitempty"`
}

// Pool is the state of a group of identical workers that are scaled together.
type Pool struct {
	Name        string     `json:"name"` // "" for a cluster's only pool
	Manager     string     `json:"manager"`
	WorkerClass string     `json:"worker_class"`
	Threads     int        `json:"threads"`      // per worker; 0 means one per core
	MemoryLimit int64      `json:"memory_limit"` // bytes per worker; 0 means unlimited
	Target      int        `json:"target"`       // desired number of workers
	Workers     []Worker   `json:"workers"`
	Adaptive    *Adaptive  `json:"adaptive,omitempty"`  // nil if the pool is scaled manually
	Problem     string     `json:"problem,omitempty"`   // why the pool cannot reach its target
	Paused      bool       `json:"paused,omitempty"`    // workers keep failing; Problem says whether the pool still retries
	Decisions   []Decision `json:"decisions,omitempty"` // most recent decisions, oldest first
}

// Worker is a member of a pool, from the time it is requested until it exits.
type Worker struct {
	Name    string `json:"name"`
	Job     string `json:"job"` // the cluster manager's job ID
	State   State  `json:"state"`
	Reason  string `json:"reason,omitempty"`  // why it is waiting or has exited
	Address string `json:"address,omitempty"` // set once it has joined the scheduler
	Host    string `json:"host,omitempty"`    // set if the manager reports it
	Pid     int    `json:"pid,omitempty"`     // process ID, if it runs on this machine

	// MemoryLimit is the worker's own limit in bytes, set once it has joined the
	// scheduler. Zero means no limit. Automatic limits shrink as workers are added.
	MemoryLimit int64 `json:"memory_limit,omitempty"`
}

// State is the lifecycle state of a worker.
type State string

// Worker states, in lifecycle order.
const (
	Queued   State = "queued"   // requested from the manager
	Starting State = "starting" // process is running but has not joined the scheduler
	Running  State = "running"
	Retiring State = "retiring" // transferring its results to other workers
	Closing  State = "closing"
)

// Decision records a change in the number of workers, or the reason for not changing it.
type Decision struct {
	Time   time.Time `json:"time"`
	From   int       `json:"from"`
	To     int       `json:"to"`
	Reason string    `json:"reason"`
}
