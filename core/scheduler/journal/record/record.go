// Package record defines what the scheduler's journal records, and the [State] that the
// records add up to. It performs no I/O, so state machines can use it.
//
// Records describe what clients asked for. Placement and the progress of tasks are not
// recorded, because workers report them when they reconnect. Later releases read these
// types, so fields may be added but must never change their name or meaning.
package record

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A Record is one change to the State. It must not be modified once it has been handed to
// the journal, which encodes it on another goroutine.
type Record interface{ apply(s *State) }

// Graph defines tasks. It replaces earlier definitions of the same keys and their amendments.
type Graph struct {
	Client     string  // the program that the tasks belong to
	Program    string  // default for Go tasks that name no program
	Python     string  // the wire.PythonProgram of Python tasks
	Lineage    string  // who submitted the tasks, for admission plugins; empty if there were none
	Generation float64 // earlier graphs have lower values and run first

	// KeyGeneration tells this life of the keys from others; see wire.ClaimValues. It is 0 in older journals.
	KeyGeneration int64

	// Tasks may hold run specs by reference. A task whose run spec cannot be encoded is
	// read back with Amendment.Lost set.
	Tasks []wire.TaskDef
}

// Data defines keys whose values a client scattered. They cannot be computed.
type Data struct {
	Keys          []wire.Key
	KeyGeneration int64 // as in Graph
}

// Want records that a client wants results. A key that has no definition is taken for Data.
type Want struct {
	Client string
	Keys   []wire.Key
}

// Release records that a client no longer wants results.
type Release struct {
	Client string
	Keys   []wire.Key
}

// Amend replaces the amendment of a task. It has no effect if the task is unknown.
type Amend struct {
	Key wire.Key
	Amendment
}

// Amendment is what has changed about a task since its definition.
type Amendment struct {
	Retries    int      `msgpack:"retries,omitempty"`  // remaining
	Deaths     int      `msgpack:"deaths,omitempty"`   // worker deaths blamed on the task
	Attempts   int      `msgpack:"attempts,omitempty"` // earlier runs that failed or died
	Workers    []string `msgpack:"workers,omitempty"`
	AllowOther bool     `msgpack:"allow_other,omitempty"`
	Replicas   int      `msgpack:"replicas,omitempty"`
	ActorHome  string   `msgpack:"actor_home,omitempty"` // address of the worker that hosts the actor
	Failure    *Failure `msgpack:"failure,omitempty"`

	// KeyGeneration, if not 0, overrides the definition's generation.
	KeyGeneration int64 `msgpack:"key_generation,omitempty"`

	// Lost explains why the task can never run again. Its dependencies no longer count.
	Lost string `msgpack:"lost,omitempty"`
}

// Failure is the final error of a task.
type Failure struct {
	Origin        wire.Key `msgpack:"origin"` // the task that raised the error
	Exception     Value    `msgpack:"exception"`
	Traceback     Value    `msgpack:"traceback"`
	ExceptionText string   `msgpack:"exception_text"`
	TracebackText string   `msgpack:"traceback_text"`
	KnownErrors   []byte   `msgpack:"known_errors"`
	Deaths        [][]byte `msgpack:"deaths"`                // each is a wire.WorkerDeath, encoded as in the protocol
	MemoryNote    string   `msgpack:"memory_note,omitempty"` // how much memory the task needs

	// These describe the failure for the history, if known.
	Time    time.Time `msgpack:"time,omitempty"`
	Client  string    `msgpack:"client,omitempty"`
	Workers []string  `msgpack:"workers,omitempty"` // addresses
}

// Value is a msgpack value from a client or worker, with its out-of-band frames.
type Value struct {
	Raw    []byte   `msgpack:"raw"`
	Frames [][]byte `msgpack:"frames,omitempty"`
}

// ValueOf returns o as a Value. A Go value that an in-process peer passed by reference is
// encoded, or becomes nil if that is not possible.
func ValueOf(o wire.Opaque) Value {
	if len(o.Raw) == 0 && o.Ref != nil {
		o, _ = Encoded(o)
	}
	return Value{Raw: o.Raw, Frames: o.Frames}
}

// Opaque returns v in the form in which it is sent to peers.
func (v Value) Opaque() wire.Opaque { return wire.Opaque{Raw: v.Raw, Frames: v.Frames} }

// Encoded returns o without a Go reference.
func Encoded(o wire.Opaque) (wire.Opaque, error) {
	if len(o.Raw) > 0 || o.Ref == nil {
		return wire.Opaque{Raw: o.Raw, Frames: o.Frames}, nil
	}
	if e, ok := o.Ref.(interface{ Encode() (wire.Opaque, error) }); ok {
		return e.Encode()
	}

	raw, err := wire.AppendValue(nil, o.Ref)
	if err != nil {
		return wire.Opaque{}, err
	}
	return wire.Opaque{Raw: raw}, nil
}

// Put stores an entry in a table. See [Table.Put].
type Put struct {
	Table, Key string
	Value      any // of the table's type
}

// Delete removes an entry from a table.
type Delete struct{ Table, Key string }
