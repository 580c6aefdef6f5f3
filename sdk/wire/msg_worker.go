package wire

// This file defines the worker registration, heartbeat and lifecycle messages.

// RegisterWorker (worker to scheduler, "register-worker") opens the worker stream.
type RegisterWorker struct {
	Address        string    `msg:"address"`
	Status         string    `msg:"status"`
	NThreads       int       `msg:"nthreads"`
	Name           Opaque    `msg:"name"` // str or int
	Now            float64   `msg:"now"`
	Resources      Resources `msg:"resources,allownil"`
	MemoryLimit    Number    `msg:"memory_limit"` // bytes; 0 or nil means no limit
	LocalDirectory string    `msg:"local_directory"`
	Services       Opaque    `msg:"services"`
	Nanny          Opaque    `msg:"nanny"` // str or nil
	Pid            int       `msg:"pid"`
	Versions       Opaque    `msg:"versions"`
	Metrics        Metrics   `msg:"metrics"`
	Extra          Opaque    `msg:"extra"`
	ServerID       string    `msg:"server_id"`
	StimulusID     string    `msg:"stimulus_id"`
	Reply          bool      `msg:"reply"`

	// Runtimes lists the run spec runtimes that the worker supports. If absent, it
	// defaults to ["python"]. gdask only.
	Runtimes []string `msg:"runtimes,omitempty,allownil"`

	// Held lists the results that a reconnecting worker still holds. gdask only.
	Held            KeySizes `msg:"held,omitzero"`
	HeldGenerations []int64  `msg:"gdask_held_generations,omitempty,allownil"` // of each entry in Held

	// Program is the SHA-256 of the worker's executable, if known. gdask only.
	Program string `msg:"program,omitempty"`

	// Platform is the worker's operating system and architecture, such as "linux/amd64". gdask only.
	Platform string `msg:"platform,omitempty"`

	// Python reports whether the worker handles the requests that Dask clients and
	// schedulers send to Dask workers, such as running a function, and accepts Python
	// plugins in addition to Go plugins. gdask only; Dask workers do both implicitly.
	Python bool `msg:"gdask_python,omitempty"`

	// Running lists the tasks whose outcome a reconnecting worker has yet to report. The
	// scheduler frees those that it no longer needs. gdask only.
	Running []RunningTask `msg:"gdask_running,omitempty,allownil"`

	// Outcomes lists the outcomes that no scheduler has confirmed. gdask only.
	Outcomes []*Outcome `msg:"gdask_outcomes,omitempty,allownil"`

	// Stopping lists the tasks of batches that were cancelled but are still running. gdask only.
	Stopping []Key `msg:"gdask_stopping,omitempty,allownil"`

	// Abandoned has the keys of the runs that its first [AbandonedRuns] may list. gdask only.
	Abandoned []Key `msg:"gdask_abandoned,omitempty,allownil"`

	// Stream is a unique ID that offers to make the stream resumable. The scheduler accepts by
	// replying with a grace period. gdask only.
	Stream string `msg:"gdask_stream,omitempty"`

	// Environments reports that the worker checks the PythonProgram of its tasks, and can run
	// them in an environment that their client sent. gdask only.
	Environments bool `msg:"gdask_environments,omitempty"`

	// Binding is the environment that the worker's Python process serves or will serve: an ID or
	// OwnEnvironment. It is empty if the first task decides. gdask only.
	Binding string `msg:"gdask_binding,omitempty"`

	// Refused is the ID of an environment that the worker was started for but cannot use, and
	// Refusal is the reason. gdask only.
	Refused string `msg:"gdask_refused,omitempty"`
	Refusal string `msg:"gdask_refusal,omitempty"`
}

// DownloadEnvironment (scheduler to worker, "gdask-download-environment") asks a worker to fetch an environment
// while it keeps serving its current one, and to report when it has. It may be repeated. gdask only.
type DownloadEnvironment struct {
	ID string `msg:"id"`
}

// RebindEnvironment (scheduler to worker, "gdask-rebind-environment") asks a worker to serve another version of its
// client's code in the same process. It is repeated until the worker reports the new binding or declines. gdask only.
type RebindEnvironment struct {
	ID      string `msg:"id"`
	Running KeySet `msg:"running"` // the worker's Python tasks, all of which must have started
}

// SwitchEnvironment (scheduler to worker, "gdask-switch-environment") asks a worker to have its
// nanny replace it with one that is bound to another environment. gdask only.
type SwitchEnvironment struct {
	Binding string `msg:"binding"` // see RegisterWorker
}

// ResumeWorker (worker to scheduler, "gdask-resume-worker") continues a worker stream on a new
// connection. The response is a RegisterWorkerReply. gdask only.
type ResumeWorker struct {
	Address  string `msg:"address"`
	Stream   string `msg:"stream"`   // see RegisterWorker
	Attempt  int64  `msg:"attempt"`  // increases with each request, since abandoned ones can arrive late
	Received int64  `msg:"received"` // number of stream messages
}

// StreamReceived (both directions, "gdask-received") confirms the first Count messages of a
// resumable stream. It is counted like any other message. gdask only.
type StreamReceived struct {
	Count int64 `msg:"count"`
}

// RunningTask is a run that began before the worker lost its connection.
type RunningTask struct {
	Key        Key   `msg:"key"`
	RunID      int64 `msg:"run_id"`
	Seceded    bool  `msg:"seceded,omitempty"`
	Generation int64 `msg:"generation,omitempty"`
}

// RegisterWorkerReply is the response to RegisterWorker, sent as a plain map.
type RegisterWorkerReply struct {
	Status            string  `msg:"status"`
	Time              float64 `msg:"time"`
	HeartbeatInterval float64 `msg:"heartbeat-interval"`
	WorkerPlugins     Opaque  `msg:"worker-plugins"`
	Message           string  `msg:"message,omitempty"`
	Warning           string  `msg:"warning,omitempty"`
	Error             string  `msg:"error,omitempty"`

	// PluginPrograms maps plugin names to their programs. Plugins that are not listed run
	// in the worker's own process. gdask only.
	PluginPrograms map[string]string `msg:"gdask_plugin_programs,omitempty"`

	// PythonPlugins maps names to pickled Python plugins, as WorkerPlugins does for Dask
	// workers. It is only sent to workers that registered with Python set. gdask only.
	PythonPlugins Opaque `msg:"gdask_python,omitzero"`
	Epoch         Epoch  `msg:"gdask_epoch,omitzero"`

	// Grace is the number of seconds for which the scheduler keeps an absent worker. gdask only.
	Grace float64 `msg:"gdask_grace,omitempty"`

	// Generations reports that the scheduler sends [ClaimValues]. gdask only.
	Generations bool `msg:"gdask_generations,omitempty"`

	// AbandonedRuns reports that the scheduler accepts the message [AbandonedRuns]. gdask only.
	AbandonedRuns bool `msg:"gdask_abandoned_runs,omitempty"`

	// ReplacesInterrupted asks the worker to hold its interrupts; see [AbandonedRun.Held]. gdask only.
	ReplacesInterrupted bool `msg:"gdask_replaces_interrupted,omitempty"`

	// Received is the number of stream messages received, in response to ResumeWorker.
	Received int64 `msg:"gdask_received,omitempty"`

	// HolderLastSeen is set if the worker was rejected because another has its name or address, and may be dead. The
	// worker tries again for as long as the value stays the same. gdask only.
	HolderLastSeen int64 `msg:"gdask_holder_last_seen,omitempty"`
}

// WorkerStatusChange (both directions, "worker-status-change") reports or requests a new
// worker status.
type WorkerStatusChange struct {
	Status     string `msg:"status"`
	StimulusID string `msg:"stimulus_id"`
}

// CloseWorker (scheduler to worker, "close") asks the worker to shut down.
type CloseWorker struct {
	Reason string `msg:"reason,omitempty"`
}

// KeepAlive (worker to scheduler, "keep-alive") is sent every 60 seconds.
type KeepAlive struct{}

// RemoveWorker (scheduler to worker, "remove-worker") reports that a peer left the cluster.
type RemoveWorker struct {
	Worker     string `msg:"worker"`
	StimulusID string `msg:"stimulus_id"`
}

// ShuffleFail (scheduler to worker, "shuffle-fail") reports that a P2P shuffle is over,
// so the worker should drop its data.
type ShuffleFail struct {
	ShuffleID string `msg:"shuffle_id"`
	RunID     int64  `msg:"run_id"`
	Message   string `msg:"message"`
}

// LogEvent (worker to scheduler, "log-event") records an event under a topic.
type LogEvent struct {
	Topic Opaque `msg:"topic"`
	Msg   Opaque `msg:"msg"`
}

// HeartbeatWorker (worker to scheduler, RPC "heartbeat_worker") reports that the worker
// is alive, along with its metrics.
type HeartbeatWorker struct {
	Address    string  `msg:"address"`
	Now        float64 `msg:"now"`
	Metrics    Metrics `msg:"metrics"`
	Executing  Opaque  `msg:"executing"` // seconds by key
	Extensions Opaque  `msg:"extensions"`
}

// HeartbeatReply is the response to HeartbeatWorker. Status is "OK" or "missing".
type HeartbeatReply struct {
	Status            string  `msg:"status"`
	Time              float64 `msg:"time"`
	HeartbeatInterval float64 `msg:"heartbeat-interval"`
}

// GetData (any peer to worker, RPC "get_data") fetches values. The requester acknowledges
// a successful response with the bare string "OK".
type GetData struct {
	Keys KeySet `msg:"keys"`
	Who  string `msg:"who"`

	// Serializers lists the serializers that the requester supports, such as "dask" and
	// "msgpack". Empty means all. Python workers honor it.
	Serializers []string `msg:"serializers,omitempty"`

	// Generations, if set, has the generation of each key. The worker then leaves out values of other generations.
	// [Pool.GetData] sends it only to gdask peers.
	Generations []int64 `msg:"gdask_generations,omitempty"`

	// Checksum asks for a checksum of a large response. [Pool.GetData] sends it only to gdask peers on other hosts.
	Checksum bool `msg:"gdask_checksum,omitempty"`
}

// GetDataReply is the response to GetData. Status is "OK" or "busy".
type GetDataReply struct {
	Status string  `msg:"status"`
	Data   DataMap `msg:"data"`

	// Checksum makes [Conn.SendValue] send a checksum after the response. It may be set only if the request asked for one.
	Checksum bool `msg:"gdask_checksum,omitempty"`
}
