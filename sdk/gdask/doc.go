// Package gdask runs functions of a program on a cluster: on many worker processes, on this
// machine or on many machines, under a scheduler that speaks the protocol of Dask.
//
// A program registers a function under a name and submits calls of it through a client.
// Futures stand for the results. They can be arguments of further calls, so that the data
// stays on the workers.
//
//	var square = gdask.Func[int]("square", func(x int) int { return x * x })
//
//	func main() { cluster.Main(run) }
//
//	func run(ctx context.Context) error {
//		c, err := gdask.NewClient(ctx) // starts a cluster on this machine
//		if err != nil {
//			return err
//		}
//		defer c.Close()
//		squares, err := gdask.Gather(ctx, square.Map(c, []int{1, 2, 3}))
//		...
//	}
//
// The manual in core/docs has whole programs; first-program.md is the page to begin with.
//
// # Programs travel to the workers
//
// Workers are processes of this program, or run its functions in one. So main begins with Main of package core/cluster, and functions are
// registered in declarations of package variables (first-program.md). A program that only connects to clusters elsewhere calls [Main] of
// this package and contains no scheduler.
//
// [FuncOf] calls functions of other programs, such as a file in Python ([PythonProgram]), another executable ([ProgramFile]), or
// the workers' own class ([WorkerProgram]).
//
// # Clients
//
// [NewClient] connects to a scheduler, or starts a cluster on this machine when it gets no address. LocalOptions of package core/cluster
// say what that is like (clusters.md).
//
// # Tasks
//
// See tasks.md for examples.
//
//   - [Function.Submit] runs a function once, [Function.Map] once for each element of a slice.
//   - [Options] say how tasks run: with which priority, how often after errors, how long,
//     and on which workers. Give them with [Function.With] or [Client.Annotate].
//   - [Future.Result] returns one result, [Gather] returns many.
//   - [Wait] waits for all futures, [AsCompleted] returns each one when it is done, and
//     [Progress] shows how many are.
//   - [Cancel], [Release] and [Client.Retry] act on many futures. [FireAndForget] is for tasks
//     whose results nobody needs.
//
// Arguments and results can have any type that can be encoded, such as structs with exported fields (data.md). The documentation of
// package task has the whole rule. Do not change an argument or a result: inside one process values are not copied.
//
// A call with wrong arguments never reaches the cluster: its future has failed. A future is a wrong argument if no result of its type
// becomes one of the parameter's. If some do, as 9.0 becomes an int and 2.5 does not, the client warns once and the task may fail.
// Since nobody may ask for the futures of refused calls, the client logs these as errors, with the reason, unless the program has fetched
// it within a second, for instance with Result. It logs many such calls of a function together.
//
// gdask-vet finds most wrong calls before a program runs:
//
//	go run github.com/gdask/gdask/cmd/gdask-vet ./...
//
// # Graphs
//
// [Function.Delay] makes a call that is not submitted yet, and that can be an argument of
// others. [Delayed.Compute] and [Delayed.Persist], or [Compute] and [Persist] for several
// results, submit the whole graph, in an order that needs little memory. In a [Graph] tasks
// refer to each other by key.
//
// # Data
//
// [Scatter] sends values to workers. [Publish] keeps results for all clients under a name,
// by which [Dataset] returns them.
//
// # Actors
//
// [ActorFunc] registers functions that make objects which live on one worker and keep their
// state. [Call] calls their methods, [Attribute] reads their fields.
//
// # Coordination
//
// Clients and tasks, in Go and Python, share these by name: [Queue], [Variable], [Lock],
// [MultiLock], [Semaphore] and [Event]; metadata with [Client.SetMetadata] and [Metadata]; and
// topics with [Client.LogEvent], [Client.Subscribe] and [Client.TopicEvents].
//
// # Inside of tasks
//
// A function whose first parameter is a context can ask for its task and its worker with
// [CurrentTask] and [CurrentWorker]. It submits tasks through a [TaskClient]. While it waits
// for something else, [Secede] and [Rejoin] let other tasks run. It can write to all clients
// with [Print] and [Warn], to the worker's log with [Logger], and publish events with
// [LogEvent]. It can return [ErrReschedule] to run again elsewhere.
//
// # Tests
//
// [Function.Call] runs a function in the test's own process. Tests that start a cluster need a TestMain (testing.md):
//
//	func TestMain(m *testing.M) { cluster.RunTests(m) }
//
// # Operating a cluster
//
// [Client.Admin] returns a handle for operators:
//
//   - why a task does not run, and what it does: [Admin.Explain], [Admin.Story],
//     [Admin.CallStack], [Admin.Profile]
//   - what the cluster does: [Admin.Status], [Admin.History], [Admin.Errors], [Admin.SchedulerInfo],
//     [Admin.SchedulerLogs], [Admin.WorkerLogs], [Admin.ForwardLogging], [Admin.StartTaskStream], [Admin.PerformanceReport],
//     [Admin.DumpClusterState], [Admin.Versions]
//   - where results are, and how many copies there are: [Admin.WhoHas], [Admin.HasWhat],
//     [Admin.NBytes], [Admin.Replicate], [Admin.Rebalance], [Admin.MemoryManager]
//   - how many workers there are: [Admin.Pools], [Admin.Scale], [Admin.Adapt], and [Admin.JobLogs]
//     and [Admin.ClusterLogs] when they do not start
//   - workers: [Admin.Restart], [Admin.RestartWorkers], [Admin.RetireWorkers],
//     [Admin.Shutdown]
//   - code, files and variables in workers: [Admin.RegisterWorkerPlugin],
//     [Admin.RegisterNannyPlugin], [Admin.RegisterSchedulerPlugin], [Admin.UploadFile],
//     [Admin.SetEnviron], [Admin.ForwardOutput]
//
// [Run] and [RunOnScheduler] call functions in workers, nannies and the scheduler, at once and
// not as tasks. [MetricFunc] and [InfoFunc] add figures to the description of workers. A failed
// task can run again in this process, for instance under a debugger, with [Future.Recreate] and
// [Future.RecreateError].
//
// # Errors
//
// Use errors.As and errors.Is; failures.md says when which error comes, and what to do. Futures fail with
//
//   - a [*TaskError], when the task's function returned an error or panicked
//   - a [*KilledWorkerError], when the task's workers died again and again; workers that die
//     for other reasons are no error, since their tasks run again elsewhere
//   - a [*CancelledError], when a client has cancelled the task
//   - a [*ConnectionError], when the scheduler is lost for longer than
//     ClientOptions.ReconnectTimeout
//   - [ErrClosed] or [ErrReleased], when this program has closed the client or released the
//     future
//
// Actors fail with an [*ActorLostError] or an [*ActorCallError], [Run] with [*RunErrors], and
// copying results with a [*CopiesError]. Inside of all these, errors.Is and errors.As also find
// what the function has returned: the errors of contexts and files, and those that the program has
// registered with [RegisterError] and [RegisterErrorType]. [ErrNotFound], [ErrExists] and [ErrNotHeld] are errors
// of what clients share by name. When a context ends, the error is context.Canceled or
// context.DeadlineExceeded.
//
// # Coming from Dask
//
// The names are those of Dask, in the spelling of Go. These differ:
//
//   - compute, persist: [Compute] and [Persist], for calls that [Function.Delay] makes
//   - as_completed: [AsCompleted]; wait(return_when="FIRST_COMPLETED"): [Completed.Next]
//   - gather(errors="skip"): [Gather] with [SkipErrors]
//   - cancel(force=True): [Admin.Cancel]
//   - pure=False: Options.Impure
//   - annotate: [Client.Annotate]
//   - get_client, worker_client: [TaskClient]; get_worker: [CurrentWorker]
//   - publish_dataset, get_dataset: [Publish], [Dataset]
//   - get_events, subscribe_topic: [Client.TopicEvents], [Client.Subscribe]
//   - upload_file, client.amm: [Admin.UploadFile], [Admin.MemoryManager]
//   - recreate_task_locally, recreate_error_locally: [Future.Recreate], [Future.RecreateError]
package gdask
