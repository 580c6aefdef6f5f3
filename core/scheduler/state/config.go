package state

import (
	"math"
	"time"
)

// Config holds the settings of a Machine. Fields use Dask's names where an equivalent
// setting exists.
type Config struct {
	AllowedFailures     int           // unexpected worker deaths a task can survive; default 3, maximum 254
	WorkerSaturation    float64       // tasks assigned per worker thread; default 1.1; +Inf disables queuing
	UnknownTaskDuration time.Duration // duration assumed for tasks that have never run; default 500ms
	DefaultDataSize     int64         // bytes assumed for results of unknown size; default 1024
	Bandwidth           float64       // bytes per second assumed until workers measure it; default 100e6
	WorkerTTL           time.Duration // how long package session keeps an unresponsive worker; default 5m; 0 disables it
	NoWorkersTimeout    time.Duration // timeout for failing tasks that no worker can run; 0 disables it
	FailFast            bool          // fail tasks that no worker can run; default true

	// UnsupportedTasks is the policy for tasks whose runtime the cluster does not support:
	// [FailUnsupported], [AwaitUnsupported], or "" to decide by the type of cluster. The
	// scheduler's option of the same name takes precedence.
	UnsupportedTasks string

	// RefusesCommands fails every task of the command runtime, whatever the workers offer.
	RefusesCommands bool

	// FailFastGrace delays FailFast after a worker joins, so that other workers have time
	// to connect. The default is 1s.
	FailFastGrace       time.Duration
	TransitionLogLength int // transitions retained for Story; default 1000; 0 keeps none
	FailedTasksLength   int // failed tasks retained for Failures; default 100; 0 keeps none

	// PipelineDuration is how much work, in short tasks, is sent ahead to each thread so
	// that it does not wait for the scheduler between tasks. It applies only to task
	// prefixes with a measured duration. The default is 2ms; 0 disables pipelining.
	PipelineDuration time.Duration

	// PipelineTasks is the maximum number of pipelined tasks per thread. The default is 256.
	PipelineTasks int

	// PipelineBytes limits the expected total result size of a worker's pipelined tasks.
	// The default is 64 MiB.
	PipelineBytes int64
	WorkStealing  bool // move tasks from busy workers to idle ones; default true

	// WorkStealingInterval is the time between rounds of work stealing. The default is
	// 1s. The effective interval is never shorter than the Tick interval.
	WorkStealingInterval time.Duration

	// InterruptGrace is how long an interrupted run may continue before its worker is replaced. The default is 5 seconds.
	InterruptGrace time.Duration

	// ReplaceAfterInterrupt replaces a worker whenever one of its Python tasks was interrupted or has timed out. It is on by default.
	ReplaceAfterInterrupt bool

	// Watchdog is how long a task can go without progress before it is reported. The
	// default is 5m; 0 disables the watchdog.
	Watchdog      time.Duration
	MemoryManager MemoryManagerConfig
	Rebalance     RebalanceConfig

	// RecentToOldTime is how long unmanaged memory must stay in use before it counts as
	// old. The default is 30s.
	RecentToOldTime time.Duration

	// DefaultTaskDurations maps a task prefix to the duration assumed until one of its
	// tasks has run.
	DefaultTaskDurations map[string]time.Duration

	// Terminate is the fraction of its memory limit at which a worker is killed. The
	// default is 0.95. A task whose inputs exceed the limit fails immediately, unless
	// Terminate is 0, which means that workers are never killed for their memory use.
	Terminate float64
	Trace     bool // emit graph and run spans in the output
	Validate  bool // check all invariants after each event; slow
}

// DefaultConfig returns the default configuration. Settings that also exist in Dask use
// Dask's defaults.
func DefaultConfig() Config {
	return Config{
		AllowedFailures:       3,
		WorkerSaturation:      1.1,
		UnknownTaskDuration:   500 * time.Millisecond,
		DefaultDataSize:       1024,
		Bandwidth:             100e6,
		WorkerTTL:             5 * time.Minute,
		FailFast:              true,
		FailFastGrace:         time.Second,
		TransitionLogLength:   1000,
		FailedTasksLength:     100,
		PipelineDuration:      2 * time.Millisecond,
		PipelineTasks:         256,
		PipelineBytes:         64 << 20,
		WorkStealing:          true,
		WorkStealingInterval:  time.Second,
		InterruptGrace:        5 * time.Second,
		ReplaceAfterInterrupt: true,
		Watchdog:              5 * time.Minute,
		MemoryManager: MemoryManagerConfig{
			Start:          true,
			Interval:       2 * time.Second,
			Measure:        "optimistic",
			ReduceReplicas: true,
		},
		Rebalance: RebalanceConfig{
			Measure:            "optimistic",
			SenderMin:          0.3,
			RecipientMax:       0.6,
			SenderRecipientGap: 0.1,
		},
		RecentToOldTime: 30 * time.Second,
		Terminate:       0.95,
	}
}

// withDefaults returns c with invalid values replaced by their defaults.
func (c Config) withDefaults() Config {
	d := DefaultConfig()
	if !(c.WorkerSaturation > 0) {
		c.WorkerSaturation = d.WorkerSaturation
	}
	if c.UnknownTaskDuration <= 0 {
		c.UnknownTaskDuration = d.UnknownTaskDuration
	}
	if c.DefaultDataSize <= 0 {
		c.DefaultDataSize = d.DefaultDataSize
	}
	if !(c.Bandwidth > 0) {
		c.Bandwidth = d.Bandwidth
	}

	if c.PipelineTasks <= 0 {
		c.PipelineTasks = d.PipelineTasks
	}
	if c.PipelineBytes <= 0 {
		c.PipelineBytes = d.PipelineBytes
	}
	if c.InterruptGrace <= 0 {
		c.InterruptGrace = d.InterruptGrace
	}
	if c.WorkStealingInterval <= 0 {
		c.WorkStealingInterval = d.WorkStealingInterval
	}
	if c.MemoryManager.Interval <= 0 {
		c.MemoryManager.Interval = d.MemoryManager.Interval
	}
	if !isMemoryMeasure(c.MemoryManager.Measure) {
		c.MemoryManager.Measure = d.MemoryManager.Measure
	}

	if c.Rebalance == (RebalanceConfig{}) {
		c.Rebalance = d.Rebalance
	}
	if !isMemoryMeasure(c.Rebalance.Measure) {
		c.Rebalance.Measure = d.Rebalance.Measure
	}
	if c.RecentToOldTime <= 0 {
		c.RecentToOldTime = d.RecentToOldTime
	}

	c.AllowedFailures = min(max(c.AllowedFailures, 0), math.MaxUint8-1) // the per-task counter is a uint8
	c.TransitionLogLength = max(c.TransitionLogLength, 0)
	c.FailedTasksLength = max(c.FailedTasksLength, 0)
	c.PipelineDuration = max(c.PipelineDuration, 0)
	c.Watchdog = max(c.Watchdog, 0)
	return c
}
