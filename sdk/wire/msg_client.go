package wire

// This file defines the messages of the client stream.

// RegisterClient (client to scheduler, "register-client") opens the client stream.
type RegisterClient struct {
	Client   string `msg:"client"`
	Versions Opaque `msg:"versions"`
	Reply    bool   `msg:"reply"`

	// Worker is set if the client was created by a task on that worker. The client is
	// removed along with the worker.
	Worker string `msg:"gdask_worker,omitempty"`

	// Process describes the client's program, user and host, for display.
	Process string `msg:"gdask_process,omitempty"`

	// Weight is the client's share of the threads relative to other clients. Zero means 1.
	Weight float64 `msg:"gdask_weight,omitempty"`

	// Environment is the ID of the environment in which the client's Python tasks run. It is empty
	// for the workers' own.
	Environment string `msg:"gdask_environment,omitempty"`
}

// Epoch identifies one of the successive schedulers that share a journal. It is zero for
// a scheduler without a journal.
type Epoch struct {
	Cluster string `msg:"cluster"` // random ID of the journal
	Number  int64  `msg:"number"`  // 1 for the first scheduler
}

// IsZero reports whether the scheduler has no journal.
func (e Epoch) IsZero() bool { return e == Epoch{} }

// Precedes reports whether e belongs to a scheduler that other has replaced. A peer that
// has seen other must not use it.
func (e Epoch) Precedes(other Epoch) bool {
	return e.Cluster == other.Cluster && e.Number < other.Number
}

// StreamStart (scheduler to client, "stream-start") must be the only message in the first batch.
type StreamStart struct {
	Warning string `msg:"warning"`
	Error   string `msg:"error"`
	Epoch   Epoch  `msg:"gdask_epoch,omitzero"`

	// Lost explains why the scheduler may lack changes that its predecessor acknowledged.
	Lost string `msg:"gdask_lost,omitempty"`

	// LockGrace is for how many seconds the client keeps its locks after its last sign of life. It is
	// zero if the scheduler makes no such promise.
	LockGrace float64 `msg:"gdask_lock_grace,omitempty"`

	// Source is the client's address as the scheduler sees it, which reveals a proxy.
	Source string `msg:"gdask_source,omitempty"`

	// Generations reports that the scheduler repeats a [ClientGeneration].
	Generations bool `msg:"gdask_generations,omitempty"`
}

// RevokeLocksOp (scheduler to client) tells a task's client that its worker has been removed, so it
// must cancel the holders of its locks.
const RevokeLocksOp = "revoke-locks"

// UpdateGraph (client to scheduler, "update-graph") submits tasks. Python clients set
// ExprSer, and Go clients set Tasks.
type UpdateGraph struct {
	ExprSer          Opaque   `msg:"expr_ser"`
	Keys             KeySet   `msg:"keys"`
	InternalPriority Opaque   `msg:"internal_priority"`
	SubmittingTask   Key      `msg:"submitting_task"` // encoded as nil when empty
	FifoTimeout      Duration `msg:"fifo_timeout"`
	Actors           Opaque   `msg:"actors"`
	Code             Opaque   `msg:"code"`
	Annotations      Opaque   `msg:"annotations"`
	SpanMetadata     Opaque   `msg:"span_metadata"`

	// Tasks holds a gdask client's graph, in submission order.
	Tasks TaskDefs `msg:"gdask_tasks,omitzero"`

	// Program is the default for tasks that do not specify a program.
	Program string `msg:"gdask_program,omitempty"`

	// Binding is the environment of the Python tasks: an ID or OwnEnvironment. It defaults to the client's.
	Binding string `msg:"gdask_binding,omitempty"`

	// Generation numbers the submission within its client; see [ClientGeneration].
	Generation int64 `msg:"gdask_generation,omitempty"`

	// WantsSteps is set by the scheduler to ask the graph reader for TaskDef.Steps.
	WantsSteps bool `msg:"gdask_steps,omitempty"`
}

// TaskDef describes one task in a graph. The scheduler reads every field except RunSpec,
// which it forwards to the worker.
type TaskDef struct {
	Key          Key       `msg:"key"`
	RunSpec      Opaque    `msg:"run_spec"`
	Runtime      string    `msg:"runtime,omitempty"`
	Program      string    `msg:"program,omitempty"` // see ComputeTask.Program
	Dependencies []Key     `msg:"dependencies,omitempty,allownil"`
	Order        int64     `msg:"order,omitempty"`    // position in the static ordering; lower runs first
	Priority     float64   `msg:"priority,omitempty"` // user priority; higher runs first
	Retries      int       `msg:"retries,omitempty"`
	Workers      []string  `msg:"workers,omitempty,allownil"` // addresses, names or hosts
	AllowOther   bool      `msg:"allow_other_workers,omitempty"`
	Resources    Resources `msg:"resources,omitzero"`
	Actor        bool      `msg:"actor,omitempty"`
	Timeout      float64   `msg:"timeout,omitempty"` // seconds per run; 0 means no timeout
	Annotations  Opaque    `msg:"annotations,omitzero"`
	Steps        []string  `msg:"steps,omitempty,allownil"` // names of other calls that Dask has fused into it; only for admission plugins

	// Functions names the user's functions in the tasks of this one's group, which their keys may omit. One task of a group has it.
	Functions []string `msg:"functions,omitempty,allownil"`

	// CallDigests identify the call if the user has named its key. Two definitions of a key are different calls if
	// both have digests, and they share none.
	CallDigests []int64 `msg:"call_digests,omitempty,allownil"`
}

// ClientReleasesKeys (client to scheduler, "client-releases-keys") reports that the
// client no longer needs these results.
type ClientReleasesKeys struct {
	Keys   []Key  `msg:"keys"`
	Client string `msg:"client"`

	// Interrupt also stops the runs of the tasks that are no longer wanted. gdask only.
	Interrupt bool `msg:"gdask_interrupt,omitempty"`
}

// ClientDesiresKeys (client to scheduler, "client-desires-keys") reports that the client
// needs these results.
type ClientDesiresKeys struct {
	Keys   []Key  `msg:"keys"`
	Client string `msg:"client,omitempty"`
}

// DescribeModules (client to scheduler, "gdask-modules") says what the client's later Python tasks expect of the
// program's modules. Only Python reads the description. gdask only.
type DescribeModules struct {
	Description [][]byte `msg:"description"` // in parts, most of which are the same as in the previous one
}

// Op implements Msg.
func (*DescribeModules) Op() string { return "gdask-modules" }

// HeartbeatClient (client to scheduler, "heartbeat-client") reports that the client is alive.
type HeartbeatClient struct{}

// AdjustHeartbeatInterval (scheduler to client) is the response to HeartbeatClient.
// Interval is in seconds.
type AdjustHeartbeatInterval struct {
	Interval float64 `msg:"interval"`
}

// CloseClient (client to scheduler, "close-client") closes the session permanently.
type CloseClient struct{}

// CloseStream ("close-stream") closes a batched stream.
type CloseStream struct{}

// CancelKeys (client to scheduler, "cancel-keys") cancels tasks.
type CancelKeys struct {
	Keys   []Key  `msg:"keys"`
	Force  bool   `msg:"force"`
	Reason string `msg:"reason"`
	Msg    string `msg:"msg"`

	// Interrupt also stops the runs of the tasks that are no longer wanted. gdask only.
	Interrupt bool `msg:"gdask_interrupt,omitempty"`
}

// ReportKey (client to scheduler, "report-key") requests a key's current state.
type ReportKey struct {
	Key Key `msg:"key"`
}

// KeyInMemory (scheduler to client, "key-in-memory") reports that a result is available.
type KeyInMemory struct {
	Key      Key      `msg:"key"`
	Type     Opaque   `msg:"type"`
	Workers  []string `msg:"workers,omitempty,allownil"`
	Typename string   `msg:"typename,omitempty"` // gdask only
	Nbytes   int64    `msg:"nbytes,omitempty"`   // gdask only

	// Value is forwarded from TaskFinished.Value. gdask only.
	Value *Opaque `msg:"gdask_value,omitempty"`
}

// CancelledKeys (scheduler to client, "cancelled-keys") reports cancelled tasks.
type CancelledKeys struct {
	Keys   []Key  `msg:"keys"`
	Reason string `msg:"reason"`
	Msg    string `msg:"msg"`
}

// TaskRetried (scheduler to client, "task-retried") reports that a task is being retried.
type TaskRetried struct {
	Key Key `msg:"key"`
}

// LostData (scheduler to client, "lost-data") reports that a result was lost.
type LostData struct {
	Key Key `msg:"key"`
}

// Restart (scheduler to client, "restart") reports that all futures are cancelled. Its
// fields are used by the "restart" requests to schedulers and nannies, which share the
// op.
type Restart struct {
	Timeout        Opaque `msg:"timeout,omitzero"`
	WaitForWorkers Opaque `msg:"wait_for_workers,omitzero"`
	Client         string `msg:"client,omitempty"`
	StimulusID     string `msg:"stimulus_id,omitempty"`
	Reason         string `msg:"reason,omitempty"`
}

// EachOpaque implements Carrier.
func (z *Restart) EachOpaque(f func(*Opaque)) {
	f(&z.Timeout)
	f(&z.WaitForWorkers)
}

// SubscribeTopic (client to scheduler, "subscribe-topic") subscribes a client to a
// topic's events, which are delivered as Event messages.
type SubscribeTopic struct {
	Topic  string `msg:"topic"`
	Client string `msg:"client"`
}

// UnsubscribeTopic (client to scheduler, "unsubscribe-topic") cancels a subscription.
type UnsubscribeTopic struct {
	Topic  string `msg:"topic"`
	Client string `msg:"client"`
}

// Event (scheduler to client, "event") delivers an event to a subscriber. The Event field
// holds [time, msg].
type Event struct {
	Topic string `msg:"topic"`
	Event Opaque `msg:"event"`
}

// Error (scheduler to client, "error") reports a failure of the stream itself.
type Error struct {
	Message string `msg:"message"`
}

// ResumeClient (client to scheduler, "resume-client") is the first message that the
// Python gdask.Client sends on each connection. It asks the scheduler to keep the
// client's keys if the connection is lost. This message and the next three are gdask
// only.
type ResumeClient struct {
	Keys []Key `msg:"keys"` // keys for which the client holds futures
}

// ClientResumed (scheduler to client, "client-resumed") is the response to ResumeClient.
// It follows the messages about tasks that finished while the client was disconnected.
type ClientResumed struct {
	// Known is false if the scheduler has no state for the client, because it restarted
	// or the client was disconnected for too long.
	Known      bool  `msg:"known"`
	Received   int64 `msg:"received"`   // client messages received across all connections
	Unknown    []Key `msg:"unknown"`    // keys in ResumeClient.Keys that the scheduler does not know
	Unfinished []Key `msg:"unfinished"` // keys with neither a result nor an error
}

// ConfirmMessages (client to scheduler, "confirm-messages") asks how many messages the
// scheduler has received.
type ConfirmMessages struct {
	Released []Key `msg:"released"` // keys without a future

	// Urgent means that a call is waiting for the response, so the journal must not wait to collect more records.
	Urgent bool `msg:"urgent,omitempty"`
}

// MessagesConfirmed (scheduler to client, "messages-confirmed") is the response to
// ConfirmMessages.
type MessagesConfirmed struct {
	Received int64 `msg:"received"` // see ClientResumed.Received
	Needed   []Key `msg:"needed"`   // released keys that other tasks or clients still need
}
