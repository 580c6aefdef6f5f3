// Package gdask runs a program's functions on a cluster: a set of worker processes, on
// one machine or many, coordinated by a scheduler that speaks the Dask protocol.
//
//	var square = gdask.Define("square", func(_ context.Context, x int) (int, error) { return x * x, nil })
//
//	func main() { cluster.Main(run) } // from github.com/gdask/gdask/core/cluster
//
//	func run(ctx context.Context) error {
//		c, err := gdask.NewClient(ctx) // starts a cluster on this machine
//		if err != nil {
//			return err
//		}
//		defer c.Close()
//		squares, err := gdask.Gather(ctx, square.Map(ctx, c, []int{1, 2, 3}))
//		...
//	}
//
// Most programs need only these names, each of which has an example:
//
//   - [Define] registers a function as a [Task].
//   - [NewClient] starts a cluster, or connects to one.
//   - [Task.Do] runs one call and returns its result.
//   - [Task.Submit] returns a [Future] for the result instead.
//   - [Task.Map] returns a future for each element of a slice, whose results [Gather] fetches.
//   - [Task.After] takes a future as the argument, as do [Task.AfterEach], [AfterAll], [AfterBoth] and [AfterWith].
//   - [Task.Stream] maps an iterator of any length in bounded memory, and [Task.StreamFrom] one with errors.
//   - [Task.With] adds [Options], such as retries and a timeout.
//   - [SplitLines] divides a large file between tasks.
//   - [Reduce] merges many results into one.
//   - [ReduceByKey] combines rows with equal keys, [Join] and [LeftJoin] match two tables, and [Shuffle] groups rows by key.
//   - [DefineSetup] prepares worker processes, for example from the program's flags.
//   - [Task.Call] runs a function in a test, without a cluster.
//
// The manual in core/docs contains complete programs; start with first-program.md.
//
// # How code reaches the workers
//
// A worker is either another instance of the same executable, or runs that executable as
// a subprocess to call its functions. For this to work, main must start by calling Main
// from package core/cluster, and functions must be registered in package-level variable
// declarations (see first-program.md). A program that only connects to existing clusters
// can call this package's [Main] instead, which does not link in the scheduler.
//
// Use [FuncOf] to call functions in other programs, such as a Python file
// ([PythonProgram]), another executable ([ProgramFile]), or the worker class itself
// ([WorkerProgram]).
//
// # Clients
//
// [NewClient] connects to a scheduler or, if no address is given, starts a local cluster.
// Configure the local cluster with LocalOptions from package core/cluster (see
// clusters.md). [FromSlog] sends the logs of either to a slog.Logger.
//
// # Futures and values
//
// See tasks.md for examples.
//
//   - [Wait] waits for a set of futures, [AsCompleted] yields each one as it completes,
//     and [Progress] displays their progress.
//   - [Cancel], [Release] and [Client.Retry] operate on many futures at a time.
//     [FireAndForget] runs tasks whose results are not needed.
//
// Arguments and results can be of any encodable type, such as a struct with exported
// fields. See data.md for an overview and package task for the full rules. A task owns its
// argument, and a program owns the results that it fetches from other processes.
//
// # Functions with unchecked arguments
//
// [Func] registers a [Function] with any number of parameters, each of which accepts a value or a
// future. Unlike a [Task], it must not modify its arguments, and calls with equal arguments share one run.
//
// A call with invalid arguments never reaches the cluster; it returns a future that has
// already failed. A future is an invalid argument if no value of its type converts to the
// parameter's type. If only some values convert (9.0 converts to an int, but 2.5 does
// not), the client warns once and the task may fail. Because a program might never check
// the future of a rejected call, the client logs the reason as an error unless the
// program retrieves it within a second, for example with Result. Repeated rejections for
// the same function are logged together.
//
// The gdask-vet command finds most invalid calls before the program runs:
//
//	go run github.com/gdask/gdask/cmd/gdask-vet ./...
//
// # Graphs
//
// [Function.Delay] describes a call without submitting it. Delayed calls can be passed as
// arguments to other calls to build a graph. [Delayed.Compute] and [Delayed.Persist], or
// [Compute] and [Persist] for several results, submit the whole graph in an order that
// keeps memory use low. In a [Graph], tasks refer to each other by key instead.
//
// # Data
//
// [Scatter] sends values to workers. [Publish] stores results under a name, and any
// client can retrieve them with [Dataset].
//
// # Actors
//
// An actor is a stateful object that lives on one worker. [ActorFunc] registers an
// actor's constructor, [Call] invokes its methods, and [Attribute] reads its fields.
//
// # Coordination
//
// Go and Python clients and tasks can coordinate through named primitives: [Queue],
// [Variable], [Lock], [MultiLock], [Semaphore] and [Event]. They can also share metadata
// with [Client.SetMetadata] and [Metadata], and exchange events on topics with
// [Client.LogEvent], [Client.Subscribe] and [Client.TopicEvents].
//
// # Inside a task
//
// A function that takes a context as its first parameter can look up its task and worker
// with [CurrentTask] and [CurrentWorker], and submit more tasks through a [TaskClient].
// [Secede] and [Rejoin] let other tasks run while it blocks. It can send output to all
// clients with [Print] and [Warn], write to the worker's log with [Slog] or [Logger], and publish
// events with [LogEvent]. Returning [ErrReschedule] makes the task run again elsewhere.
//
// # Testing
//
// [Task.Call] runs a function directly in the test process. Tests that start a
// cluster need a TestMain (see testing.md):
//
//	func TestMain(m *testing.M) { cluster.RunTests(m) }
//
// # Operating a cluster
//
// [Client.Admin] returns a handle for administrative operations:
//
//   - Debugging tasks: [Admin.Explain], [Admin.Story], [Admin.CallStack], [Admin.Profile]
//   - Monitoring: [Admin.Status], [Admin.History], [Admin.Errors], [Admin.SchedulerInfo],
//     [Admin.SchedulerLogs], [Admin.WorkerLogs], [Admin.ForwardLogging],
//     [Admin.StartTaskStream], [Admin.PerformanceReport], [Admin.DumpClusterState],
//     [Admin.Versions]
//   - Data placement and replication: [Admin.WhoHas], [Admin.HasWhat], [Admin.NBytes],
//     [Admin.Replicate], [Admin.Rebalance], [Admin.MemoryManager]
//   - Scaling: [Admin.Pools], [Admin.Scale], [Admin.Adapt]; if workers fail to start,
//     [Admin.JobLogs] and [Admin.ClusterLogs]
//   - Worker lifecycle: [Admin.Restart], [Admin.RestartWorkers], [Admin.RetireWorkers],
//     [Admin.Shutdown]
//   - Code, files and environment variables on workers: [Admin.RegisterWorkerPlugin],
//     [Admin.RegisterNannyPlugin], [Admin.RegisterSchedulerPlugin], [Admin.UploadFile],
//     [Admin.SetEnviron], [Admin.ForwardOutput]
//
// [Run] and [RunOnScheduler] call a function directly on workers, nannies or the
// scheduler, bypassing task scheduling. [MetricFunc] and [InfoFunc] add custom metrics
// and information to each worker's description. [Future.Recreate] and
// [Future.RecreateError] rerun a failed task in the local process, for example under a
// debugger.
//
// # Errors
//
// Inspect errors with errors.As and errors.Is. See failures.md for when each error occurs
// and how to handle it. A future can fail with:
//
//   - a [*TaskError], if the task's function returned an error or panicked
//   - a [*KilledWorkerError], if workers repeatedly died while running the task;
//     otherwise a lost worker is not an error, because its tasks are rerun elsewhere
//   - a [*CancelledError], if a client cancelled the task
//   - a [*ConnectionError], if the scheduler was unreachable for longer than
//     ClientOptions.ReconnectTimeout
//   - [ErrClosed] or [ErrReleased], if the program closed the client or released the
//     future
//
// Actors fail with an [*ActorLostError] or an [*ActorCallError], [Run] with [*RunErrors],
// and replication with a [*CopiesError]. In each case, errors.Is and errors.As also match
// the error that the function returned, provided it is a context or file error or was
// registered with [RegisterError] or [RegisterErrorType]. Operations on named, shared
// objects return [ErrNotFound], [ErrExists] and [ErrNotHeld]. When a context is done, the
// error is context.Canceled or context.DeadlineExceeded.
//
// # Coming from Dask
//
// Most names match Dask's, adapted to Go conventions. The exceptions are:
//
//   - compute, persist: [Compute] and [Persist], for calls created by [Function.Delay]
//   - as_completed: [AsCompleted]; wait(return_when="FIRST_COMPLETED"): [Completed.Next]
//   - gather(errors="skip"): [Gather] with [SkipErrors]
//   - cancel(force=True): [Admin.Cancel]
//   - pure=True: [Task.Pure]; pure=False, for a [Function]: Options.Impure
//   - annotate: [Client.Annotate]
//   - get_client, worker_client: [TaskClient]; get_worker: [CurrentWorker]
//   - publish_dataset, get_dataset: [Publish], [Dataset]
//   - get_events, subscribe_topic: [Client.TopicEvents], [Client.Subscribe]
//   - upload_file, client.amm: [Admin.UploadFile], [Admin.MemoryManager]
//   - recreate_task_locally, recreate_error_locally: [Future.Recreate],
//     [Future.RecreateError]
package gdask
