package record

import "time"

// Pools holds the worker pools of a cluster, by the ID that their cluster manager knows.
var Pools = newTable[Pool]("pool")

// Pool is a group of identical workers.
type Pool struct {
	Name      string `msgpack:"name"`
	Manager   string `msgpack:"manager"`
	Scheduler string `msgpack:"scheduler"` // the address that its jobs connect to

	// Size is the current size, and Configured the size in the cluster's options.
	Size       PoolSize `msgpack:"size"`
	Configured PoolSize `msgpack:"configured"`
	LastJob    int      `msgpack:"last_job"` // number of the most recent job

	Group string `msgpack:"group,omitempty"` // see BatchRequest

	Environment string `msgpack:"environment,omitempty"` // ID of the Python environment that its jobs start with

	HasRun bool `msgpack:"has_run,omitempty"` // one of its workers has joined, so failed starts do not pause it
}

// PoolSize says how many workers a pool should have.
type PoolSize struct {
	Workers  int      `msgpack:"workers"`
	Adapts   bool     `msgpack:"adapts,omitempty"`
	Adaptive Adaptive `msgpack:"adaptive"`
}

// Adaptive holds the options for adaptive scaling; see scaling.Adaptive.
type Adaptive struct {
	Minimum        int           `msgpack:"minimum,omitempty"`
	Maximum        int           `msgpack:"maximum,omitempty"`
	MinimumCores   int           `msgpack:"minimum_cores,omitempty"`
	MaximumCores   int           `msgpack:"maximum_cores,omitempty"`
	MinimumMemory  int64         `msgpack:"minimum_memory,omitempty"`
	MaximumMemory  int64         `msgpack:"maximum_memory,omitempty"`
	Interval       time.Duration `msgpack:"interval,omitempty"`
	TargetDuration time.Duration `msgpack:"target_duration,omitempty"`
	WaitCount      int           `msgpack:"wait_count,omitempty"`
}

// Jobs holds the jobs of all pools, from before they are submitted until they have
// finished. The key is the pool's ID, a slash and the job's ID.
var Jobs = newTable[Job]("job")

// Job is a job that runs one worker.
type Job struct {
	ID        string `msgpack:"id"`
	Worker    int    `msgpack:"worker"`              // the number in its worker's name
	Submitted bool   `msgpack:"submitted,omitempty"` // the cluster manager confirmed it
	Started   int64  `msgpack:"started,omitempty"`   // Unix time in seconds; 0 until it runs
	Ending    bool   `msgpack:"ending,omitempty"`    // it is being cancelled
	Digest    string `msgpack:"digest,omitempty"`    // of its executables and settings; "" if unknown
}
