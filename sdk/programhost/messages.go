package programhost

import "github.com/gdask/gdask/sdk/wire"

//go:generate msgp -io=false -tests=false -o messages_gen.go -file messages.go

// ToHost is a message from the worker to the program host. Each field is an independent
// notification or request, and a message may set several. Program hosts ignore unknown
// fields.
type ToHost struct {
	// Welcome is the response to Hello.
	Welcome *Welcome `msg:"welcome,omitempty"`

	// Release lists the handles of values that the worker no longer needs.
	Release []uint64 `msg:"release,omitempty,allownil"`

	// Runs lists runs to execute sequentially, in order. It is only sent on work
	// connections. The program host responds with Results, in one or more messages.
	Runs []Run `msg:"runs,omitempty,allownil"`

	// Keep lists values to hold under their handles. It is only sent to the program host
	// for Dask tasks, and has no response.
	Keep []Input `msg:"keep,omitempty,allownil"`

	// Get requests the values of handles. It is only sent on work connections. The
	// program host responds with Values, in the same order.
	Get []uint64 `msg:"get,omitempty,allownil"`

	// Exact makes Get return an error for any value that would not survive encoding and
	// decoding. The worker spills the other values to disk and releases their handles.
	Exact bool `msg:"exact,omitempty"`

	// NoFiles indicates that the worker currently cannot open shared memory files. For
	// the next minute, the program host sends large values inline on this connection.
	NoFiles bool `msg:"no_files,omitempty"`

	// Recipient and Serializers are the "who" and "serializers" fields of the get_data
	// request that caused Get. They are only sent to the program host for Dask tasks.
	Recipient   string   `msg:"recipient,omitempty"`
	Serializers []string `msg:"serializers,omitempty,allownil"`

	// Cancel cancels the contexts of runs that are no longer needed.
	Cancel []Cancel `msg:"cancel,omitempty,allownil"`

	// Connect requests this many additional work connections.
	Connect int `msg:"connect,omitempty"`

	// HeapLimit is the memory limit in bytes that the program host should observe. Zero
	// leaves it unchanged.
	HeapLimit int64 `msg:"heap_limit,omitempty"`

	// Request is an operation other than a run, such as an actor method call.
	Request *Request `msg:"request,omitempty"`

	// Answer is the response to a request from the program host.
	Answer *Answer `msg:"answer,omitempty"`

	// Stop asks the program host to exit.
	Stop *Stop `msg:"stop,omitempty"`
}

// ToWorker is a message from the program host to the worker.
type ToWorker struct {
	// Hello is the first message on each connection.
	Hello *Hello `msg:"hello,omitempty"`

	// Results is the response to Runs.
	Results []Result `msg:"results,omitempty,allownil"`

	// Values is the response to Get.
	Values []Value `msg:"values,omitempty,allownil"`

	// Request is a request to the worker on behalf of a running function.
	Request *Request `msg:"request,omitempty"`

	// Answer is the response to a request from the worker.
	Answer *Answer `msg:"answer,omitempty"`
}

// Connection types.
const (
	// ControlConnection is the first connection. Either side may send at any time.
	ControlConnection = "control"

	// WorkConnection carries runs and large values. The worker sends Runs or Get, and
	// waits for the response before sending again.
	WorkConnection = "work"
)

// Hello introduces a program host. Work connections only require Connection and Token.
type Hello struct {
	Connection string `msg:"connection"`
	Token      string `msg:"token"` // from the environment; see TokenEnv

	// SharedMemory indicates that the program host can read shared memory frames on this
	// connection, so large frames need not be copied through the socket.
	SharedMemory bool `msg:"shared_memory,omitempty"`

	// LargeValues indicates that the program host can read strings and msgpack in frames
	// on this connection.
	LargeValues bool `msg:"large_values,omitempty"`

	// Notes indicates that the program host reads value notes, which carry time zones and
	// Go types.
	Notes bool `msg:"notes,omitempty"`

	// ProgressFile is the path of the file in which a work connection's thread records
	// its progress. Only the program host for Dask tasks sets it.
	ProgressFile string `msg:"progress_file,omitempty"`

	// Version and OldestVersion are the newest and oldest contract versions that the
	// program host supports.
	Version       int        `msg:"version,omitempty"`
	OldestVersion int        `msg:"oldest_version,omitempty"`
	Pid           int        `msg:"pid,omitempty"`
	Language      string     `msg:"language,omitempty"` // such as "go" or "python"
	Functions     []Function `msg:"functions,omitempty,allownil"`

	// MaxRuns is the number of runs that the process can execute concurrently. Zero means
	// no limit. A worker with more slots starts more processes.
	MaxRuns int `msg:"max_runs,omitempty"`

	// Operations lists the requests that the program host handles.
	Operations []string `msg:"operations,omitempty,allownil"`
}

// Function is a function that clients can call.
type Function struct {
	Name      string `msg:"name"`
	Signature string `msg:"signature"` // for display, in the program host's language
}

// Welcome describes the worker to the program host.
type Welcome struct {
	Version        int    `msg:"version"` // contract version for the rest of the connection
	Worker         string `msg:"worker"`  // contact address
	Name           string `msg:"name"`
	Scheduler      string `msg:"scheduler"` // contact address
	LocalDirectory string `msg:"local_directory"`
	Threads        int    `msg:"threads"`     // the worker's slot count
	Connections    int    `msg:"connections"` // number of work connections to open now
	LogLevel       string `msg:"log_level,omitempty"`

	// SharedMemory indicates that the worker can read shared memory frames on all of the
	// program host's connections.
	SharedMemory bool `msg:"shared_memory,omitempty"`

	// LargeValues indicates that the worker can read strings and msgpack in frames on all
	// of the program host's connections.
	LargeValues bool `msg:"large_values,omitempty"`

	// Security holds the worker's certificates and token, for functions that connect to
	// the cluster. It is the JSON encoding of package security's options.
	Security []byte `msg:"security,omitempty"`

	// ProfileInterval is the minimum time in seconds between profile samples for
	// OpProfile. Zero disables profiling.
	ProfileInterval float64 `msg:"profile_interval,omitempty"`

	// MemoryTarget is the size in bytes above which a result is spilled immediately. Zero
	// means no limit.
	MemoryTarget int64 `msg:"memory_target,omitempty"`
}

// Run is a single execution of a task.
type Run struct {
	// ID is chosen by the worker and is never reused within a program host. If the result
	// is kept, ID is also its handle.
	ID  uint64   `msg:"id"`
	Key wire.Key `msg:"key"`

	// Call is the function and its arguments, encoded by package task.
	Call   wire.Opaque `msg:"call"`
	Inputs []Input     `msg:"inputs,omitempty,allownil"`

	// Timeout is in seconds. Zero means no timeout.
	Timeout     float64     `msg:"timeout,omitempty"`
	Priority    []float64   `msg:"priority,omitempty,allownil"`
	Annotations wire.Opaque `msg:"annotations,omitzero"`

	// Modules is the ID of the description of a Python task's program.
	Modules string `msg:"modules,omitempty"`

	// Actor indicates that the result is an object that stays in the program host and
	// whose methods are called through requests.
	Actor bool `msg:"actor,omitempty"`

	// Assigned holds the resources that the worker class reserved for this run, such as a
	// GPU index. Functions can query it.
	Assigned map[string]string `msg:"assigned,omitempty,allownil"`

	// Origin is sent only to a program host in which worker classes run.
	Origin *Origin `msg:"origin,omitempty"`
}

// Origin says who submitted a task, and how often it has run.
type Origin struct {
	Client  string `msg:"client"`
	Attempt int    `msg:"attempt"` // from 1

	// These are zero unless the task is part of a batch.
	Batch      int64  `msg:"batch,omitempty"`
	BatchName  string `msg:"batch_name,omitempty"`
	BatchIndex int    `msg:"batch_index,omitempty"`

	// Resources holds the task's resources and reservations, if it has any. A pointer keeps Origin comparable.
	Resources *wire.Resources `msg:"resources,omitempty"`
}

// Input is the result of a task that the call depends on.
type Input struct {
	Key wire.Key `msg:"key"`

	// Handle identifies a value held by the program host. If it is 0, Value is only used
	// for this run.
	Handle uint64 `msg:"handle,omitempty"`

	// Value is sent with the first run that needs it. If Handle is set, the program host
	// keeps the value under that handle.
	Value wire.Opaque `msg:"value,omitzero"`
}

// Run outcomes. An empty outcome means that the function returned a value.
const (
	Failed     = "failed"     // the error is in Result.Failure
	Reschedule = "reschedule" // the function asked to run again, possibly elsewhere
	NotBegun   = "not-begun"  // returned unstarted, because earlier runs are taking too long
	Seceded    = "seceded"    // still running without a slot; another result follows

	// NotReceived means that the run did not start, because the program host could not
	// open the descriptors sent with the message. The worker resends the run, and sends
	// no descriptors for a minute. Result.Failure is also set.
	NotReceived = "not-received"
)

// Result reports the outcome of a run.
type Result struct {
	Run     uint64 `msg:"run"`
	Outcome string `msg:"outcome,omitempty"`

	// Kept indicates that the value stays in the program host until the worker releases
	// the handle Run. Otherwise the value is in Value. If Kept is set, Value may still
	// hold a copy of a small value.
	Kept   bool        `msg:"kept,omitempty"`
	Value  wire.Opaque `msg:"value,omitzero"`
	Type   string      `msg:"type,omitempty"`   // the value's type name, for display
	Nbytes int64       `msg:"nbytes,omitempty"` // in-memory size of the value

	// Start and Stop are the times at which the function was called and returned, in Unix
	// nanoseconds.
	Start   int64    `msg:"start,omitempty"`
	Stop    int64    `msg:"stop,omitempty"`
	Failure *Failure `msg:"failure,omitempty"`

	// Class is the value's pickled class, for Python clients. Only the program host for
	// Dask tasks sets it and the fields below.
	Class wire.Opaque `msg:"class,omitzero"`

	// Pickled holds a small value as a pickle, which saves Python clients a fetch.
	Pickled wire.Opaque `msg:"pickled,omitzero"`

	// Thread and Metadata are the corresponding fields of Dask's task-finished message.
	Thread   wire.Opaque `msg:"thread,omitzero"`
	Metadata wire.Opaque `msg:"metadata,omitzero"`
}

// Failure describes the error of a failed run.
type Failure struct {
	Text      string      `msg:"text"`
	Traceback string      `msg:"traceback,omitempty"`
	Exception wire.Opaque `msg:"exception,omitzero"` // the pickled exception, for Python clients

	// PickledTraceback is the traceback in the format that Dask workers send. Python
	// clients use it to raise the exception.
	PickledTraceback wire.Opaque `msg:"pickled_traceback,omitzero"`

	// Errors holds the wrapped errors that errors.Is and errors.As can match in the
	// client, as a msgpack map from names such as "context.DeadlineExceeded" to bytes.
	// Workers forward it unchanged.
	Errors []byte `msg:"errors,omitempty"`

	// Input is the key of an input that could not be decoded, if that is why the function
	// was not called. The scheduler then runs the task on another worker that holds it.
	Input wire.Key `msg:"input,omitzero"`
}

// Value holds the value of a handle, or the reason why it cannot be sent.
type Value struct {
	Value wire.Opaque `msg:"value,omitzero"`
	Error string      `msg:"error,omitempty"`
}

// Cancel cancels one run. Because it can use a different connection, it may arrive before
// the run itself. A run that has not started is reported as NotBegun.
type Cancel struct {
	Run   uint64 `msg:"run"`
	Cause string `msg:"cause"` // CauseCancelled or CauseTimeout
}

// Cancellation causes.
const (
	CauseCancelled = "cancelled" // the result is no longer needed, or the worker is stopping
	CauseTimeout   = "timeout"   // the time limit of the task or worker class expired
)

// Request invokes an operation. The sender chooses ID. Requests with ID 0 get no response
// and are handled in order. See [OpRun] and the related constants for the operations.
type Request struct {
	ID   uint64      `msg:"id"`
	Op   string      `msg:"op"`
	Run  uint64      `msg:"run,omitempty"` // the associated run, if any
	Body wire.Opaque `msg:"body,omitzero"`
}

// Gather is the body of [OpGather].
type Gather struct {
	Peer    string   `msg:"peer"` // address of the worker that holds the result
	Key     wire.Key `msg:"key"`
	Handle  uint64   `msg:"handle"`
	Timeout float64  `msg:"timeout"` // seconds
}

// Answer is the response to the request with the same ID.
type Answer struct {
	ID    uint64      `msg:"id"`
	Body  wire.Opaque `msg:"body,omitzero"`
	Error string      `msg:"error,omitempty"`
}

// Stop asks the program host to exit. Patience is the grace period for runs in progress,
// in seconds.
type Stop struct {
	Patience float64 `msg:"patience"`
}
