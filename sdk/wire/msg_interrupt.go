package wire

// This file defines the messages about abandoned runs: those that continue although their task was cancelled or has
// timed out. All are gdask only, and need the capability [ReportsAbandonedRuns].

// RunningOp is the request for the keys of a worker's running tasks, including cancelled ones.
const RunningOp = "gdask_running"

// EarlierRunProbe starts the stimulus ID of a [StealRequest] with which the scheduler asks whether an abandoned run
// continues. If so, the worker lists it in [AbandonedRuns] before it responds, since a task is waiting for its end.
const EarlierRunProbe = "probe-earlier-run-"

// AbandonedRuns (worker to scheduler, "gdask-abandoned-runs") lists a worker's abandoned runs, oldest first. It
// replaces the previous list.
type AbandonedRuns struct {
	Runs []AbandonedRun `msg:"runs"`

	// TaintedBy is the first task that was interrupted in the worker's Python process, if the registration reply has
	// ReplacesInterrupted. The worker then returns its Python tasks until it is replaced.
	TaintedBy Key `msg:"tainted_by,omitempty"`
}

// AbandonedRun is an entry in [AbandonedRuns].
type AbandonedRun struct {
	Key       Key       `msg:"key"`
	Threads   int       `msg:"threads"`             // that it occupies; 0 if it has seceded
	Resources Resources `msg:"resources,omitempty"` // that it holds
	Seconds   float64   `msg:"seconds"`             // since it was interrupted, or else abandoned
	TimedOut  bool      `msg:"timed_out,omitempty"`

	// Interrupted means that it was told to stop. If it does not, only replacing the worker ends it.
	Interrupted bool `msg:"interrupted,omitempty"`

	// Held means that its Python function gets the exception only after [InterruptRuns.Release].
	Held bool `msg:"held,omitempty"`
}

// InterruptRuns (scheduler to worker, "gdask-interrupt-runs") stops the abandoned runs of keys. It has no effect on a
// run whose result is wanted, so it follows the [FreeKeys] that cancels a task.
type InterruptRuns struct {
	Keys []Key `msg:"keys"`

	// Release gives up the worker's Python process, so that its held interrupts are delivered.
	Release bool `msg:"release,omitempty"`
}

// AbandonKeys (client to scheduler, "gdask-abandon-keys") says that the program has stopped waiting for tasks, as after
// Ctrl-C. Its later tasks of their functions wait for them.
type AbandonKeys struct {
	Keys    []Key `msg:"keys"`
	Reclaim bool  `msg:"reclaim,omitempty"` // instead, it wants them after all
}

// Op implements Msg.
func (*AbandonKeys) Op() string { return "gdask-abandon-keys" }

// Op implements Msg.
func (*AbandonedRuns) Op() string { return "gdask-abandoned-runs" }

// Op implements Msg.
func (*InterruptRuns) Op() string { return "gdask-interrupt-runs" }
