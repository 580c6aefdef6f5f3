package state

import "github.com/gdask/gdask/sdk/wire"

// State is the state of a task at a worker. String returns Dask's name of it.
type State uint8

// The states of a task.
const (
	Released    State = iota // known, but not needed now
	Waiting                  // to be run, but inputs are missing
	Ready                    // to be run when a slot is free
	Constrained              // to be run when a slot and its resources are free
	Executing                // the executor has it
	LongRunning              // runs without a slot, because it has seceded
	Rescheduled              // asked to be run elsewhere; a task never stays in this state
	Fetch                    // an input to be copied from a peer
	Flight                   // being copied
	Missing                  // an input that nobody is known to have
	Memory                   // the worker has its value
	Error                    // its function failed
	Cancelled                // not needed any more, but still running or being copied
	Resumed                  // cancelled, and then needed again for another purpose
	Forgotten                // removed from the machine
)

var stateNames = [...]string{
	"released", "waiting", "ready", "constrained", "executing", "long-running", "rescheduled",
	"fetch", "flight", "missing", "memory", "error", "cancelled", "resumed", "forgotten",
}

// String is Dask's name of the state.
func (s State) String() string { return stateNames[s] }

// Priority orders tasks, the smallest first. It has the three numbers of the scheduler
// and a number of this machine, so that equal tasks run in the order in which they
// came.
type Priority [4]float64

func (p *Priority) less(q *Priority) bool {
	for i := range p {
		if p[i] != q[i] {
			return p[i] < q[i]
		}
	}
	return false
}

// Task is a task to run, or the input of one. The worker may read the exported fields
// while it uses the machine, and set Run.
type Task struct {
	Key   wire.Key
	State State
	// Actor says that Data is an actor: it is never copied or written to disk, and
	// Output.EndedActors has it when it is not needed any more.
	Actor bool
	// Hosted says that Data is a value in a program host, which keeps it until
	// Output.FreedValues has it.
	Hosted bool
	// Scattered says that a client has sent the value: no task can compute it again.
	Scattered bool
	RunID     int64
	Msg       *wire.ComputeTask // how to run it; nil for inputs, and after the run
	Needs     wire.Resources    // those of Msg, also after the run
	Deps      []*Task           // its inputs; nil after the run
	Data      any               // the value, which the machine never looks at
	Nbytes    int64
	Run       any // for the worker, while the executor has the task
	// Type is the name of the type of the value; "" when it is not known.
	Type string
	// Failure says why the task failed, in state Error.
	Failure *Failure

	priority      Priority
	queue         *taskQueue // in which it waits, or nil
	index         int
	previous      State // in Cancelled and Resumed: Executing, LongRunning or Flight
	next          State // in Resumed: Waiting or Fetch
	hasSlot       bool  // it occupies a slot
	replicaWanted bool  // the scheduler has ordered a copy, whether a task needs it or not
	location      valueLocation
	sendFailures  uint8          // how often a holder could not send it
	epoch         uint32         // grows when the task begins to wait, to be fetched or to be written, so that earlier entries in lists are outdated
	missingInputs int32          // that a task in Waiting does not have yet
	dependents    int32          // how many tasks have it in Deps
	usedResources wire.Resources // while it runs
	replacement   *Item          // a value that a client scattered while its function runs
	waiters       []waiter
	transfers     *transferList // of its inputs, for the report
	whoHas        []*peer       // in Fetch, Flight and Missing
	source        *peer         // that is sending it, or nil

	older, newer *Task // neighbours in the list of memory
	diskBytes    int64 // size of its file
}

// waiter is a task that waits for an input.
type waiter struct {
	task  *Task
	epoch uint32 // of the task when it began to wait
}

// outdated returns whether the task no longer waits, or waits anew, which has added another waiter.
func (w waiter) outdated() bool { return w.task.State != Waiting || w.task.epoch != w.epoch }

// Running returns whether the executor has the task.
func (t *Task) Running() bool {
	switch t.State {
	case Executing, LongRunning:
		return true
	case Cancelled, Resumed:
		return t.previous != Flight
	}
	return false
}

// queued returns whether the task waits to be run.
func (t *Task) queued() bool {
	return t.State == Waiting || t.State == Ready || t.State == Constrained
}
