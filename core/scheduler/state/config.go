package state

import (
	"math"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/memoryuse"
)

// Config holds the settings of a Machine, under Dask's names where Dask has them.
type Config struct {
	AllowedFailures     int           // number of unexpected worker deaths that a task survives; default 3, at most 254
	WorkerSaturation    float64       // queued tasks that a worker takes per thread; default 1.1; +Inf turns the queue off
	UnknownTaskDuration time.Duration // assumed for tasks that never ran; default 500 ms
	DefaultDataSize     int64         // bytes assumed for results of unknown size; default 1024
	Bandwidth           float64       // bytes per second, until workers have measured it; default 100e6
	WorkerTTL           time.Duration // silence after which a worker is removed; default 5 min; 0 never
	NoWorkersTimeout    time.Duration // after which tasks without a possible worker fail; 0 never
	FailFast            bool          // fail tasks that no worker can run; default true
	// FailFastGrace is how long after a worker has joined such tasks still wait for another
	// worker; default 1 s.
	FailFastGrace       time.Duration
	TransitionLogLength int // number of transitions that Story remembers; default 1000; 0 keeps none
	FailedTasksLength   int // number of failed tasks that Failures remembers; default 100; 0 keeps none
	// PipelineDuration is how much work of short tasks a thread gets in advance, so that it
	// does not wait for the scheduler between two of them; default 2 ms; 0 turns pipelining
	// off. It applies to tasks whose name has a measured duration.
	PipelineDuration time.Duration
	// PipelineTasks is the largest number of tasks per thread that a worker gets in
	// advance; default 256.
	PipelineTasks int
	// PipelineBytes limits the expected results of the tasks that one worker gets in
	// advance; default 64 MiB.
	PipelineBytes int64
	WorkStealing  bool // move tasks from busy workers to idle ones; default true
	// WorkStealingInterval is the time between two runs of work stealing; default 1 s. It
	// cannot be shorter than the interval of Tick events.
	WorkStealingInterval time.Duration
	// Watchdog is the time without progress after which a task is reported; default 5 min;
	// 0 never.
	Watchdog      time.Duration
	MemoryManager MemoryManagerConfig
	Rebalance     RebalanceConfig
	// RecentToOldTime is how long unmanaged memory must be in use to count as old; default
	// 30 s.
	RecentToOldTime time.Duration
	// DefaultTaskDurations are assumed for the named tasks until one of them has run.
	DefaultTaskDurations map[string]time.Duration
	// Terminate is the fraction of its memory limit at which a worker is ended; default 0.95. A task whose
	// inputs exceed the limit fails at once, unless this is 0: then no worker is ended for its memory.
	Terminate float64
	Trace     bool // put spans of graphs and runs into the output
	Validate  bool // check all invariants after each event; slow
}

// DefaultConfig returns Dask's defaults, and gdask's defaults for settings that Dask lacks.
func DefaultConfig() Config {
	return Config{
		AllowedFailures: 3, WorkerSaturation: 1.1, UnknownTaskDuration: 500 * time.Millisecond,
		DefaultDataSize: 1024, Bandwidth: 100e6, WorkerTTL: 5 * time.Minute,
		FailFast: true, FailFastGrace: time.Second, TransitionLogLength: 1000, FailedTasksLength: 100,
		PipelineDuration: 2 * time.Millisecond, PipelineTasks: 256, PipelineBytes: 64 << 20,
		WorkStealing: true, WorkStealingInterval: time.Second, Watchdog: 5 * time.Minute,
		MemoryManager:   MemoryManagerConfig{Start: true, Interval: 2 * time.Second, Measure: "optimistic", ReduceReplicas: true},
		Rebalance:       RebalanceConfig{Measure: "optimistic", SenderMin: 0.3, RecipientMax: 0.6, SenderRecipientGap: 0.1},
		RecentToOldTime: 30 * time.Second, Terminate: 0.95,
	}
}

// withDefaults replaces invalid values by the defaults.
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
	if c.WorkStealingInterval <= 0 {
		c.WorkStealingInterval = d.WorkStealingInterval
	}
	if c.MemoryManager.Interval <= 0 {
		c.MemoryManager.Interval = d.MemoryManager.Interval
	}
	if !memoryuse.IsMeasure(c.MemoryManager.Measure) {
		c.MemoryManager.Measure = d.MemoryManager.Measure
	}
	if c.Rebalance == (RebalanceConfig{}) {
		c.Rebalance = d.Rebalance
	}
	if !memoryuse.IsMeasure(c.Rebalance.Measure) {
		c.Rebalance.Measure = d.Rebalance.Measure
	}
	if c.RecentToOldTime <= 0 {
		c.RecentToOldTime = d.RecentToOldTime
	}
	c.AllowedFailures = min(max(c.AllowedFailures, 0), math.MaxUint8-1) // a task counts them in a byte
	c.TransitionLogLength = max(c.TransitionLogLength, 0)
	c.FailedTasksLength = max(c.FailedTasksLength, 0)
	c.PipelineDuration = max(c.PipelineDuration, 0)
	c.Watchdog = max(c.Watchdog, 0)
	return c
}
