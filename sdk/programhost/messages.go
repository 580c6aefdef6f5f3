package programhost

import "github.com/gdask/gdask/sdk/wire"

//go:generate msgp -io=false -tests=false -o messages_gen.go -file messages.go

// ToHost is a message of the worker. Each field that is set says or asks something; a
// message may have several. Program hosts ignore fields that they do not know.
type ToHost struct {
	// Welcome is the answer to Hello.
	Welcome *Welcome `msg:"welcome,omitempty"`
	// Release lists handles of values that the worker needs no more.
	Release []uint64 `msg:"release,omitempty,allownil"`
	// Runs are to be done one after the other, in this order. Only work connections have
	// them. The program host answers with the Results, in one message or in several.
	Runs []Run `msg:"runs,omitempty,allownil"`
	// Get asks for the values of handles. Only work connections have it. The program host answers
	// with Values, in the same order.
	Get []uint64 `msg:"get,omitempty,allownil"`
	// Exact asks for errors in place of those of Get that would change when they are encoded and
	// decoded: the worker writes the others to disk and frees their handles.
	Exact bool `msg:"exact,omitempty"`
	// NoFiles says that the worker cannot open files of shared memory at the moment. The program
	// host sends large values themselves on this connection, for a minute.
	NoFiles bool `msg:"no_files,omitempty"`
	// Recipient and Serializers are who and serializers of the get_data that Get is for. Only the
	// program host of Dask's tasks gets them.
	Recipient   string   `msg:"recipient,omitempty"`
	Serializers []string `msg:"serializers,omitempty,allownil"`
	// Cancel ends the contexts of runs that are no longer needed.
	Cancel []Cancel `msg:"cancel,omitempty,allownil"`
	// Connect asks for so many more work connections.
	Connect int `msg:"connect,omitempty"`
	// HeapLimit is the memory in bytes that the program host should stay below; 0: as before.
	HeapLimit int64 `msg:"heap_limit,omitempty"`
	// Request is an operation that is no run, such as a call of an actor's method.
	Request *Request `msg:"request,omitempty"`
	// Answer is that to a request of the program host.
	Answer *Answer `msg:"answer,omitempty"`
	// Stop asks the program host to end.
	Stop *Stop `msg:"stop,omitempty"`
}

// ToWorker is a message of the program host.
type ToWorker struct {
	// Hello is the first message on each connection.
	Hello *Hello `msg:"hello,omitempty"`
	// Results are those of Runs.
	Results []Result `msg:"results,omitempty,allownil"`
	// Values are the answer to Get.
	Values []Value `msg:"values,omitempty,allownil"`
	// Request asks the worker something for a function that runs.
	Request *Request `msg:"request,omitempty"`
	// Answer is that to a request of the worker.
	Answer *Answer `msg:"answer,omitempty"`
}

// Kinds of connections.
const (
	// ControlConnection is the first one. Both sides may send at any time.
	ControlConnection = "control"
	// WorkConnection carries runs and large values. The worker sends Runs or Get, and the
	// program host answers before the worker sends again.
	WorkConnection = "work"
)

// Hello is what a program host says of itself. Work connections need only Connection and Token.
type Hello struct {
	Connection string `msg:"connection"`
	Token      string `msg:"token"` // from the environment, see TokenEnv
	// SharedMemory says that the program host can read frames in shared memory on this connection,
	// so that large ones need not be sent.
	SharedMemory bool `msg:"shared_memory,omitempty"`
	// LargeValues says that the program host can read texts and msgpack in frames on this
	// connection.
	LargeValues bool `msg:"large_values,omitempty"`
	// Notes says that the program host reads the notes of values, which have the zones of times and the
	// types of Go.
	Notes bool `msg:"notes,omitempty"`
	// ProgressFile is the path of the file in which the thread of a work connection notes how far it has come. Only the process
	// for Dask's tasks has them.
	ProgressFile string `msg:"progress_file,omitempty"`
	// Version is the newest version of the contract that the program host speaks, and
	// OldestVersion the oldest one.
	Version       int        `msg:"version,omitempty"`
	OldestVersion int        `msg:"oldest_version,omitempty"`
	Pid           int        `msg:"pid,omitempty"`
	Language      string     `msg:"language,omitempty"` // such as "go" or "python"
	Functions     []Function `msg:"functions,omitempty,allownil"`
	// MaxRuns is how many runs the process can do at a time; 0 means any number. A worker
	// with more slots starts more processes.
	MaxRuns int `msg:"max_runs,omitempty"`
	// Operations lists the requests that the program host answers.
	Operations []string `msg:"operations,omitempty,allownil"`
}

// Function is a function that clients can call.
type Function struct {
	Name      string `msg:"name"`
	Signature string `msg:"signature"` // for people, in the program host's language
}

// Welcome tells the program host about its worker.
type Welcome struct {
	Version        int    `msg:"version"` // of the contract, for the rest of the connection
	Worker         string `msg:"worker"`  // contact address
	Name           string `msg:"name"`
	Scheduler      string `msg:"scheduler"` // contact address
	LocalDirectory string `msg:"local_directory"`
	Threads        int    `msg:"threads"`     // slots of the worker
	Connections    int    `msg:"connections"` // work connections that the program host opens now
	LogLevel       string `msg:"log_level,omitempty"`
	// SharedMemory says that the worker can read frames in shared memory on all connections of the
	// program host.
	SharedMemory bool `msg:"shared_memory,omitempty"`
	// LargeValues says that the worker can read texts and msgpack in frames on all connections of
	// the program host.
	LargeValues bool `msg:"large_values,omitempty"`
	// Security has the certificates and the token of the worker, for functions that connect to the
	// cluster: the options of package security as JSON.
	Security []byte `msg:"security,omitempty"`
	// ProfileInterval is the least time in seconds between two looks at what functions do, for
	// OpProfile; 0 means that the worker wants no profiles.
	ProfileInterval float64 `msg:"profile_interval,omitempty"`
	// MemoryTarget is the size in bytes above which a result goes to disk at once; 0 means no limit.
	MemoryTarget int64 `msg:"memory_target,omitempty"`
}

// Run is one run of a task.
type Run struct {
	// ID is chosen by the worker and never used again in this program host. It is also the handle
	// of the result, when that is kept.
	ID  uint64   `msg:"id"`
	Key wire.Key `msg:"key"`
	// Call is the function with its arguments, as package task encodes them.
	Call   wire.Opaque `msg:"call"`
	Inputs []Input     `msg:"inputs,omitempty,allownil"`
	// Timeout in seconds; 0 means none.
	Timeout     float64     `msg:"timeout,omitempty"`
	Priority    []float64   `msg:"priority,omitempty,allownil"`
	Annotations wire.Opaque `msg:"annotations,omitzero"`
	// Actor says that the result is an object that stays in the program host, whose methods are
	// called by requests.
	Actor bool `msg:"actor,omitempty"`
	// Assigned is what the worker class has for this run alone, such as the number of a GPU, for
	// functions that ask.
	Assigned map[string]string `msg:"assigned,omitempty,allownil"`
}

// Input is the result of another task, which the call needs.
type Input struct {
	Key wire.Key `msg:"key"`
	// Handle names a value that the program host has. With 0, Value is for this run alone.
	Handle uint64 `msg:"handle,omitempty"`
	// Value is sent with the first run that needs it. The program host keeps it under Handle, if
	// there is one.
	Value wire.Opaque `msg:"value,omitzero"`
}

// Outcomes of a run. The empty text means that the function has returned a value.
const (
	Failed     = "failed"     // with an error: Result.Failure
	Reschedule = "reschedule" // the function wants to run again, perhaps elsewhere
	NotBegun   = "not-begun"  // the program host gives the run back, because those before it take long
	Seceded    = "seceded"    // the function goes on without a slot; another result follows
	// NotReceived means that the run has not begun, because the program host could not open the
	// files that came with the message. The worker sends the run again, and for a minute no files.
	// Result.Failure says it for older workers.
	NotReceived = "not-received"
)

// Result is what became of a run.
type Result struct {
	Run     uint64 `msg:"run"`
	Outcome string `msg:"outcome,omitempty"`
	// Kept says that the value stays in the program host, until the worker releases the handle Run.
	// Otherwise Value has it. With Kept, Value may have a copy that is small.
	Kept   bool        `msg:"kept,omitempty"`
	Value  wire.Opaque `msg:"value,omitzero"`
	Type   string      `msg:"type,omitempty"`   // name of the value's type, for people
	Nbytes int64       `msg:"nbytes,omitempty"` // size of the value in memory
	// Start and Stop are when the function was called and returned, in nanoseconds since 1970.
	Start   int64    `msg:"start,omitempty"`
	Stop    int64    `msg:"stop,omitempty"`
	Failure *Failure `msg:"failure,omitempty"`
	// Class is the pickled class of the value, for clients in Python. Only the program host of Dask's
	// tasks sends it, and the fields below.
	Class wire.Opaque `msg:"class,omitzero"`
	// Pickled is a small value as a pickle, so that clients in Python need not fetch it.
	Pickled wire.Opaque `msg:"pickled,omitzero"`
	// Thread and Metadata are the fields of these names in Dask's report that a task has finished.
	Thread   wire.Opaque `msg:"thread,omitzero"`
	Metadata wire.Opaque `msg:"metadata,omitzero"`
}

// Failure is an error.
type Failure struct {
	Text      string      `msg:"text"`
	Traceback string      `msg:"traceback,omitempty"`
	Exception wire.Opaque `msg:"exception,omitzero"` // the pickled exception, for Python clients
	// PickledTraceback is the traceback as Dask's workers send it, with which clients in Python raise the exception.
	PickledTraceback wire.Opaque `msg:"pickled_traceback,omitzero"`
	// Errors has what errors.Is and errors.As can find in the client's program: an encoded
	// msgpack map from names such as "context.DeadlineExceeded" to bytes. Workers pass it on.
	Errors []byte `msg:"errors,omitempty"`
}

// Value is the value of a handle, or why it cannot be sent.
type Value struct {
	Value wire.Opaque `msg:"value,omitzero"`
	Error string      `msg:"error,omitempty"`
}

// Cancel ends one run. It may arrive before the run, since it may come over another
// connection. A run that has not begun is answered with NotBegun.
type Cancel struct {
	Run   uint64 `msg:"run"`
	Cause string `msg:"cause"` // CauseCancelled or CauseTimeout
}

// Causes of Cancel.
const (
	CauseCancelled = "cancelled" // nobody needs the result any more, or the worker ends
	CauseTimeout   = "timeout"   // the time that the task or the worker class allows has passed
)

// Request is an operation with an answer. ID is chosen by the sender. With 0 there is no
// answer, and the receiver handles such requests in their order. See [OpRun] and the other
// constants for the operations.
type Request struct {
	ID   uint64      `msg:"id"`
	Op   string      `msg:"op"`
	Run  uint64      `msg:"run,omitempty"` // the run that it belongs to, if any
	Body wire.Opaque `msg:"body,omitzero"`
}

// Gather is the body of [OpGather].
type Gather struct {
	Peer    string   `msg:"peer"` // address of the worker that has the result
	Key     wire.Key `msg:"key"`
	Handle  uint64   `msg:"handle"`
	Timeout float64  `msg:"timeout"` // seconds
}

// Answer is that to the request with the same ID.
type Answer struct {
	ID    uint64      `msg:"id"`
	Body  wire.Opaque `msg:"body,omitzero"`
	Error string      `msg:"error,omitempty"`
}

// Stop asks for the end of the program host. Runs have so many seconds to end.
type Stop struct {
	Patience float64 `msg:"patience"`
}
