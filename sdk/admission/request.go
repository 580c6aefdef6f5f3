package admission

import (
	"maps"
	"slices"
	"time"
)

// RequestKind says what a request would add to the cluster. Later releases may add kinds.
type RequestKind string

// The kinds of requests, and the fields of [Request] that each sets besides Operation and Sender.
const (
	Graph RequestKind = "graph" // tasks from any client: Groups, Count
	Batch RequestKind = "batch" // `gdask submit` or `gdask retry`: one group, Count, Name, Command

	// PickledGraph precedes the first graph of a connection of Dask's own client. Reading such
	// graphs runs that client's code on the scheduler's host.
	PickledGraph RequestKind = "pickled-graph"

	Run            RequestKind = "run"              // a function for workers or nannies, outside of tasks
	RunOnScheduler RequestKind = "run-on-scheduler" // a function for the scheduler, which includes Dask's progress bars
	Upload         RequestKind = "upload"           // a file: Name, Bytes
	Program        RequestKind = "program"          // a Go executable or Python environment that the scheduler lacks
	RegisterPlugin RequestKind = "plugin"           // a worker, nanny or scheduler plugin: Name, Bytes
	Scatter        RequestKind = "scatter"          // values for workers: Count, Bytes
	Restrict       RequestKind = "restrict"         // a change of the workers that admitted tasks may run on
	RegisterWorker RequestKind = "worker"           // a worker that joins, or returns to a new scheduler: Worker
)

// MaxGroups is the number of groups in one request. A graph with more takes several, and all must be accepted.
const MaxGroups = 1000

// Request describes something that is about to take effect. It has no task's code, data or environment.
//
// For a batch, Count includes the tasks that have finished. Even the program in Command can be a
// placeholder, and a script appears as an argument of its shell. Retrying a future causes no
// request, because its task was already admitted.
type Request struct {
	Kind      RequestKind
	Operation string // the name in the protocol, such as "register_nanny_plugin"
	Sender    Sender

	Groups []*Group
	Count  int    // tasks in the whole graph or batch, or scattered values
	Name   string // of the batch, file or plugin, as the sender gave it
	Bytes  int64

	// Command is the program and arguments of a batch of commands. Placeholders appear as "{}", and their items are not shown.
	// It does not prove what runs, since the submitter also controls the environment and the text of a stored script.
	Command []string

	Worker *Worker

	// Parent is set if a task submits the graph. Sender then describes a connection from that task's worker.
	Parent *Parent
}

// Parent is what the scheduler has recorded about a task that submits a graph.
//
// A graph names only its parent's key. The scheduler accepts the key only on a connection with the
// identity of that task's worker: the same certificate name, or else local account, or else host.
// After a restart, any worker that has not returned yet counts as the task's worker.
//
// These requests have no Parent:
//
//   - A task's requests other than graphs, such as [Scatter] and [Run].
//   - Graphs from a command, from a Python thread that a task starts, or from gdask.NewClient
//     instead of gdask.TaskClient.
//   - Graphs whose parent the scheduler has forgotten. After a restart, that includes a batch's
//     task until its worker returns.
//   - On Dask's workers, graphs from coroutines and actors, and graphs sent with a client
//     certificate whose name is not the worker's.
type Parent struct {
	// Sender submitted the task or, if another task did, its first ancestor. It is nil if the scheduler
	// had no admission plugins when the task or an ancestor was submitted.
	Sender *Sender

	// Annotations holds the annotations of the task and its ancestors, as in [Group]. The nearest task's value takes precedence.
	Annotations map[string]any
}

// OriginalSender returns on whose behalf a request is sent, which is what per-user rules should check: the
// parent's sender if a task sends it, and otherwise Sender. It is the zero value if the parent's sender is unknown.
func (r *Request) OriginalSender() Sender {
	switch {
	case r.Parent == nil:
		return r.Sender
	case r.Parent.Sender == nil:
		return Sender{}
	}
	return *r.Parent.Sender
}

// Sender says who sent a request.
type Sender struct {
	Authenticated Authenticated
	Claimed       Claimed
}

// Values of Authenticated.Method.
const (
	ByCertificate = "certificate" // TLS, with a certificate of the cluster's authority
	ByKernel      = "local"       // a process of the scheduler's user or root, on its machine
	ByToken       = "token"       // everyone who has the cluster's token looks the same
	ByTransport   = "transport"   // a comm plugin vouches for the peer, or it is in the scheduler's process
	ByNothing     = "none"        // the cluster allows unauthenticated connections
)

// Authenticated is what the scheduler has verified about a connection.
type Authenticated struct {
	Method      string
	Certificate string // the common name, if a certificate was verified
	User        string // the account of a process on the scheduler's machine, if the kernel reports it
	Host        string // the IP address that the connection came from, if it has one
}

// Claimed is what a peer says about itself. Any peer can send any values, and many requests have none.
type Claimed struct {
	Client  string // the client's ID, which includes its name
	Process string // the program, user and host, such as "train.py (process 7 of ann@login1)"
	Task    string // the key of the task that submits the graph
}

// A Group stands for the tasks of a graph that have the same prefix, steps, annotations and settings.
//
// Prefixes and steps come from task keys. They do not name a function that is passed to
// groupby(...).apply, Series.apply or joblib, submitted with key=, or called by another function.
// The prefix of a batch is its name, or else its program.
type Group struct {
	Prefix  string // such as "train" for the key "train-5c3f"
	Runtime string // such as "go", "python" or "command"
	Actor   bool
	Count   int

	// Steps has Prefix and the prefixes of the calls that Dask has fused into these tasks, sorted. In
	// x.map_blocks(train).sum(), train runs in tasks whose prefix is "sum", so a rule about a function must check Steps.
	Steps []string

	// Annotations has the values that encoding/json would decode, except for those that Settings has.
	// A value that JSON cannot represent is nil.
	Annotations map[string]any

	Settings
}

// Settings are what a plugin can change.
//
// Reserved threads and memory are the resources "gdask-threads" and "gdask-memory", so add to
// Resources instead of replacing it. Dask's own workers cannot enforce TimeLimit.
type Settings struct {
	// Priority is higher for tasks that run first. If a graph would have over MaxGroups groups, those that differ only
	// in priority are merged and have the highest. Lowering it then caps their priorities, and raising it shifts them.
	Priority float64

	Resources         map[string]float64 // never nil
	Workers           []string           // names, addresses or hosts; empty allows all
	AllowOtherWorkers bool               // Workers is only a preference
	Retries           int
	TimeLimit         time.Duration // for each run; zero means none
}

// Worker is what a registering worker claims to be.
type Worker struct {
	Name, Address string
	Classes       []string // outermost first; empty for Dask's workers
	Runtimes      []string
	Threads       int
	Resources     map[string]float64
}

// Clone returns a copy of r whose groups' settings can be changed without affecting r.
func (r *Request) Clone() *Request {
	clone := *r
	clone.Groups = make([]*Group, len(r.Groups))
	for i, g := range r.Groups {
		copied := *g
		copied.Workers = slices.Clone(g.Workers)
		copied.Resources = make(map[string]float64, len(g.Resources))
		maps.Copy(copied.Resources, g.Resources)
		clone.Groups[i] = &copied
	}
	return &clone
}
