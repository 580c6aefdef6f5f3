package programhost

// Requests from the worker to the program host. Hello.Operations lists the ones that a
// program host handles. The first seven use the same request and response bodies as the
// Dask worker operations of the same name. CONTRACT.md documents the fields of each
// operation, with an example.
const (
	OpActorExecute   = "actor_execute"   // calls an actor method
	OpActorAttribute = "actor_attribute" // reads an actor field
	OpRun            = "run"             // calls a function outside of any task

	// OpPluginAdd starts a worker plugin. The response has transitions: true if the
	// plugin should receive OpTransitions.
	OpPluginAdd    = "plugin-add"
	OpPluginRemove = "plugin-remove"
	OpCallStack    = "call_stack" // returns the call stacks of running tasks
	OpProfile      = "profile"    // reports the functions in which tasks spent their time

	// OpTransitions notifies plugins of task state changes, as a list of [key, old state,
	// new state] lists. It has no response.
	OpTransitions = "transitions"

	// OpCollectGarbage runs garbage collection and returns memory to the OS before responding.
	OpCollectGarbage = "collect-garbage"

	// OpGather fetches a result from another worker and keeps it under a handle, as if
	// the worker had sent it. The body is a [Gather], and the response is the size in
	// bytes. On error, the worker fetches the result itself.
	OpGather = "gather"

	// OpForward forwards a Dask operation that the worker does not implement to the
	// program host for Dask tasks. The body and the response each consist of a header
	// followed by the frames of a message.
	OpForward = "forward"
)

// Requests from the program host to the worker. Requests that set Run are made on behalf
// of a running function.
const (
	// OpRejoin waits until a seceded run regains a slot. A program host that stops
	// waiting reports the Seceded outcome again, which releases the slot if it was
	// granted too late.
	OpRejoin = "rejoin"

	// OpLogEvent publishes an event, like Dask's log-event message. The body has topic (a
	// string or a list of strings) and msg.
	OpLogEvent = "log-event"

	// OpLog writes a line to the worker's log. The body has level (debug, info, warn or error)
	// and text, and optionally the parts of text: message, and fields as a JSON object.
	OpLog = "log"

	// OpKeys requests the list of keys whose results the worker holds.
	OpKeys = "keys"

	// OpIdentity requests the map that Dask's identity operation returns. Its status
	// field holds the worker's status, such as running.
	OpIdentity = "identity"

	// OpTasks requests the state of all of the worker's tasks, or of the task whose key
	// is in the body.
	OpTasks = "tasks"

	// OpScatter asks the worker to register a value that the program host for Dask tasks
	// holds under a handle that it chose.
	OpScatter = "scatter"

	// OpChangeWorker lets code in the program host for Dask tasks set the worker's
	// status, resources and metrics, and add plugins that observe tasks.
	OpChangeWorker = "change-worker"
)
