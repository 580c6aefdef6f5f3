package state

import "github.com/gdask/gdask/sdk/wire"

// State is the state of a task on a worker.
type State uint8

// Task states.
const (
	Released    State = iota // known but not currently needed
	Waiting                  // waiting for inputs
	Ready                    // waiting for a slot
	Constrained              // waiting for a slot and resources
	Executing                // submitted to the executor
	LongRunning              // running without a slot after seceding
	Rescheduled              // asked to run elsewhere; transient
	Fetch                    // input queued for fetching from a peer
	Flight                   // being fetched
	Missing                  // input with no known holder
	Memory                   // value is stored on the worker
	Error                    // function failed
	Cancelled                // no longer needed, but still running or in flight
	Resumed                  // cancelled and then needed again for another purpose
	Forgotten                // removed from the machine
)

var stateNames = [...]string{
	"released", "waiting", "ready", "constrained", "executing", "long-running", "rescheduled",
	"fetch", "flight", "missing", "memory", "error", "cancelled", "resumed", "forgotten",
}

// String returns Dask's name for the state.
func (s State) String() string { return stateNames[s] }

// A Priority orders tasks, lowest first. It consists of the scheduler's three-part
// priority and a local sequence number, so that ties run in arrival order.
type Priority [4]float64

func (p *Priority) less(q *Priority) bool {
	for i := range p {
		if p[i] != q[i] {
			return p[i] < q[i]
		}
	}
	return false
}

// A Task is either a task to run or an input of one. While it has exclusive access to the
// machine, the worker may read the exported fields and set Run.
type Task struct {
	Key   wire.Key
	State State

	// Actor indicates that Data is an actor. Actors are never transferred or spilled, and
	// appear in Output.EndedActors when no longer needed.
	Actor bool

	// Hosted indicates that Data is a value in a program host, which keeps it until it
	// appears in Output.FreedValues.
	Hosted bool
	mapped bool // see Item.Mapped

	// Scattered indicates that a client sent the value, so it cannot be recomputed.
	Scattered bool

	RunID  int64
	Msg    *wire.ComputeTask // nil for inputs and after the run
	Needs  wire.Resources    // resources required by Msg; kept after the run
	Deps   []*Task           // inputs; nil after the run
	Data   any               // the value; opaque to the machine
	Nbytes int64
	Run    any // for the worker's use while the task is executing

	// Type is the name of the value's type, or "" if unknown.
	Type string

	// Failure describes the error of a task in state Error.
	Failure *Failure

	generation    int64 // life of the key that the scheduler last asked for; 0 if it named none
	priority      Priority
	queue         *taskQueue // queue that holds the task, or nil
	index         int
	previous      State // in Cancelled and Resumed: Executing, LongRunning or Flight
	next          State // in Resumed: Waiting or Fetch
	hasSlot       bool  // occupies a slot
	replicaWanted bool  // the scheduler requested a replica, regardless of dependents
	foreign       bool  // the run or transfer in progress belongs to another generation or cluster
	offered       bool  // the run in progress was listed in a registration; see Snapshot
	freed         bool  // the scheduler cancelled the run in progress
	hasOutcome    bool  // in Memory and Error: it belongs to a batch
	pinsInputs    bool  // the run in progress is counted in the pins of its inputs
	location      valueLocation
	sendFailures  uint8          // number of times a holder failed to send it
	extraSlots    int32          // slots beyond the first that the current run needs
	epoch         uint32         // incremented on each wait, fetch or spill to invalidate stale list entries
	missingInputs int32          // number of inputs still needed in Waiting
	dependents    int32          // number of tasks that list it in Deps
	pins          int32          // number of those that are running and may modify the value
	usedResources wire.Resources // resources held while running
	replacement   *Item          // value scattered by a client while the function was running
	waiters       []waiter
	transfers     *transferList // input transfers, for the report
	whoHas        []*peer       // holders; used in Fetch, Flight and Missing
	source        *peer         // peer currently sending the value, or nil

	older, newer *Task   // neighbors in the spill list
	needed       bool    // the value is in spillOrder.needed, with the priority of its most urgent dependent
	planned      bool    // the value is in spillOrder.planned
	nextUse      nextUse // set whenever this task or one of its dependents is assigned
	usedAt       uint32  // spillOrder.finished when a run last produced or used the value; 0 if none did
	run          int32   // position in needs.runs, counted from 1; 0 if none
	diskBytes    int64   // size of the spill file
}

// A waiter is a task that is waiting for an input.
type waiter struct {
	task  *Task
	epoch uint32 // the task's epoch when it started waiting
}

// outdated reports whether the task has stopped waiting or has started a new wait with a
// new waiter.
func (w waiter) outdated() bool { return w.task.State != Waiting || w.task.epoch != w.epoch }

// Running reports whether the task is in the executor.
func (t *Task) Running() bool {
	switch t.State {
	case Executing, LongRunning:
		return true
	case Cancelled, Resumed:
		return t.previous != Flight
	}
	return false
}

// queued reports whether the task is waiting to run.
func (t *Task) queued() bool {
	return t.State == Waiting || t.State == Ready || t.State == Constrained
}
