package programhost

// Requests that the worker makes to the program host. Hello.Operations lists those that a program
// host answers. The bodies and answers of the first seven are those of the operations that Dask's
// workers have under these names. CONTRACT.md has the fields and an example of each operation.
const (
	OpActorExecute   = "actor_execute"   // calls a method of an actor
	OpActorAttribute = "actor_attribute" // reads a field of an actor
	OpRun            = "run"             // calls a function outside of tasks
	// OpPluginAdd starts a worker plugin. The answer has transitions: true if the plugin is
	// to get OpTransitions.
	OpPluginAdd    = "plugin-add"
	OpPluginRemove = "plugin-remove"
	OpCallStack    = "call_stack" // where the running tasks are
	OpProfile      = "profile"    // in which functions tasks have spent their time
	// OpTransitions tells plugins the changes of tasks, as a list of lists: key, state
	// before, state after. It has no answer.
	OpTransitions = "transitions"
	// OpCollectGarbage collects garbage, gives the memory back to the system, and then answers.
	OpCollectGarbage = "collect-garbage"
	// OpGather copies a result from another worker, and keeps it under a handle as if the worker
	// had sent it. The body is a [Gather], and the answer the size in bytes. After an error, the
	// worker copies the result itself.
	OpGather = "gather"
	// OpForward has the program host of Dask's tasks answer an operation of Dask's protocol that the
	// worker does not know. The body and the answer are the frames of a message, behind a header.
	OpForward = "forward"
)

// Requests that the program host makes to the worker. Those with a Run are for a function that
// runs.
const (
	// OpRejoin waits until a run that has seceded has a slot again. A program host that gives up
	// waiting reports the outcome Seceded once more, which returns a slot that came too late.
	OpRejoin = "rejoin"
	// OpLogEvent publishes an event, as Dask's message log-event: the body has topic (a text
	// or a list of texts) and msg.
	OpLogEvent = "log-event"
	// OpLog writes a line to the worker's log. The body has level (debug, info, warn or error)
	// and text.
	OpLog = "log"
	// OpKeys asks for the keys of the results that the worker has, as a list.
	OpKeys = "keys"
	// OpIdentity asks for the map that Dask's operation identity returns. Its field status is
	// what the worker does, such as running.
	OpIdentity = "identity"
	// OpTasks asks for the states of the worker's tasks: of all, or of the one with the key of the body.
	OpTasks = "tasks"
	// OpChangeWorker is for the program host of Dask's tasks, whose code may set the worker's status,
	// resources and metrics, and add plugins that follow tasks.
	OpChangeWorker = "change-worker"
)
