package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// An Event is an input to the machine. It is either a scheduler message
// (*wire.ComputeTask, *wire.FreeKeys, *wire.AcquireReplicas, *wire.RemoveReplicas,
// *wire.RefreshWhoHas, *wire.StealRequest, *wire.RemoveWorker, *wire.ClaimValues or
// *wire.Isolated, *wire.InterruptRuns, *wire.OutcomesSaved) or one of the following:
//
//   - task events: *Done, *Revoked, *Secede, *Rejoin, *EndOverdue, *ReleaseOverdue, SetPrefetch
//   - transfer events: *Gathered, *PeerRetry, FindMissing, *StageData, *UpdateData, NotHeld
//   - memory and disk events: *MemorySample, *Spilled, *SpillFailed, *Unspilled, []Lost,
//     ForceResume
//   - worker events: Pause, Unpause, Blocked, Reset, Disconnect, Clear
type Event any

// Done reports that a run has completed. It has exactly one outcome: a value, Failure,
// Reschedule or Lost.
type Done struct {
	Key        wire.Key
	Data       any
	Nbytes     int64
	Type       string
	Start      float64 // Unix seconds
	Stop       float64
	Failure    *Failure
	Reschedule bool

	// Death describes the exit of the program host that was running the function. It is
	// set only with Reschedule.
	Death *wire.WorkerDeath

	// DiskRead is the time spent reading spilled inputs, or nil if there were none.
	DiskRead *wire.StartStop

	// DiskBytes is the file size if the value has already been spilled, and 0 otherwise.
	DiskBytes int64

	// Hosted indicates that Data is a value in a program host. See Task.Hosted.
	Hosted bool

	// Encoded, if non-nil, is a small value encoded for clients, to be sent with the report.
	Encoded *wire.Opaque

	// Python is nil except for Dask tasks.
	Python *PythonReport

	// Lost lists the unreadable inputs that prevented the task from running.
	Lost []Lost

	// Overdue is non-nil if the function is still running. It is set only with Failure.
	Overdue *Overdue

	// Outcome is set for a batch's task, which then has no value. The machine numbers it.
	Outcome *wire.Outcome

	// Memory is a sample taken when the run ended, or nil if the run was too short to
	// allocate much. Its Status and Collected fields are not set.
	Memory *MemorySample
}

func (e *Done) succeeded() bool { return e.Failure == nil && !e.Reschedule && len(e.Lost) == 0 }

// A Failure describes why a task failed.
type Failure struct {
	Exception     wire.Opaque // a string, or a pickle for Python clients
	Traceback     wire.Opaque
	Text          string
	TracebackText string
	KnownErrors   []byte   // see package knownerrors; may be nil
	Input         wire.Key // the input that could not be read, if that is why the task did not run
}

// Revoked reports that the executor returned a task without calling its function.
type Revoked struct{ Key wire.Key }

// Gathered holds the result of a Gather.
type Gathered struct {
	Peer  string
	Keys  []wire.Key // keys requested
	Items []Item     // values received
	Busy  bool       // the peer is serving too many other requests
	Err   error      // if non-nil, the peer is considered lost
	Start float64    // Unix seconds
	Stop  float64
}

// An Item is a value received from a peer or client.
type Item struct {
	Key    wire.Key
	Data   any
	Nbytes int64
	Type   string

	// Hosted indicates that Data is a value in a program host. See Task.Hosted.
	Hosted bool

	// Mapped indicates that a Hosted value is mapped into the worker's own process, so
	// peers can fetch it even while the program host is blocked.
	Mapped bool

	// Err is the reason the peer could not send the value. If no other peer can send it
	// either, the tasks waiting for it fail.
	Err error

	// Permanent indicates that asking the same peer again would give the same Err.
	Permanent bool
}

// PeerRetry reports that a busy peer may be tried again.
type PeerRetry struct{ Peer string }

// FindMissing makes the machine ask the scheduler for the holders of missing inputs, and drop
// the scattered values that were never claimed. The worker posts it about once per second.
type FindMissing struct{}

// StageData holds scattered values that become visible when the scheduler claims them.
type StageData struct {
	Placement int64 // see wire.UpdateData
	Items     []Item
}

// UpdateData holds values that are visible immediately, since the scheduler may not claim them.
type UpdateData struct{ Items []Item }

// NotHeld lists keys that a peer asked for in vain.
type NotHeld []wire.Key

// PythonReport holds the Python-specific fields of a task-finished message.
type PythonReport struct {
	Class    wire.Opaque // pickled class of the value
	Thread   wire.Opaque
	Metadata wire.Opaque // written by plugins
}

// Pause prevents tasks and transfers from starting until Unpause.
type Pause struct{}

// Unpause reverses a Pause.
type Unpause struct{}

// SetResources sets the worker's amounts of the named resources. Running tasks keep what
// they have acquired.
type SetResources map[string]float64

// Secede reports that a running task has released its slot or stopped waiting for one.
// Seconds is its running time so far.
type Secede struct {
	Key     wire.Key
	Seconds float64
}

// Rejoin requests a slot for a seceded task. The task appears in Output.Rejoined when the
// slot is granted.
type Rejoin struct{ Key wire.Key }

// Reset reports that the scheduler connection was lost, and that the scheduler will assign
// the worker's tasks again. The machine keeps its values and discards everything else.
type Reset struct{}

// SetPrefetch sets the number of tasks given to the executor beyond those that have a
// slot, so that very short tasks can be submitted in batches.
type SetPrefetch struct{ Tasks int }

// Output holds the instructions that the worker must carry out after an event. It remains
// valid until Drain has been called twice more.
type Output struct {
	Execute     []*Task    // tasks to run, in order
	Cancel      []wire.Key // running tasks whose contexts must be cancelled
	Interrupt   []wire.Key // cancelled tasks whose functions must be stopped
	Rejoined    []wire.Key // tasks that have reacquired a slot
	Abandon     []string   // peers whose earlier Gather should be cancelled; it still needs a Gathered event
	Gather      []Gather
	Send        []wire.Msg // messages for the scheduler, in order
	Timers      []Timer
	Spill       []Spill // values to write to disk
	DropFiles   []any   // Spilled.Data of values whose files can be removed
	Memory      MemoryOrders
	EndedActors []any // actor values that are no longer needed
	FreedValues []any // hosted values that are no longer needed; see Task.Hosted
}

// Empty reports whether o contains no instructions.
func (o *Output) Empty() bool {
	count := len(o.Execute) + len(o.Cancel) + len(o.Interrupt) + len(o.Rejoined) + len(o.Gather) + len(o.Send) +
		len(o.Timers) + len(o.Spill) + len(o.DropFiles) + len(o.EndedActors) + len(o.FreedValues) + len(o.Abandon)
	return count == 0 && o.Memory == MemoryOrders{}
}

// Gather instructs the worker to fetch Keys from Peer. The worker must respond with a
// Gathered event.
type Gather struct {
	Peer   string
	Keys   []wire.Key
	Nbytes int64

	// Generations has the generation of each key, for wire.GetData.
	Generations []int64

	// Program is set if there is a single key and all tasks waiting for it belong to the
	// same program.
	Program string
}

// Timer instructs the worker to post Event after a delay.
type Timer struct {
	After time.Duration
	Event Event
}

// UnixSeconds converts t to the representation used in events and messages.
func UnixSeconds(t time.Time) float64 { return float64(t.UnixNano()) / 1e9 }
