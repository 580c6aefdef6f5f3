package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Event is something that has happened. It is one of these messages of the scheduler:
// *wire.ComputeTask, *wire.FreeKeys, *wire.AcquireReplicas, *wire.RemoveReplicas,
// *wire.RefreshWhoHas, *wire.StealRequest and *wire.RemoveWorker; or one of these:
//   - of tasks: *Done, *Revoked, *Secede, *Rejoin, *EndOverdue, SetPrefetch
//   - of values from peers and clients: *Gathered, *PeerRetry, FindMissing, *UpdateData
//   - of memory and disk: *MemorySample, *Spilled, *SpillFailed, *Unspilled, []Lost, ForceResume
//   - of the worker: Pause, Unpause, Blocked, Reset
type Event any

// Done says that a run has ended. It has exactly one outcome: a value, a Failure,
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
	// Death says how the program host has ended in which the function ran. It is only set
	// with Reschedule.
	Death *wire.WorkerDeath
	// DiskRead is the time in which inputs were read from disk; nil if none was.
	DiskRead *wire.StartStop
	// DiskBytes is the size of the file when the value is on disk already, else 0.
	DiskBytes int64
	// Hosted says that Data is a value in a program host, see Task.Hosted.
	Hosted bool
	// Encoded is a small value in the form for clients, which is sent with the report; nil for others.
	Encoded *wire.Opaque
	// Python is nil unless the task is one of Dask's.
	Python *PythonReport
	// Lost are inputs that could not be read, so that the task did not run.
	Lost []Lost
	// Overdue is the function if it still runs. It is only set with Failure.
	Overdue *Overdue
}

func (e *Done) succeeded() bool { return e.Failure == nil && !e.Reschedule && len(e.Lost) == 0 }

// Failure says why a task failed.
type Failure struct {
	Exception     wire.Opaque // a text, or a pickle for Python clients
	Traceback     wire.Opaque
	Text          string
	TracebackText string
	KnownErrors   []byte // see package knownerrors; nil for none
}

// Revoked says that the executor gives back a task whose function it has not called.
type Revoked struct{ Key wire.Key }

// Gathered has the answer to a Gather.
type Gathered struct {
	Peer  string
	Keys  []wire.Key // that the peer was asked for
	Items []Item     // what it sent
	Busy  bool       // it serves too many others at the moment
	Err   error      // it counts as gone
	Start float64    // Unix seconds
	Stop  float64
}

// Item is a value that came from a peer or a client.
type Item struct {
	Key    wire.Key
	Data   any
	Nbytes int64
	Type   string
	// Hosted says that Data is a value in a program host, see Task.Hosted.
	Hosted bool
	// Err says why the peer cannot send the value. When others cannot either, the tasks
	// that wait for it fail.
	Err error
}

// PeerRetry says that a peer that was busy may be asked again.
type PeerRetry struct{ Peer string }

// FindMissing asks the scheduler who has the missing inputs. The worker sends it about
// once a second.
type FindMissing struct{}

// UpdateData has values that a client scattered.
type UpdateData struct{ Items []Item }

// PythonReport has the fields of a task-finished that only Python knows.
type PythonReport struct {
	Class    wire.Opaque // of the value, pickled
	Thread   wire.Opaque
	Metadata wire.Opaque // that plugins have written
}

// Pause stops the start of tasks and copies until Unpause.
type Pause struct{}

// Unpause ends a Pause.
type Unpause struct{}

// SetResources changes the amounts of these resources that the worker has. Running tasks keep what they use.
type SetResources map[string]float64

// Secede says that a running task gives up its slot, or no longer waits for one.
// Seconds is how long it has run.
type Secede struct {
	Key     wire.Key
	Seconds float64
}

// Rejoin says that a task that has seceded wants a slot again. It has one when it is in
// Output.Rejoined.
type Rejoin struct{ Key wire.Key }

// Reset says that the connection with the scheduler is lost. The machine keeps the
// values, and forgets all else.
type Reset struct{}

// SetPrefetch sets how many tasks the executor gets beyond those that have a slot, so
// that very short tasks need not be handed over one by one.
type SetPrefetch struct{ Tasks int }

// Output is what the worker must do after an event. It is valid until the second Drain
// from now.
type Output struct {
	Execute     []*Task    // to be run, in this order
	Cancel      []wire.Key // running tasks whose contexts must end
	Rejoined    []wire.Key // tasks that have a slot again
	Gather      []Gather
	Send        []wire.Msg // to the scheduler, in this order
	Timers      []Timer
	Spill       []Spill // values to write to disk
	DropFiles   []any   // Spilled.Data of values whose files are not needed any more
	Memory      MemoryOrders
	EndedActors []any // values of actors that nobody needs any more
	FreedValues []any // values in program hosts that nobody needs any more, see Task.Hosted
}

// Empty returns whether there is nothing to do.
func (o *Output) Empty() bool {
	return len(o.Execute)+len(o.Cancel)+len(o.Rejoined)+len(o.Gather)+len(o.Send)+len(o.Timers)+len(o.Spill)+len(o.DropFiles)+len(o.EndedActors)+len(o.FreedValues) == 0 && o.Memory == MemoryOrders{}
}

// Gather orders the copy of Keys from Peer. The worker must answer with a Gathered.
type Gather struct {
	Peer   string
	Keys   []wire.Key
	Nbytes int64
	// Program is that of the tasks that wait for the value, if Keys has only one and
	// they all have the same program.
	Program string
}

// Timer orders an event after some time.
type Timer struct {
	After time.Duration
	Event Event
}

// UnixSeconds returns a time as events and messages have it.
func UnixSeconds(t time.Time) float64 { return float64(t.UnixNano()) / 1e9 }
