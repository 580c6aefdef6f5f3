// Package layer implements the connection between a worker's engine and a layer, which is
// a worker class that runs in another process. sdk/proto/CONTRACT.md specifies the protocol.
package layer

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

//go:generate msgp -io=false -tests=false -o messages_gen.go -file messages.go

// OpReply is the operation of the response to a request, in either direction.
const OpReply = "reply"

// Requests from the engine.
const (
	OpSetup          = "setup"
	OpTeardown       = "teardown"
	OpObserve        = "observe"
	OpProgramCommand = "program_command"
	OpMetrics        = "metrics"
	OpPage           = "page"
	OpPause          = "pause"
	OpPing           = "ping"
	OpRejoined       = "rejoined"
)

// Notifications from the engine.
const (
	OpWelcome = "welcome"
	OpExecute = "execute"
	OpCall    = "call"
	OpRan     = "ran"
	OpCancel  = "cancel"
	OpSeceded = "seceded"
)

// Notifications from a layer.
const (
	OpRun       = "run"
	OpInterrupt = "interrupt"
	OpReturn    = "return"
)

// Requests from a layer.
const (
	OpFunction    = "function"
	OpProgram     = "program"
	OpPure        = "pure"
	OpFingerprint = "fingerprint"
	OpSteps       = "steps"
	OpSpec        = "spec"
	OpArgs        = "args"
	OpInputs      = "inputs"
	OpMarshal     = "marshal"
	OpStdout      = "stdout"
	OpStderr      = "stderr"
	OpSecede      = "secede"
	OpRejoin      = "rejoin"
	OpWorker      = "worker"
)

// Values of Ready.Interest.
const (
	InterestSetup   = "setup"
	InterestObserve = "observe"
	InterestWrap    = "wrap"
)

// Values of Message.Cancelled.
const (
	Cancelled = "cancelled"
	TimedOut  = "timeout"
)

// A Message is a request, reply or notification. Its operation decides which fields are set.
type Message struct {
	Op      string `msg:"op"`
	Request uint64 `msg:"request,omitempty"` // pairs a request with its reply
	ID      uint64 `msg:"id,omitempty"`      // of the execute or call that the message belongs to
	Run     int    `msg:"run,omitempty"`     // which of its runs, from 1
	Error   *Error `msg:"error,omitempty"`

	Task          *Task             `msg:"task,omitempty"`
	Assigned      map[string]string `msg:"assigned,omitempty"`
	Timeout       wire.Number       `msg:"timeout,omitempty"` // seconds
	Interruptible bool              `msg:"interruptible,omitempty"`
	WatchSecede   bool              `msg:"watch_secede,omitempty"`
	Cancelled     string            `msg:"cancelled,omitempty"`
	Paused        bool              `msg:"paused,omitempty"`
	Type          string            `msg:"type,omitempty"`
	Nbytes        int64             `msg:"nbytes,omitempty"`
	Seconds       float64           `msg:"seconds,omitempty"`
	CoversClasses bool              `msg:"covers_classes,omitempty"`

	Text    string   `msg:"text,omitempty"`
	Steps   []string `msg:"steps,omitempty,allownil"`
	Data    []byte   `msg:"data,omitempty,allownil"`
	Value   *Value   `msg:"value,omitempty"`
	Inputs  []Input  `msg:"inputs,omitempty,allownil"`
	Setup   *Setup   `msg:"setup,omitempty"`
	Ready   *Ready   `msg:"ready,omitempty"`
	Command *Command `msg:"command,omitempty"`
	Metrics []Metric `msg:"metrics,omitempty,allownil"`
}

// Task describes a task that a layer executes or observes.
type Task struct {
	Key         wire.Key `msg:"key"`
	Prefix      string   `msg:"prefix"`
	Runtime     string   `msg:"runtime"`
	Client      string   `msg:"client,omitempty"`
	Attempt     int      `msg:"attempt"`
	Batch       *Batch   `msg:"batch,omitempty"`
	Annotations *Value   `msg:"annotations,omitempty"`

	Priority  []float64          `msg:"priority,omitempty,allownil"`
	Resources map[string]float64 `msg:"resources,omitempty,allownil"` // including reservations
}

// Batch identifies a task of a batch.
type Batch struct {
	Number int64  `msg:"number"`
	Name   string `msg:"name"`
	Index  int    `msg:"index"`
}

// A Value is a msgpack value, and the binary frames that its placeholders refer to.
type Value struct {
	Data   msgp.Raw `msg:"data"`
	Frames [][]byte `msg:"frames,omitempty,allownil"`
}

// An Input is the result of one of a task's dependencies.
type Input struct {
	Key   wire.Key `msg:"key"`
	Value *Value   `msg:"value,omitempty"`
	Error *Error   `msg:"error,omitempty"`
}

// An Error describes the failure of a run, a task or a request.
type Error struct {
	Text       string `msg:"text"`
	Traceback  string `msg:"traceback,omitempty"`
	Reschedule bool   `msg:"reschedule,omitempty"`
	ExitCode   int    `msg:"exit_code,omitempty"`
	Known      []byte `msg:"known,omitempty,allownil"` // see package knownerrors
}

// Setup describes the worker that a layer belongs to.
type Setup struct {
	Name    string `msg:"name"`
	Pool    string `msg:"pool"`
	Index   int    `msg:"index"`
	Threads int    `msg:"threads"`

	// Environment holds all of the tasks' variables. Set and Unset are the changes that the
	// classes before this one made to it.
	Environment map[string]string `msg:"environment"`
	Set         map[string]string `msg:"set,omitempty"`
	Unset       []string          `msg:"unset,omitempty,allownil"`
}

// Ready is a layer's response to Setup.
type Ready struct {
	Interest     string   `msg:"interest"`
	OnlyRuntimes []string `msg:"only_runtimes,omitempty,allownil"`
	OnlyPrefixes []string `msg:"only_prefixes,omitempty,allownil"`

	// Requests lists the optional requests that the layer handles.
	Requests           []string `msg:"requests,omitempty,allownil"`
	OneCallPerThread   bool     `msg:"one_call_per_thread,omitempty"`
	StartProgramsFirst bool     `msg:"start_programs_first,omitempty"`

	Set       map[string]string `msg:"set,omitempty"`
	Unset     []string          `msg:"unset,omitempty,allownil"`
	Resources wire.Resources    `msg:"resources,omitempty"`

	// Calls lists the runtimes whose functions are in the layer, and Program identifies their code.
	Runtimes []string          `msg:"runtimes,omitempty,allownil"`
	Schemas  map[string]string `msg:"runtime_schemas,omitempty"`
	Calls    []string          `msg:"calls,omitempty,allownil"`
	Program  string            `msg:"program,omitempty"`
}

// A Command is a process that the worker is about to start.
type Command struct {
	Path string   `msg:"path"`
	Args []string `msg:"args"`
	Env  []string `msg:"env"`
	Dir  string   `msg:"dir,omitempty"`
}

// A Metric is a single Prometheus sample.
type Metric struct {
	Name   string            `msg:"name"`
	Help   string            `msg:"help,omitempty"`
	Value  wire.Number       `msg:"value"`
	Labels map[string]string `msg:"labels,omitempty"`
}
