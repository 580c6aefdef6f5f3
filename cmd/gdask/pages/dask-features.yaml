# Feature comparison of gdask and Dask. `make pages` generates core/docs/reference/dask-features.md from this file.
#
# status is one of: same, differs, missing, "only in gdask", or "fault of Dask" (a Dask bug that gdask does not have).
# note is required unless the status is same or "only in gdask". Write it as complete sentences.
# python: true puts a feature on the page. The sections on clusters map Dask's API to the Go API and the command line.
# tests lists Go tests as directory.Function (just Function for sdk/gdask) and Python tests as file::function.
# core/tests/features_test.go checks that every listed test exists.

# The main differences for users who migrate from Dask. Keep each to one line on the page.
differences:
- By default, only your user on the same machine can connect. Others need a [token or certificate](../operate/security.md).
- Python tasks run on [Go workers with a Python subprocess](../use/python-workers.md), or on Dask workers.
- Clients and workers from before the [oldest supported Dask release](../start/dask.md) are rejected.
- '[Scaling down](../operate/clusters.md) preserves all results, and every cluster type replaces dead workers.'
- Programs continue after a [restart with a journal](../operate/restarts.md). Programs that use Dask's client lose their futures.
- When a task kills its workers, the error reports [how each worker died](../use/failures.md) and its last log lines.
- A task that is waiting for a [resource](../use/tasks.md) never blocks other tasks.
- Replicas created by `replicate` and `scatter(broadcast=True)` are kept. Dask eventually drops them.
- '[Locks, queues and semaphores](../use/shared-state.md) serve waiters in FIFO order; see [locks](guarantees.md#locks).'
- Python functions and plugins on the scheduler run in a subprocess, with a read-only copy of the scheduler state.
- The [dashboard](../operate/dashboard.md) has its own pages and does not use Bokeh. `:8787` listens on loopback only.
- '`performance_report` writes a self-contained page that loads no external resources.'
- On the scheduler, `dump_cluster_state` writes only to `scheduler.dump-directory`.
- '`adapt(minimum=5, maximum=2)`, negative numbers and unknown options are errors that explain the fix.'
- Dask configuration files and `DASK_*` environment variables apply. [gdask settings](../operate/configuration.md) override them.
- On Windows, only in-process workers are supported (`--worker-class=threadpool`).

sections:

- section: Clients
  features:
    - name: '`Client` arguments'
      status: differs
      note: In Go, `NewClient` takes an address, a cluster or options. Set `ClientOptions.SchedulerFile` to use a scheduler file.
      tests: TestNewClient_Targets
    - name: Client IDs
      status: same
      tests: TestDefaultClient
    - name: Version checks
      status: differs
      note: gdask rejects peers with an incompatible protocol version or an [unsupported Dask release](../start/dask.md). Dask only warns.
      tests: sdk/wire.TestVersion_RefusesOtherGoPeers sdk/wire.TestVersion_TellsOtherPythonPackagesWhy test_versions.py::test_client_too_old_rejected
    - name: Client heartbeats
      status: same
      tests: core/scheduler.TestHeartbeats sdk/internal/client.TestReconnect_SilentScheduler
    - name: Lost connections
      python: true
      status: differs
      note: Go clients and `gdask.Client` keep their futures and resend in-flight messages if they reconnect within 30 s (`scheduler.client-grace`). Dask's client cancels its futures.
      tests: TestReconnect_ClientResumes TestReconnect_FailureFailsFutures sdk/internal/client.TestResume_ResendsInOrderExactlyOnce test_lost_connections.py::test_reconnect_resumes_waiters
    - name: Scheduler restarts
      status: differs
      note: After a crash or restart, the next scheduler at the same address continues with the tasks, results, queues, locks and datasets. Go clients and `gdask.Client` keep their futures; Dask's client loses them.
      tests: cmd/gdask.TestRestart_LosesNothing cmd/gdask.TestRestart_WorkersExitWithoutSuccessor core/scheduler/state.TestRecovery_RunsNothingTwice test_restarted_schedulers.py::test_restart_preserves_state
    - name: '`close`'
      status: same
      tests: sdk/internal/client.TestClose_FailsFutures test_interop.py::test_clean_close
    - name: '`shutdown`'
      status: same
      note: Also available as `gdask stop`.
      tests: TestShutdown_AffectsAllClients core/scheduler.TestTerminate_ClosesScheduler cmd/gdask.TestStop_SchedulerAndWorkers
    - name: '`default_client`, `as_current`'
      status: differs
      note: Go programs pass the client explicitly. Inside a task, use `gdask.TaskClient`.
      tests: TestDefaultClient
    - name: '`dashboard_link`, `scheduler_info`, `repr(client)`'
      status: same
      tests: TestEndToEnd core/scheduler.TestIdentity_DaskFields test_interop.py::test_scheduler_info
    - name: '`wait_for_workers`'
      status: same
      tests: core/cluster.TestWaitForWorkers_ContextDone test_interop.py::test_scheduler_info
    - name: '`write_scheduler_file`'
      status: same
      tests: TestOperations TestSchedulerFile_Missing test_operations.py::test_scheduler_files

- section: Submitting tasks
  features:
    - name: '`submit`'
      status: same
      tests: TestEndToEnd test_interop.py::test_submit test_interop.py::test_submit_future_argument
    - name: Task keys
      status: differs
      note: In Go, the key is derived from the program, the function and the arguments, so the same call gets a new key after a rebuild.
      tests: sdk/task.TestHash_StableAcrossVersions sdk/task.TestHash_CoversAllFields sdk/task.TestHash_DependsOnProgram TestProgram_RecordedInTasks test_interop.py::test_keys_of_every_type
    - name: '`map`'
      status: same
      tests: TestEndToEnd TestTasks test_interop.py::test_map_of_1000
    - name: '`get`'
      status: same
      tests: TestGraphs test_interop.py::test_delayed
    - name: '`compute`, `persist`'
      status: differs
      note: Go programs build graphs from delayed calls. Arrays, bags and dataframes are Python only.
      tests: TestGraphs test_interop.py::test_dask_array test_interop.py::test_dask_bag
    - name: '`fifo_timeout`'
      status: same
      tests: core/scheduler/state.TestPriority_FifoTimeout
    - name: '`retries`'
      status: same
      tests: ExampleFunction_With core/scheduler/state.TestRetry_Automatic TestEndToEnd test_interop.py::test_retries
    - name: '`priority`'
      status: same
      tests: core/scheduler/state.TestPriority_UserOverridesGraphOrder test_interop.py::test_priorities_and_restrictions
    - name: '`workers`, `allow_other_workers`'
      status: same
      tests: core/scheduler/state.TestRestrictions_AddressNameOrHost core/scheduler/state.TestRestrictions_AllowOtherWorkers TestTasks_RunInExpectedProcess
    - name: '`resources`'
      status: same
      tests: core/scheduler/state.TestResources_TasksWait sdk/worker/state.TestResources_WaitIndependently TestTasks_RunInExpectedProcess
    - name: Annotations
      status: same
      tests: ExampleClient_Annotate TestTasks test_annotations.py::test_annotations_nested test_annotations.py::test_annotations_callable
    - name: '`actor=True`'
      status: same
      tests: TestActors TestDelayed_ActorArguments test_actors.py::test_actor_keeps_state
    - name: Large graph warning
      status: differs
      note: The warning names the largest argument.
      tests: TestGraphs_LargeWarns
    - name: Cyclic graphs
      python: true
      status: differs
      note: The graph is rejected with an error that lists the keys in the cycle.
      tests: core/scheduler/state.TestUpdateGraph_CancelsUnrunnableTasks

- section: Futures
  features:
    - name: '`status`'
      status: same
      tests: TestEndToEnd sdk/internal/client.TestSubmit_Result
    - name: '`result`, `exception`, `traceback`'
      status: same
      note: In Go, `errors.Is` and `errors.As` match the error that the function returned.
      tests: TestEndToEnd sdk/internal/client.TestErrors_Typed TestErrors_MatchWithErrorsIs test_interop.py::test_errors_preserved
    - name: '`done`, `cancelled`, `cancel`, `retry`, `release`'
      status: same
      tests: TestEndToEnd TestTasks sdk/internal/client.TestSubmit_AfterCancel
    - name: '`add_done_callback`'
      status: same
      tests: TestEndToEnd
    - name: '`type`, `key`, `client`'
      status: same
      tests: TestTasks
    - name: Multiple futures for one task
      status: same
      tests: sdk/internal/client.TestRelease_SharedKey
    - name: Futures in arguments, queues and datasets
      status: same
      tests: TestTasks TestCoordination test_coordination.py::test_queue_of_futures
    - name: '`repr(future)`'
      status: same
      tests: TestEndToEnd
    - name: '`wait`'
      status: same
      note: In Go, use `AsCompleted(…).Next` for `return_when="FIRST_COMPLETED"`.
      tests: TestTasks sdk/internal/client.TestWait
    - name: '`as_completed`'
      status: same
      tests: TestTasks ExampleAsCompleted test_interop.py::test_as_completed
    - name: '`progress`'
      status: same
      tests: ExampleProgress TestTasks test_progress.py::test_progress_persisted_array
    - name: '`fire_and_forget`'
      status: differs
      note: A program's own cluster finishes these tasks before it closes, unless the program has failed, is interrupted or calls `shutdown`.
      tests: TestTasks core/cluster.TestClose_FinishesFireAndForget test_closing.py::test_normal_close_finishes_tasks
    - name: '`get_client`, `get_worker`, `worker_client`, `secede`, `rejoin`'
      status: same
      tests: ExampleTaskClient TestTasks TestEndToEnd sdk/worker/state.TestSecede_FreesSlotAndRejoinWaits
    - name: '`Reschedule`'
      status: same
      tests: sdk/worker/internal/engine.TestTask_Reschedule core/scheduler/state.TestReschedule_RerunsTask

- section: Data management
  features:
    - name: '`gather`'
      status: same
      note: In Go, use `Gather` with `SkipErrors` for `errors="skip"`.
      tests: TestEndToEnd core/scheduler.TestGather_ForwardsFramesAndRetriesBusy test_interop.py::test_big_results TestValues_ExceedMessageLimit sdk/internal/client.TestResult_TooLarge
    - name: '`direct`'
      status: differs
      note: Go clients find out whether they can reach the workers, unless `ClientOptions.DirectToWorkers` is set.
      tests: sdk/internal/client.TestResult_FrozenWorkerUsesScheduler core/scheduler.TestGather_UnreachableWorker
    - name: '`scatter`'
      status: same
      tests: TestEndToEnd core/scheduler.TestScatter_DistributesFrames core/scheduler.TestScatter_TimesOutWithoutWorkers test_interop.py::test_scatter
    - name: '`scatter(broadcast=True)`'
      status: differs
      note: The replicas are kept. Dask's active memory manager drops them.
      tests: TestMemoryManager_KeepsRequestedReplicas test_data.py::test_broadcast_keeps_replicas
    - name: '`replicate`'
      status: differs
      note: The replica count is maintained, even if a worker that holds a replica dies. Dask's active memory manager drops the replicas.
      tests: core/scheduler/state.TestReplicate_UsesAllHoldersAndSetsTarget TestMemoryManager_KeepsRequestedReplicas core/scheduler/state.TestReplicas_ReplacedAfterLoss test_data.py::test_replicate_keeps_replicas_until_reduced
    - name: '`rebalance`'
      status: same
      tests: core/scheduler/state.TestRebalance_MovesTowardMean TestRebalance test_data.py::test_rebalance
    - name: '`who_has`, `has_what`, `nthreads`, `processing`, `nbytes`'
      status: same
      tests: TestInspection core/scheduler.TestLookups test_data.py::test_inspection
    - name: Serialization of arguments and results
      status: differs
      note: Go values are encoded as MessagePack instead of pickled. A value that would lose data is rejected, even within a single process.
      tests: TestValues_RejectLossy sdk/task.TestDataLoss_AcceptsLosslessValues TestValues_RandomRoundTrip TestValues_WorkerInOtherTimeZone
    - name: Published datasets
      status: same
      tests: ExamplePublish TestSharedState core/scheduler.TestDatasets_OutliveClient test_coordination.py::test_datasets
    - name: P2P shuffles (`merge`, `set_index`, `groupby`, `rechunk`)
      status: same
      note: Requires Python workers.
      tests: core/scheduler/state.TestShuffle_RestartsOnWorkerLoss test_shuffle.py::test_shuffle_operations test_shuffle.py::test_shuffle_worker_killed

- section: Coordination primitives and actors
  features:
    - name: '`Queue`'
      python: true
      status: differs
      note: Waiters are served in FIFO order. In Go, lists are not converted to tuples. With a journal, a request that is interrupted takes effect exactly once. Without one, an item may be delivered twice; Dask loses the item.
      tests: ExampleQueue TestCoordination core/scheduler/coord.TestQueue_Fairness core/scheduler.TestQueue_Futures TestQueue_CancelledGetLosesNoItem test_coordination.py::test_queue_of_values
    - name: '`Variable`'
      status: same
      tests: TestCoordination core/scheduler/coord.TestVariable test_coordination.py::test_variable
    - name: '`Lock`'
      python: true
      status: differs
      note: The lock does not expire while the Go program that holds it is alive, or while a Python holder is too busy to respond.
      tests: ExampleLock TestCoordination TestKilledWorker_ReleasesLock core/scheduler/coord.TestLease_LivesWithHolder core/scheduler/coord.TestLease_SilentHostDoesNotExpire test_coordination.py::test_lock_released_on_worker_death
    - name: '`Semaphore`'
      status: differs
      note: Waiters are served in FIFO order.
      tests: TestCoordination core/scheduler/coord.TestSemaphore_Fairness core/scheduler.TestSemaphore_SchedulerLeaseTimeout test_coordination.py::test_semaphore
    - name: '`Event`'
      status: same
      tests: ExampleNewEvent TestCoordination core/scheduler/coord.TestEvent test_coordination.py::test_event
    - name: '`MultiLock`'
      python: true
      status: differs
      note: The lock is released if its holder dies.
      tests: TestCoordination core/scheduler/coord.TestMultiLock test_coordination.py::test_multi_lock
    - name: '`Actor`, `ActorFuture`'
      status: differs
      note: Each Go actor has a dedicated goroutine. Dask runs all actors on a worker in one thread.
      tests: TestActors TestActors_Lost sdk/worker/internal/engine.TestActor_Calls test_actors.py::test_actor_lost_raises

- section: Cluster inspection and administration
  features:
    - name: '`cancel`'
      status: differs
      note: Cancels the context of a running Go function. Use `Admin.Cancel` for `force=True`. In Python, `interrupt=True` [stops a running task](../use/stopping.md).
      tests: TestEndToEnd sdk/worker/internal/engine.TestTask_CancelReachesContext test_interop.py::test_cancel_and_release
    - name: '`retry`'
      status: same
      tests: core/scheduler/state.TestRetry_StartsAtFailedTask core/scheduler/state.TestRetry_RerunsFinishedTasks TestEndToEnd test_annotations.py::test_retries
    - name: '`restart`'
      status: same
      tests: TestRestart TestRestart_WithoutNannies core/scheduler.TestRestart_ReportsLateWorkers test_lifecycle.py::test_restart
    - name: '`restart_workers`'
      status: same
      tests: ExampleAdmin_RestartWorkers TestRestartWorkers_KillsFrozen core/scheduler.TestRestartWorkers_ResultPerWorker test_lifecycle.py::test_restart_workers_by_name_and_address
    - name: '`retire_workers`'
      python: true
      status: differs
      note: If a worker cannot retire because no other worker can take its results, gdask reports the worker and the reason.
      tests: TestRetire_KeepsResults core/scheduler/state.TestRetire_BlockedByUncopyableData test_data.py::test_retire_workers_preserves_data
    - name: '`run`'
      status: differs
      note: In Go, it calls registered functions and returns both results and errors.
      tests: ExampleRun TestRun_WorkersNanniesAndScheduler TestRun_ResultsAndErrors test_lifecycle.py::test_run test_nannies.py::test_run_on_nanny
    - name: '`run_on_scheduler`'
      status: differs
      note: Python functions run in the scheduler's Python subprocess, with a read-only copy of the scheduler state.
      tests: TestRun_WorkersNanniesAndScheduler test_scheduler_plugins.py::test_run_on_scheduler_reads_state test_scheduler_plugins.py::test_run_on_scheduler_reads_limits_and_processing
    - name: '`upload_file`'
      python: true
      status: differs
      note: The scheduler keeps the file for its Python subprocess, which imports it if it ever starts.
      tests: TestUploadFile_CurrentAndLaterWorkers test_operations.py::test_upload_file_reaches_workers_and_graph_reader
    - name: '`register_plugin`, `unregister_*`'
      python: true
      status: differs
      note: Go plugins are registered functions. Python scheduler plugins run in the scheduler's Python subprocess. They can add `handlers` and `stream_handlers`, but not dashboard pages.
      tests: TestWorkerPlugins TestSchedulerPlugins TestNannyPlugin_RestartsWorker test_interop.py::test_worker_plugins test_interop.py::test_nanny_plugins test_scheduler_plugins.py::test_plugin_receives_events test_scheduler_plugins.py::test_plugin_handles_requests
    - name: '`get_versions`'
      python: true
      status: differs
      note: Python clients do not see Go workers in the result, because Go workers have no packages to compare. `gdask.Client` needs no Python on the scheduler, so its `scheduler` entry repeats the versions of a worker or client, unless `packages` is given.
      tests: TestOperations test_interop.py::test_versions test_operations.py::test_logs_and_versions test_operations.py::test_operations_with_go_worker
    - name: '`get_scheduler_logs`, `get_worker_logs`'
      status: same
      tests: TestOperations core/scheduler.TestLogs_NewestFirst test_operations.py::test_logs_and_versions
    - name: '`set_metadata`, `get_metadata`'
      status: same
      tests: TestSharedState core/scheduler.TestMetadata test_coordination.py::test_metadata
    - name: '`log_event`, `get_events`, `subscribe_topic`'
      status: same
      tests: TestSharedState sdk/internal/client.TestSubscription_SurvivesReconnect core/scheduler/loop.TestTopics_Bounded core/scheduler/loop.TestSubscribe_TooManyTopics test_coordination.py::test_topics
    - name: '`forward_logging`'
      status: same
      tests: TestSharedState test_coordination.py::test_forwarded_logs
    - name: '`story`'
      status: same
      tests: ExampleAdmin_Story TestOperations sdk/worker/state.TestStory_AllTransitions test_operations.py::test_story_of_scheduler_and_workers
    - name: '`dump_cluster_state`'
      status: differs
      note: The scheduler writes dumps only to `scheduler.dump-directory`. Clients can write them anywhere.
      tests: TestOperations core/scheduler.TestDump_AllowedPathsOnly test_operations.py::test_cluster_dump_readable_by_dask
    - name: '`call_stack`'
      status: differs
      note: Shows the goroutines of a Go task.
      tests: TestOperations sdk/worker/internal/engine.TestCallStack_IncludesGoroutines test_operations.py::test_call_stack
    - name: '`get_task_stream`'
      status: same
      tests: TestOperations core/scheduler.TestTaskStream test_operations.py::test_task_stream
    - name: '`performance_report`'
      status: differs
      note: The report uses gdask's own layout and loads no external resources.
      tests: TestOperations core/scheduler.TestPerformanceReport_SelfContained test_operations.py::test_performance_report test_progress.py::test_performance_report
    - name: '`amm.start`, `amm.stop`, `amm.run_once`, `amm.running`'
      status: same
      tests: TestMemoryManager_Control test_data.py::test_memory_manager_drops_unrequested_replicas
    - name: '`recreate_task_locally`, `recreate_error_locally`'
      status: same
      tests: TestTasks test_recreate.py::test_recreate_task_locally test_recreate.py::test_recreate_error_locally
    - name: '`profile`'
      status: same
      note: A single profile covers both Go and Python workers.
      tests: TestProfile_TaskFunctions core/scheduler.TestProfile_MergesWorkers test_measurements.py::test_profile_workers
    - name: '`benchmark_hardware`'
      python: true
      status: differs
      note: Measures only Python workers.
      tests: test_measurements.py::test_benchmark_hardware
    - name: '`get_task_metadata`'
      status: same
      tests: test_measurements.py::test_task_metadata
    - name: '`MemorySampler`'
      status: same
      tests: core/scheduler.TestMemorySampler_AllMeasures test_measurements.py::test_memory_sampler
    - name: Task output
      status: differs
      note: Complete lines are written to stderr, prefixed with the worker name. Clients of a remote cluster also receive them.
      tests: TestOutput_LocalCluster sdk/helper/printer.TestPrinter_WholeLinesInOrder sdk/helper/printer.TestPrinter_BlockedTerminalStallsOnce sdk/worker/internal/engine.TestOutput_PrecedesResults TestOutput_RemoteCluster
    - name: '`print`, `warn`'
      status: same
      tests: TestSharedState test_coordination.py::test_print_and_warn
    - name: '`Environ`, `UploadFile`, `UploadDirectory`, `PipInstall`, `ForwardOutput`'
      status: same
      tests: test_scheduler_plugins.py::test_pip_install test_scheduler_plugins.py::test_upload_directory test_nannies.py::test_environment_set_before_start test_nannies.py::test_upload_directory_importable test_nannies.py::test_package_install_precedes_restart TestSetEnviron TestForwardOutput TestUploadFile_CurrentAndLaterWorkers

- section: Scheduling
  features:
    - name: Task states (released, waiting, queued, no-worker, processing, memory, erred, forgotten)
      status: same
      tests: core/scheduler/state.TestTransition_MatchesDask core/scheduler/state.TestTransition_All
    - name: Per-task information
      status: same
      tests: core/scheduler/state.TestQuery_TaskInfo core/scheduler/state.TestProcessing_StaleOutcomeRestartsTask core/scheduler/state.TestTypes_Interned
    - name: '`TaskPrefix`, `TaskGroup`'
      status: same
      tests: core/scheduler/state.TestQuery_GroupsAndPrefixes sdk/wire.TestKey_Names
    - name: Ordering by priority, then by submission time
      python: true
      status: differs
      note: Programs of equal priority [share threads by weight](../use/tasks.md#share-a-cluster-between-programs), and a small graph does not wait for a large one.
      tests: core/scheduler/state.TestShares_Weights core/scheduler/state.TestShares_SmallGraphLatency core/scheduler/state.TestPriority_SentToWorkers core/scheduler/state.TestPriority_GraphOrder
    - name: Equal priority for graphs submitted within `fifo_timeout`
      status: same
      tests: core/scheduler/state.TestPriority_FifoTimeout core/scheduler/state.TestPriority_NestedGraphsFirst
    - name: Task order on a worker
      status: differs
      note: Tasks with equal priority run in arrival order.
      tests: sdk/worker/state.TestMachine_PriorityOrder
    - name: Priority of memory manager transfers
      status: same
      tests: sdk/worker/state.TestTransitions_MatchDask core/scheduler/state.TestReplicate_UsesAllHoldersAndSetsTarget
    - name: Task order within a graph (`dask.order`)
      status: same
      tests: sdk/internal/client.TestPlan_DepthFirst sdk/internal/client.TestPlan_FewLiveResults test_reader.py::test_chain_culled_and_ordered
    - name: Culling, ordering and adding a graph in one step
      status: same
      tests: core/scheduler.TestGraph_ReadInOrderWithoutBlocking core/scheduler.TestGraph_UnreadableFailsKeys test_reader.py::test_graph_unreadable_error
    - name: Root ("root-ish") tasks
      python: true
      status: differs
      note: gdask does not detect root tasks by name. Any task is queued if no thread is free.
      tests: core/scheduler/state.TestQueue_EqualShares
    - name: Queuing on the scheduler when all workers are full
      status: same
      tests: core/scheduler/state.TestQueue_FillsFreeSlot core/scheduler/state.TestQueue_NewWorker
    - name: '`worker-saturation: inf`'
      status: differs
      note: Each worker receives neighboring tasks in the graph instead of a share of a task group.
      tests: core/scheduler/state.TestQueue_EqualShares core/scheduler/state.TestQueue_WorkerSlots
    - name: '`worker-saturation`'
      status: same
      tests: core/scheduler/state.TestQueue_WorkerSlots
    - name: Data locality
      status: same
      tests: core/scheduler/state.TestPlacement_FollowsDependencies core/scheduler/state.TestPlacement_FindsHolderAmongMany
    - name: Placement on the least busy worker
      status: same
      tests: core/scheduler/state.TestPlacement_PrefersIdleWorkers core/scheduler/state.TestPlacement_SpreadsOverManyWorkers
    - name: Dependencies that a worker cannot deserialize, such as Go values in Python
      python: true
      status: differs
      note: The task runs on the worker that holds the dependency, or fails with the error if it cannot run there. In Dask, it waits indefinitely.
      tests: core/scheduler/state.TestUnreadableInput_FailsTasks core/scheduler/state.TestUnreadableInput_RunsWhereReadable core/scheduler/state.TestUnreadableInput_SparesOtherInputs test_unreadable.py::test_unreadable_values_fail_only_dependents
    - name: Start time estimates
      status: same
      tests: core/scheduler/state.TestPlacement_PrefersMoreInputBytes core/scheduler/state.TestPlacement_BreaksTiesByStoredBytes core/scheduler/state.TestActor_BalancedPlacement
    - name: Bandwidth measurement
      status: same
      tests: core/scheduler/state.TestBandwidth_Mean core/scheduler/state.TestPlacement_UsesBandwidth sdk/worker/internal/engine.TestBandwidth_LargeTransfers
    - name: Tracking of idle and saturated workers
      status: same
      tests: core/scheduler/state.TestQuery_IdleAndSaturated
    - name: Co-assignment of neighboring tasks
      python: true
      status: differs
      note: 'Also applies to queued tasks. Dask co-assigns tasks only with `worker-saturation: inf`.'
      tests: core/scheduler/state.TestNeighbors_Colocated
    - name: Work stealing
      status: same
      tests: core/scheduler/state.TestSteal_Levels core/scheduler/state.TestSteal_LastTaskOfBusyWorker core/scheduler/state.TestSteal_IneligibleTasks
    - name: Stolen tasks run only once
      status: same
      tests: core/scheduler/state.TestSteal_Responses core/scheduler/state.TestSteal_EventsBeforeResponse sdk/worker/state.TestSteal_Responses test_stealing.py::test_steal_unstarted_tasks
    - name: Combined `workers` and `resources` restrictions
      status: same
      tests: core/scheduler/state.TestRestrictions_NameAndResources core/scheduler/state.TestRestrictions_RunningWorkersOnly
    - name: Tasks waiting for a resource
      status: differs
      note: They never block other tasks.
      tests: core/scheduler/state.TestResources_PreferFreeWorkers core/scheduler/state.TestResources_OneTaskWaitsOnWorker sdk/worker/state.TestResources_WaitIndependently
    - name: '`allow_other_workers`'
      status: same
      tests: core/scheduler/state.TestResources_IgnoreLooseRestrictions
    - name: Tasks that no worker can run
      status: differs
      note: Tasks from Go clients fail with the reason, unless `scheduler.unsatisfiable` is `wait`. Python tasks wait, as in Dask, with a warning if no worker or pool runs Python; see `scheduler.unsupported-tasks`.
      tests: core/scheduler/state.TestUnsatisfiable_FailsWithReason cmd/gdask.TestCluster_UnsatisfiableTasks
    - name: '`set_resources`'
      status: same
      tests: core/scheduler/state.TestResources_Update core/scheduler.TestRestrictions_SetByClient

- section: Memory management
  features:
    - name: '`target` threshold'
      status: same
      tests: sdk/worker/state.TestSpill_OldestFirst sdk/worker/internal/engine.TestSpill_RoundTrip TestSpill_MoreDataThanMemory test_spill.py::test_spill_round_trip
    - name: '`spill` threshold'
      status: same
      note: Tasks use large spilled values directly from their files, without copying. File-backed pages are not counted, so a worker reports slightly less memory than `top`.
      tests: sdk/worker/state.TestSpill_UntilProcessFits sdk/worker/internal/engine.TestSpill_OnProcessMemory sdk/worker/internal/engine.TestMemory_ThrottlesUnmanagedWarning sdk/worker/internal/engine.TestMappedFile_StaysOnDiskAfterRead
    - name: '`pause` threshold'
      python: true
      status: differs
      note: Before a worker pauses, it releases free memory, spills, and holds back tasks that would not fit. It resumes slightly below the threshold.
      tests: sdk/worker/state.TestPause_AfterIneffectiveGC sdk/worker/internal/engine.TestPause_UnderMemoryPressure sdk/worker/state.TestHeadroom_PeakBetweenSamples
    - name: '`terminate` threshold'
      status: same
      tests: TestMemoryLimit_ReplacesWorker TestMemoryPolicy core/cluster.TestWatch_TerminatesThenKills
    - name: '`transfer` limit'
      status: same
      tests: sdk/worker/internal/engine.TestTransfer_MemoryBudget
    - name: Values larger than half the memory limit
      status: only in gdask
      note: Tasks read them from shared memory without copying, or from disk.
      tests: core/cluster.TestLargeValues_ReadKillsNoWorker sdk/helper/sharedmemory.TestMove_WhenCopyDoesNotFit sdk/helper/sharedmemory.TestReceive_OnDiskWhenMemoryLow sdk/python/gdask_program.TestWithoutRoomAnArrayIsSent
    - name: Managed, unmanaged and spilled memory per worker
      status: same
      tests: core/scheduler/state.TestMemoryUse_MatchesDask
    - name: Active memory manager
      status: same
      note: A replica is kept if all other replicas are on unresponsive workers.
      tests: core/scheduler/state.TestMemoryManager_KeepsReplicasInUse core/scheduler/state.TestMemoryManager_IgnoresActors core/scheduler/state.TestReplicate_Timeout core/scheduler/state.TestReplicas_KeepLastResponsive
    - name: '`ReduceReplicas`'
      status: differs
      note: Explicitly requested replicas are kept.
      tests: core/scheduler/state.TestMemoryManager_DropsUnneededReplicas core/scheduler/state.TestMemoryManager_AvoidsRecopying
    - name: '`RetireWorker`'
      status: same
      tests: core/scheduler/state.TestRetire_MovesDataAndTasks core/scheduler/state.TestRetire_RecipientsDie
    - name: '`retire_workers` without data loss'
      status: same
      tests: core/scheduler/state.TestRetire_TwoWorkersConcurrently core/scheduler/state.TestRetire_FrozenWorker TestRetire_KeepsResults
    - name: Memory measures for `rebalance`
      status: same
      tests: core/scheduler/state.TestRebalance_Limits core/scheduler/state.TestRebalance_ReportsUnmovedKeys
    - name: Concurrent `rebalance` and `replicate`
      status: same
      tests: core/scheduler/state.TestOperations_Exclusive

- section: Failure handling
  features:
    - name: Task errors
      status: same
      tests: core/scheduler/state.TestFailure_DependentsBlameOrigin core/scheduler/state.TestRetry_Automatic
    - name: '`KilledWorker`'
      status: differs
      note: The error lists the worker, host, exit code or signal, memory use and last log lines for each death.
      tests: core/scheduler/state.TestWorkerDeath_FourthFailsTask core/scheduler/state.TestKilledWorker_StructuredDeaths TestKilledWorker_BlamesTask test_interop.py::test_killed_worker_blames_task
    - name: Graceful worker exits
      status: same
      tests: core/scheduler/state.TestWorkerDeath_ExpectedBlamesNoTask TestFrozenWorker_StopBlamesNoTask sdk/helper/supervise.TestExpectedExit_ReportedFirst sdk/helper/supervise.TestRestart_ExitZero
    - name: Detection of lost workers
      status: same
      tests: TestFrozenWorker_Replaced core/scheduler.TestWorkerTTL_RemovesOnlySilentWorker core/scheduler.TestWorkerTTL_NannyReplacesWorker test_busy_workers.py::test_worker_ttl_replaces_unresponsive_worker
    - name: Workers too busy to respond
      python: true
      status: same
      note: They stay in the cluster. A worker is replaced immediately only if the operating system has suspended it for 30 s.
      tests: test_busy_workers.py::test_unresponsive_worker_keeps_results sdk/helper/supervise.TestFrozen_IgnoresResumedProcess
    - name: Rejection of duplicate worker names
      status: same
      tests: core/scheduler.TestRegisterWorker_DuplicateName test_lifecycle.py::test_register_rejects_duplicate_name
    - name: Rejection of duplicate worker addresses
      status: same
      tests: core/scheduler/state.TestAddWorker_UniqueAddressAndName test_lifecycle.py::test_register_rejects_duplicate_address
    - name: Workers unknown to the scheduler
      status: differs
      note: gdask workers register again and keep their data.
      tests: core/scheduler.TestHeartbeats_UnknownWorker sdk/worker/internal/engine.TestReconnect_KeepsData
    - name: Scheduler failure
      status: differs
      note: Workers and Go clients wait for a new scheduler at the same address.
      tests: TestReconnect_WorkerKeepsResults sdk/worker/internal/engine.TestReconnect_ExitsWithoutScheduler sdk/internal/client.TestReconnect_FailureFailsFutures
    - name: Internal scheduler errors
      status: same
      tests: core/scheduler/state.TestTransition_ImpossibleIsDefect core/scheduler/loop.TestLoop_ReportsBrokenInvariants

- section: Timeouts and limits
  features:
    - name: Heartbeat interval
      status: same
      tests: core/scheduler/session.TestHeartbeat_IntervalGrowsWithPeers
    - name: '`scheduler.worker-ttl`'
      status: same
      tests: core/scheduler/session.TestWorkerTTL_ClosesSilentWorkersOnce core/scheduler.TestWorkerTTL_NannyReplacesWorker
    - name: '`scheduler.idle-timeout`'
      status: same
      tests: core/scheduler.TestIdleTimeout_ClosesScheduler
    - name: '`scheduler.no-workers-timeout`'
      status: same
      tests: core/scheduler/state.TestNoWorkersTimeout test_lifecycle.py::test_unrunnable_tasks_time_out
    - name: '`scheduler.events-cleanup-delay`'
      status: same
      tests: core/scheduler.TestTopics_RemovedWithPeers
    - name: '`scheduler.allowed-failures`'
      status: same
      tests: core/scheduler/state.TestWorkerDeath_FourthFailsTask core/scheduler/state.TestWorkerDeath_CapsAllowedFailures
    - name: '`scheduler.unknown-task-duration`'
      status: same
      tests: core/scheduler/state.TestPlacement_WeighsDuration
    - name: '`scheduler.default-data-size`'
      status: same
      tests: core/scheduler/state.TestQuery_Results
    - name: '`scheduler.validate`'
      status: same
      tests: core/scheduler/state.TestCheck_DetectsCorruption
    - name: '`admin.tick.*`'
      python: true
      status: differs
      note: Scheduler load is reported in metrics. There is no warning for slow ticks.
      tests: core/scheduler/loop.TestLoad_ReportsBusyTime core/scheduler/loop.TestTicks_RecentLongestTurn sdk/worker/internal/engine.TestTicks_LongestInterval
    - name: '`admin.log-length`, `low-level-log-length`, `max-error-length`'
      status: differs
      note: Error length is limited only by the maximum message size.
      tests: core/scheduler.TestLogs_NewestFirst core/scheduler/loop.TestTopics_Bounded sdk/worker/state.TestStory_LengthLimit
    - name: '`diagnostics.erred-tasks.max-history`'
      status: same
      note: The history is also limited by size in bytes.
      tests: core/scheduler/state.TestFailedTasks_ConfigurableLimit core/scheduler/state/history.TestHistory_ByteLimit
    - name: Task failures in the scheduler log
      status: differs
      note: Repeated identical failures are logged together.
      tests: core/scheduler.TestFailures_GroupedInLog core/scheduler/state/failure.TestLog_GroupsEqualFailures
    - name: Batching of messages to workers
      status: differs
      note: Messages never wait for a batching timer.
      tests: sdk/wire.TestStream_CoalescesWrites
    - name: '`admin.system-monitor.*`'
      python: true
      status: differs
      note: Heartbeats and metrics report current values. No history is kept.
      tests: sdk/worker/internal/engine.TestHostRates_FollowCounters sdk/worker/internal/engine.TestDashboard_HealthAndMetrics

- section: Plugins and preloads
  features:
    - name: '`SchedulerPlugin`'
      python: true
      status: differs
      note: Hooks are called in order, and [only `update_graph` delays tasks](../start/dask.md#dask-plugins-and-preloads). Their errors are logged.
      tests: TestSchedulerPlugins TestSchedulerPlugins_AllEvents core/scheduler/loop.TestPlugins_HangDoesNotBlock core/scheduler.TestPlugins_InstalledOnConnectedWorkers
    - name: '`WorkerPlugin`'
      status: same
      tests: TestWorkerPlugins sdk/worker/internal/engine.TestPlugins_Lifecycle core/scheduler.TestPlugins_NoTimeout sdk/helper/supervise.TestIdleTimeout_AllowsWaitingForOthers test_interop.py::test_worker_plugins test_nannies.py::test_requests_wait_for_plugin_holding_gil
    - name: '`NannyPlugin`'
      status: same
      note: Python nanny plugins work with every worker class that runs Python tasks without isolating them.
      tests: TestNannyPlugin_RestartsWorker TestNannyPlugin_Unregister core/scheduler.TestPlugins_StartingNanny plugins/nanny.TestPlugins_SetEnvironmentAndRestart test_interop.py::test_nanny_plugins test_nannies.py::test_plugin_add_and_remove test_nannies.py::test_plugins_reach_late_workers test_nannies.py::test_plugins_survive_nanny_process_restart
    - name: Scheduler preloads
      status: same
      note: A preload can be an executable, a registered function or a Python module. Modules run in the scheduler's Python subprocess.
      tests: test_graph_reader.py::test_preloads_run_in_each_reader test_graph_reader.py::test_preload_import_error
    - name: Scheduler extensions and services
      python: true
      status: differs
      note: They run in the scheduler's Python subprocess, with [some limits](../use/dask-libraries.md#scheduler-extensions). Add them from a plugin, a preload or `run_on_scheduler`, or pass `services`.
      tests: test_scheduler_plugins.py::test_extension_keeps_state test_scheduler_plugins.py::test_shutdown_stops_extensions_and_services
    - name: Custom worker metrics
      status: same
      note: Numeric values are also exported at `/metrics`.
      tests: TestMetrics_InSchedulerInfo sdk/worker/internal/engine.TestUserMetrics_HangDoesNotDelayHeartbeats core/scheduler.TestMetrics_FromWorkerClasses

- section: Dashboard and metrics
  features:
    - name: Redirect from `/` to the status page
      status: same
      tests: core/scheduler.TestDashboard_AllPages
    - name: '`/health`'
      status: same
      tests: core/scheduler.TestDashboard_AllPages
    - name: Access control for other local users
      status: only in gdask
      note: Other users can access only `/health`, `/ready` and `/metrics` without names, unless `--dashboard-allow-other-users` is set.
      tests: core/scheduler.TestDashboard_RejectsOtherUsers
    - name: '`/metrics`'
      status: same
      tests: core/scheduler.TestMetrics_CoverDask
    - name: '`/json/counts.json`'
      status: same
      tests: core/scheduler.TestDashboard_JSONCounts core/scheduler.TestDashboard_WaitingDataCount
    - name: '`/json/identity.json`, `/json/index.html`'
      status: same
      tests: core/scheduler.TestDashboard_JSONCounts
    - name: '`/info/main/workers.html`'
      status: same
      tests: core/scheduler.TestDashboard_WorkerAndTaskPages
    - name: '`/info/main/exceptions.html`, `/info/main/logs.html`'
      status: same
      note: Failed tasks remain listed after their program exits. The same data is available at `/json/exceptions.json`.
      tests: core/scheduler.TestDashboard_WorkerAndTaskPages core/scheduler.TestFailures_OutliveProgram
    - name: Worker, task, log and call stack pages
      status: same
      tests: core/scheduler.TestDashboard_WorkerAndTaskPages core/scheduler.TestDashboard_EscapesUserStrings
    - name: '`/tasks`'
      status: same
      note: The task stream is also on the status page. It is recorded even when no page is open, and includes failed attempts.
      tests: core/scheduler.TestDashboard_TaskStream core/scheduler.TestLivePages_PushUntilClose
    - name: '`/graph`, `/groups`'
      python: true
      status: differs
      note: Both open a graph of task prefixes. Individual tasks are shown in lists.
      tests: core/scheduler.TestDashboard_AllPages
    - name: '`/system`, `/hardware`, `/stealing`, `/events`'
      status: differs
      note: Each opens the closest equivalent page. Use `/metrics` to monitor the scheduler process over time.
      tests: core/scheduler.TestDashboard_AllPages
    - name: Bottleneck diagnosis
      status: only in gdask
      tests: core/scheduler/diagnosis.TestSlowWorker_ReportsCause core/scheduler/diagnosis.TestFewTasks_SingleTask core/scheduler/diagnosis.TestDiagnosis_HealthyCluster
    - name: History of runs, failures, workers and changes
      status: only in gdask
      tests: core/scheduler.TestHistory_LateClient cmd/gdask.TestCommands_HistoryErrorsAndCheck
    - name: Search, `/ready` and OpenTelemetry traces
      status: only in gdask
      tests: core/scheduler.TestHistory_Search core/scheduler.TestReady_RequiresWorkers core/scheduler.TestTracing_OneTracePerGraph
    - name: '`/profile`, `/profile-server`'
      status: same
      tests: core/scheduler.TestProfile_Page
    - name: '`/eventstream`'
      python: true
      status: missing
      note: Scheduler plugins and event topics provide the same events.
    - name: JupyterLab extension, `/individual-plots.json`, `/individual-…`
      python: true
      status: differs
      note: There are no network, disk, GPU or system [panels](../operate/dashboard.md#show-panels-in-jupyterlab). Only allowed origins can frame panels.
      tests: core/scheduler/dashboard.TestPanels_AllHaveViews core/scheduler/dashboard.TestPanels_FrameOrigins
    - name: '`/sitemap.json`'
      status: same
      tests: core/scheduler.TestDashboard_Sitemap
    - name: '`/proxy/…`'
      status: same
      tests: core/scheduler.TestProxy_WorkerDashboards
    - name: '`/statics/*`'
      status: differs
      note: The stylesheet and script are served under `/info/assets`.
      tests: core/scheduler.TestDashboard_AllPages
    - name: '`/api/v1`'
      status: same
      tests: core/scheduler.TestHTTP_ListsAndRetiresWorkers
    - name: Worker `/health` and `/metrics` endpoints
      status: same
      tests: sdk/worker/internal/engine.TestDashboard_HealthAndMetrics
    - name: Scheduler gauges
      status: same
      tests: core/scheduler.TestMetrics_CoverDask core/scheduler.TestMetrics_DaskNames
    - name: Scheduler counters
      status: differs
      note: There is no `gil_contention` counter, because Go has no GIL.
      tests: core/scheduler.TestMetrics_CoverDask core/scheduler.TestMetrics_FailuresAndDeaths
    - name: Semaphore metrics
      status: same
      tests: core/scheduler.TestSemaphore_Metrics
    - name: Counter of unexpected worker exits
      status: only in gdask
      note: Labeled by reason.
      tests: core/scheduler.TestFailures_CountUnexpectedWorkerExits
    - name: Work stealing metrics
      status: same
      tests: core/scheduler/state.TestSteal_CountsByLevel core/scheduler.TestMetrics_CoverDask
    - name: Worker gauges
      status: differs
      note: The optional medians are not exported.
      tests: sdk/worker/internal/engine.TestDashboard_HealthAndMetrics
    - name: Worker counters
      status: same
      tests: sdk/worker/internal/engine.TestDashboard_HealthAndMetrics

- section: Workers
  features:
    - name: Worker registration
      status: same
      tests: sdk/worker/internal/engine.TestRegister_DescribesWorker
    - name: Lost scheduler connection
      python: true
      status: differs
      note: Workers reconnect and keep their results.
      tests: TestReconnect_WorkerKeepsResults sdk/worker/internal/engine.TestReconnect_KeepsData
    - name: Worker heartbeats
      status: same
      tests: sdk/worker/internal/engine.TestHeartbeat_BusySlots sdk/worker/internal/engine.TestBandwidth_InHeartbeats
    - name: '`death_timeout`'
      status: same
      tests: sdk/worker/internal/engine.TestDeathTimeout_LimitsJoin sdk/worker/internal/engine.TestDeathTimeout_LimitsRejoin
    - name: '`lifetime`, `lifetime-stagger`, `lifetime-restart`'
      status: same
      tests: TestLifetime_RestartsWorker TestLifetime_KeepsResults TestLifetime_StopsInProcessWorkers plugins.TestLifetime_Staggered plugins.TestReplacement_Sequential
    - name: '`resources`'
      status: same
      tests: TestTasks_RunInExpectedProcess cmd/gdask.TestWorkerPlan_FlagsToOptions
    - name: '`preload`'
      status: differs
      note: A preload is a Python module, an executable or a registered function. For the `python` and `dask` worker classes, it cannot be an executable.
      tests: test_worker_class.py::test_preloads_run_before_registration TestPreloads sdk/hook.TestPreload_LogsFailures
    - name: '`local_directory`'
      python: true
      status: differs
      note: Each worker creates its own directory under `gdask-<uid>` in this directory.
      tests: sdk/worker/internal/localdir.TestLocalDir_RemovesAbandoned sdk/helper/lockeddir.TestCleanup_ConcurrentCreate
    - name: '`contact_address`, `listen_address`'
      status: same
      tests: cmd/gdask.TestWorkerPlan_FlagsToOptions sdk/comm.TestTCP_WildcardContact
    - name: Port ranges
      status: same
      tests: cmd/gdask.TestWorkerPlan_SharedPortRanges sdk/comm.TestTCP_PortRange
    - name: '`close`'
      status: same
      tests: sdk/worker/internal/engine.TestStop_MeetsDeadline sdk/worker/internal/engine.TestStop_ReportsHungTasks
    - name: Profiling
      status: differs
      note: Go workers sample every 100 ms and include goroutines started by tasks. Dask workers sample every 10 ms.
      tests: sdk/worker/internal/engine.TestProfile_Tasks sdk/worker/internal/engine.TestProfile_OtherPrograms sdk/python/gdask_program.TestProfileShowsWhereFunctionsAre sdk/worker/internal/engine.TestProfile_Disabled
    - name: '`close_gracefully`'
      status: same
      tests: sdk/worker/internal/engine.TestDrain_MovesDataBeforeExit core/scheduler/state.TestRetire_ForcedIsBestEffort
    - name: Running functions from any program
      status: only in gdask
      note: The worker runs a copy of the program as a subprocess (the program host).
      tests: TestFunctions_ExternalClass TestFunctions_RebuiltProgram TestFunctions_DefinedByClass sdk/worker/internal/engine.TestProgramHost_Tasks sdk/worker/internal/engine.TestProgramHost_Functions sdk/worker/internal/engine.TestProgramHost_Plugins sdk/worker/internal/programhost/parent.TestMaxRuns sdk/worker/internal/programhost/parent.TestStartCommand_ClassOverride sdk/worker/internal/engine.TestProgramHost_IdleTimeout
    - name: Automatic program distribution
      status: only in gdask
      note: A program is sent to each machine once. Its checksum is verified every time it starts.
      tests: core/scheduler.TestPrograms_ClientToWorker core/scheduler/programs.TestFetch_ReachesWorkers core/scheduler/programs.TestUpload_Resumes sdk/program.TestStore_EvictsLRUUnlessInUse
    - name: Workers on a different platform than the client
      status: only in gdask
      note: List the builds for other platforms in `ClientOptions.Executables`.
      tests: core/scheduler/programs.TestFetch_OtherPlatform core/scheduler/state.TestProgram_RestrictsPlatform sdk/worker/internal/engine.TestProgramHost_SchedulerPolicy
    - name: Disabling program uploads
      status: only in gdask
      note: Uploads are either allowed for everyone who can connect, or disabled.
      tests: core/scheduler/programs.TestPrograms_BannedByConfig core/scheduler/programs.TestUpload_Hostile
    - name: Program host crashes
      status: only in gdask
      note: A crash counts as a worker death.
      tests: core/scheduler/state.TestProgramDeath_BlamesTasks sdk/worker/internal/programhost/parent.TestHost_KilledWhenFrozen sdk/worker/internal/programhost/parent.TestMemory_KillsLargestHost sdk/worker/internal/engine.TestProgramHost_GCBeforeMemoryKill core/cluster.TestWatch_CountsChildrenAfterDelay sdk/worker/internal/programhost/parent.TestRuns_DuringHostKills
    - name: Calling Python functions from Go
      status: only in gdask
      note: The functions can use libraries such as NumPy, pandas and scikit-learn.
      tests: sdk/python/gdask_program.TestConformance sdk/python/gdask_program.TestEachThreadOfAWorkerHasAProcess sdk/python/gdask_program.TestValuesGoFromPythonToGoAndBack sdk/python/gdask_program.TestFailuresInPythonReachTheClient TestPythonProgram_IncludesFiles
    - name: Listing and removing programs
      status: only in gdask
      tests: cmd/gdask.TestPrograms_RunOnCluster core/scheduler/programs.TestRemove core/scheduler.TestPrograms_Pages
    - name: Results held in program hosts
      status: only in gdask
      note: A result is not copied until it is needed elsewhere.
      tests: sdk/worker/internal/engine.TestHostedValues_StayInHost sdk/worker/internal/engine.TestHostedValues_SpillRoundTrip sdk/worker/internal/engine.TestProgramHost_Actor
    - name: Go workers that run Python tasks
      status: only in gdask
      note: This is the default for every worker class. They also work with Dask's scheduler.
      tests: test_task_worker.py::test_get_worker_in_tasks_and_run test_task_faults.py::test_crash_fails_only_its_task test_dask_scheduler.py::test_python_worker_joins
    - name: Dask workers supervised by gdask
      status: only in gdask
      note: Use the `dask` worker class.
      tests: test_worker_class.py::test_worker_options_applied test_worker_class.py::test_worker_replaced_after_kill test_worker_class.py::test_worker_reconnects_after_scheduler_restart sdk/python/gdask_worker.TestConformance
    - name: Running any program's functions on a third-party worker class
      status: only in gdask
      note: See `worker.OneCallPerThread`.
      tests: sdk/worker/internal/programhost/calls.TestExecute_Grouped TestExecutor_OtherProgram
    - name: Running Python tasks on a third-party worker class
      status: only in gdask
      note: See [Write a worker class](../plugins/write-a-worker-class.md).
      tests: sdk/worker/internal/engine.TestPython_StartsOnceOnDemand test_example_classes.py::test_gpu_class_assigns_distinct_devices
    - name: Passing per-thread state, such as a GPU, from a worker class to functions
      status: only in gdask
      note: See `worker.Task.RunWith`.
      tests: TestFunctions_ReceiveClassValues sdk/python/gdask_program.TestFunctionsSeeTheirTaskAndWhatTheWorkerClassHasForIt
    - name: Running plugins in tests and debuggers
      status: only in gdask
      tests: sdk/worker/workertest.TestRun_EmulatesProgramHost TestDebugger_AttachesToPlugin
    - name: Dependencies that no worker can send
      python: true
      status: differs
      note: The dependent tasks fail. In Dask, they wait.
      tests: sdk/worker/state.TestTransitions_MatchDask sdk/worker/state.TestFetch_UnsendableInputFailsTask sdk/worker/internal/engine.TestTransfer_UnsendableInput
    - name: Task execution
      status: same
      tests: sdk/worker/state.TestTransitions_MatchDask
    - name: Cancelling a running task
      status: differs
      note: A Go function's context is cancelled. If the task is needed again, it is rerun, unless it succeeded despite the cancellation.
      tests: sdk/worker/state.TestTransitions_MatchDask sdk/worker/state.TestMachine_ResumesCancelledRuns
    - name: Task completion
      status: same
      tests: sdk/worker/state.TestTransitions_MatchDask
    - name: Selection of the next task
      status: differs
      note: A task that is waiting for a resource does not block other tasks.
      tests: sdk/worker/state.TestMachine_PriorityOrder sdk/worker/state.TestResources_WaitIndependently
    - name: Executors
      status: differs
      note: Go tasks run on the worker's threads, and each actor has a goroutine. Named executors are not available for Go tasks.
      tests: sdk/worker/internal/engine.TestTask_SlotLimit sdk/worker/internal/engine.TestActor_Calls
    - name: Dependency fetch order
      status: same
      tests: sdk/worker/internal/engine.TestTransfer_SplitsLargeInputs sdk/worker/internal/engine.TestTransfer_MemoryBudget sdk/worker/state.TestFetch_GroupsInputs
    - name: Limit on concurrent transfers
      status: same
      tests: sdk/worker/internal/engine.TestServer_ConcurrentPeerLimit sdk/worker/internal/engine.TestGetData_BusyOverLimit
    - name: Fetching from another replica when a peer fails
      status: same
      tests: sdk/worker/internal/engine.TestTransfer_Failover sdk/worker/state.TestFetch_LostPeer
    - name: Deserialization errors in dependencies
      status: same
      tests: sdk/worker/internal/engine.TestTransfer_UndecodableInput
    - name: Unexpected events
      status: differs
      note: The worker logs and ignores them.
      tests: sdk/worker/internal/engine.TestStream_DuplicateAndUnknownMessages

- section: Nannies
  features:
    - name: Nanny process
      status: differs
      note: The process that starts a worker process acts as its nanny, for every worker class.
      tests: plugins/nanny.TestOperations_ReachSupervisor test_lifecycle.py::test_nanny_for_both_worker_types
    - name: Worker startup errors
      status: same
      tests: sdk/helper/supervise.TestStart_NotRetried plugins.TestStartWorker_ErrorAdvice
    - name: Automatic worker restarts
      status: same
      tests: TestKilledWorker_Replaced TestWorker_RestartsAfterExitZero sdk/helper/supervise.TestRestart_ExitZero
    - name: Restart counts and causes
      status: only in gdask
      note: Shown in `gdask status`, `gdask workers`, the dashboard's worker list and metrics.
      tests: core/cluster.TestStatus_RestartCounts core/scheduler/state.TestWorkerExits_CountRestarts core/scheduler/state.TestWorkerExits_ReconnectIsNotRestart
    - name: Workers that crash repeatedly
      python: true
      status: differs
      note: The nanny backs off between restarts and gives up after a limit.
      tests: sdk/helper/supervise.TestRestart_Backoff sdk/helper/supervise.TestRestart_TooManyExits
    - name: '`kill`'
      status: same
      tests: sdk/helper/supervise.TestStop_EscalatesOnlyIfNeeded sdk/helper/supervise.TestKill_FrozenProcess
    - name: Worker environment variables
      status: same
      tests: TestNannyEnvironment plugins/nanny.TestPlugins_SetEnvironmentAndRestart
    - name: Worker configuration
      python: true
      status: differs
      note: A worker receives its options at startup and does not read configuration files.
      tests: sdk/proto/gdask/worker/v1.TestStartOptions_RoundTrip core/cluster/settings.TestDefaults_MatchComponents TestTuning_ReachesWorkers sdk/worker/internal/engine.TestSettings_Tuning
    - name: Plugin configuration
      status: only in gdask
      note: Validated against the plugin's JSON schema, for plugins in any language.
      tests: plugins/configjson.TestConfig_CoercesToSchemaType cmd/gdask.TestPluginConfig_ParsedLikeBuiltinKeys cmd/gdask.TestPluginConfig_ErrorsHaveLines core/cluster/settings.TestSchema_PluginConfigs
    - name: Nanny requests
      status: same
      tests: plugins/nanny.TestOperations_ReachSupervisor plugins/nanny.TestOperations_Blocked test_lifecycle.py::test_nanny_logs

- section: Connections and security
  features:
    - name: '`tcp://`'
      status: same
      tests: sdk/comm/transports.TestTCP_Conformance
    - name: '`tls://` with per-role certificates'
      status: same
      tests: sdk/comm/transports.TestTLS_Conformance TestEncryption_Clusters cmd/gdask.TestCertificates_CommandsConnect test_tls.py::test_tls_dask_uses_same_certificates
    - name: Read-only access
      status: only in gdask
      note: A [read-only token](../operate/security.md#give-read-only-access) shows status, history, logs and the dashboard.
      tests: cmd/gdask.TestToken_ReadOnly
    - name: '`ws://`, `wss://`'
      status: same
      tests: sdk/comm/transports.TestWS_Conformance sdk/comm/transports.TestWSS_Conformance sdk/comm/websocket.TestDaskConn_ReadsAsByteStream test_websockets.py::test_websocket_shares_dashboard_port
    - name: WebSocket connections on the dashboard port
      status: same
      tests: cmd/gdask.TestCluster_SinglePortBehindProxy core/scheduler.TestDashboard_SharedPort
    - name: '`inproc://`'
      status: same
      tests: builtin/comm/inproc.TestConformance
    - name: '`unix://`'
      status: only in gdask
      tests: sdk/comm/transports.TestUnix_Conformance
    - name: Comm protocol plugins
      status: only in gdask
      note: Plugins are executables written in any language, and Python clients and tasks use them too. Dask's comm backends are Python classes.
      tests: TestCommPlugin_Cluster cmd/gdask.TestPluginNew_BuildsAndConforms plugins/commplugin.TestProcess_SharedByPrograms plugins/commplugin.TestProcess_ConnectionsSurviveExit core/cluster.TestBuiltinProtocols_SeparateProcess
    - name: Verification of plugin executables
      status: only in gdask
      tests: plugins.TestRestart_RejectsSwappedExecutable plugins.TestIdentity_WrongName
    - name: '`Security`'
      status: differs
      note: Also holds a token. Each cluster component receives only its own keys.
      tests: sdk/security.TestTLS_InvalidOptions sdk/security.TestTLS_KeysPerRole core/cluster/settings.TestKeys_Certificates
    - name: '`security=True`, `Security.temporary()`'
      python: true
      status: same
      note: Generates an ECDSA key and a certificate for each role, valid for ten years.
      tests: TestEncryption_NoPlaintext cmd/gdask.TestCertificates_TemporaryFoundBySameUser
    - name: Certificate rotation without a restart
      status: only in gdask
      tests: sdk/security.TestTLS_ReloadsCertificates
    - name: '`require-encryption`'
      python: true
      status: differs
      note: Also applies to WebSocket connections.
      tests: sdk/comm.TestEncryption_RequiredRejectsPlaintext core/cluster/settings.TestEncryption_DefaultsToTLS
    - name: Certificate errors
      status: differs
      note: They are reported at startup, with instructions for fixing them.
      tests: sdk/comm.TestTLS_RejectionAdvice sdk/security.TestTLS_ValidatesCertificatesAtStart
    - name: Authentication by default
      status: only in gdask
      note: Only the same user's processes, and peers with a certificate or the cluster token, can connect.
      tests: sdk/wire.TestAuth_AccessRules sdk/wire.TestAuth_RejectsReplay cmd/gdask.TestOtherUser_CannotUseCluster core/cluster.TestAttacks_TCP
    - name: Connection limits
      status: same
      tests: sdk/wire.TestAccept_EvictsLongestIdle
    - name: HTTPS for the dashboard
      status: same
      tests: core/scheduler.TestDashboard_HTTPS
    - name: Protection against cross-site requests
      status: only in gdask
      tests: sdk/helper/httpserver.TestProtect_RejectsCrossOrigin core/scheduler.TestHTTP_ActionsRequireAuth

- section: LocalCluster
  features:
    - name: '`Client()` without arguments starts a scheduler'
      status: same
      note: In Go, use `NewClient`. A scheduler address in the environment takes precedence.
      tests: TestNewClient_Targets Example
    - name: The most recent client is the default
      status: same
      tests: TestDefaultClient
    - name: Dashboard at `http://localhost:8787/status`
      status: same
      note: Needs no extra packages. If the port is in use, gdask picks another and reports it.
      tests: core/scheduler/dashboard.TestServer_FallbackPort core/scheduler.TestDashboard_AllPages
    - name: Implicit cluster created by the client
      status: same
      note: The cluster closes with the client.
      tests: TestClose_OnlyOwnedCluster
    - name: In-process scheduler, with worker and thread counts based on the CPU count
      status: same
      tests: TestTasks_RunInExpectedProcess core/machine.TestCounts_DivideCores
    - name: CPU count detection
      status: same
      note: Respects CPU affinity and cgroup limits.
      tests: core/machine.TestCgroup_CPUQuota
    - name: In-process workers with `Client(processes=False)`
      status: same
      note: In Go, use the `threadpool` worker class.
      tests: core/cluster.TestOptions_FitMachine TestTasks_RunInExpectedProcess
    - name: Passing values by reference between in-process tasks
      status: same
      tests: TestValues_ByReferenceInProcess
    - name: '`Client(cluster)`'
      status: same
      note: In Go, any value with a `SchedulerAddress` method is a cluster. A closed cluster is rejected.
      tests: TestNewClient_Targets TestClose_OnlyOwnedCluster
    - name: Arguments for threads, processes and ports
      status: same
      tests: core/machine.TestCounts_KeepExplicitValues core/cluster.TestAddress_FromOptions
    - name: '`SubprocessCluster`'
      status: same
      note: Use `cluster.Subprocess` or `gdask --cluster=subprocess`.
      tests: core/cluster.TestSubprocessCluster
    - name: Common interface for all cluster types
      status: same
      note: The methods are the same for every cluster manager, because a manager only starts and stops jobs.
      tests: TestScale_PoolsFromClient core/cluster.TestJob_StartsWorkers
    - name: '`cluster.dashboard_link`'
      status: same
      note: Set the template with `distributed.dashboard.link`. An unknown placeholder is an error at startup.
      tests: core/scheduler.TestDashboard_LinkTemplate TestClient_ClusterInfoByAddress
    - name: '`cluster.get_logs()`'
      status: same
      note: Use `Logs` or `gdask logs`.
      tests: core/cluster.TestLocalCluster_Lifecycle core/scheduler.TestLogs_NewestFirst core/scheduler.TestLogs_FromWorkers
    - name: Manual and adaptive scaling
      status: same
      tests: TestScale_PoolsFromClient TestScale_StandaloneScheduler
    - name: '`cluster.scale(10)`'
      status: same
      note: Scaling down preserves results.
      tests: core/cluster.TestLocalCluster_Lifecycle TestPools_ScaleDownKeepsResults TestScale_KeepsScatteredData
    - name: '`cluster.adapt(minimum=1, maximum=10)`'
      status: same
      tests: core/cluster.TestAdapt_WithScale core/cluster.TestAdapt_FollowsLoad
    - name: '`repr(cluster)`'
      status: same
      note: The cluster name appears only once.
      tests: core/cluster.TestLocalCluster_Lifecycle
    - name: '`repr(client)`'
      status: same
      tests: TestClient_ClusterInfoByAddress

- section: LocalCluster arguments
  features:
    - name: '`name`'
      status: same
      tests: core/cluster.TestOptions_ClusterName
    - name: '`n_workers`'
      status: same
      note: Use `Workers`. A negative number is an error. In Go, use `NoWorkers` for a cluster without workers.
      tests: core/machine.TestCounts_KeepExplicitValues core/cluster.TestOptions_Invalid core/cluster/settings.TestKeys_ZeroWorkers
    - name: '`threads_per_worker`'
      status: same
      note: Use `Threads`.
      tests: core/machine.TestCounts_KeepExplicitValues core/cluster/settings.TestKeys_InvalidValues
    - name: '`processes`'
      status: differs
      note: If unset, it is derived from `WorkerClass`.
      tests: core/cluster.TestOptions_FitMachine core/cluster.TestOptions_Invalid
    - name: '`loop`'
      status: missing
      note: Go has no event loop.
    - name: '`start`'
      status: differs
      note: Deprecated. A cluster always starts when it is created.
      tests: core/cluster.TestOptions_Deprecated cmd/gdask.TestDeprecated_Keys
    - name: '`host`'
      status: same
      note: With `0.0.0.0`, the cluster advertises a reachable address.
      tests: core/cluster.TestAddress_FromOptions sdk/comm.TestTCP_WildcardContact
    - name: '`ip`'
      status: same
      note: Deprecated. Use `host`.
      tests: core/cluster.TestOptions_Deprecated cmd/gdask.TestDeprecated_Flags
    - name: '`scheduler_port`'
      status: same
      tests: core/cluster.TestAddress_FromOptions TestCluster_PortInUse
    - name: '`silence_logs`'
      status: differs
      note: Use `Logger` or `--log-level`. Warnings are shown by default, and no global logging state is changed.
      tests: TestClose_LogsNoWarnings
    - name: '`dashboard_address`'
      status: differs
      note: Use `Scheduler.DashboardAddress`. A port without a host listens on loopback only, and `none` disables the server.
      tests: core/scheduler/options.TestDashboardAddress_Defaults core/scheduler.TestDashboard_DisabledByDefault
    - name: '`worker_dashboard_address`'
      status: same
      note: Use `Worker.DashboardAddress`.
      tests: sdk/worker/internal/engine.TestDashboard_HealthAndMetrics
    - name: '`diagnostics_port`'
      status: same
      note: Deprecated. Use `dashboard_address`.
      tests: core/cluster.TestOptions_Deprecated cmd/gdask.TestDeprecated_Flags
    - name: '`services`'
      status: differs
      note: Add HTTP handlers with `Scheduler.DashboardHandlers` (Go only).
      tests: core/scheduler.TestDashboard_URLPrefix core/scheduler.TestDashboard_InvalidOptionsFailStart
    - name: '`worker_services`'
      status: differs
      note: Start services from a worker plugin or a `preload` function.
      tests: TestPreloads TestWorkerPlugins
    - name: '`service_kwargs`'
      status: same
      note: Use `Scheduler.DashboardPrefix` or `distributed.scheduler.http.prefix`. The prefix applies to both routes and links.
      tests: core/scheduler.TestDashboard_URLPrefix core/cluster/settings.TestKeys_DashboardAndNetwork
    - name: '`asynchronous`'
      status: differs
      note: In Go, every blocking call takes a context. Run it in a goroutine to continue without waiting.
      tests: core/cluster.TestWaitForWorkers_ContextDone
    - name: '`security`'
      status: same
      note: For `security=True`, pass the result of `security.Temporary`.
      tests: TestEncryption_Clusters cmd/gdask.TestCertificates_TemporaryFoundBySameUser
    - name: '`protocol`'
      status: same
      tests: core/cluster.TestAddress_FromOptions core/cluster/settings.TestEncryption_DefaultsToTLS
    - name: '`blocked_handlers`'
      status: same
      note: Unknown handler names are a warning in Python and Dask's files, and otherwise an error.
      tests: TestBlockedHandlers core/cluster.TestAddress_FromOptions core/scheduler/requests.TestHandlers_Blockable
    - name: '`interface`'
      status: same
      note: If the interface has no IPv4 address, its IPv6 address is used.
      tests: core/cluster.TestAddress_FromInterface core/cluster.TestAddress_FromOptions
    - name: '`worker_class`'
      status: same
      note: Takes the name of a built-in worker class or a plugin.
      tests: TestFunctions_ExternalClass core/cluster.TestAddress_FromOptions
    - name: '`scheduler_kwargs`'
      status: differs
      note: Set scheduler options in `Scheduler`. An address there that conflicts with `Host` is an error.
      tests: core/cluster/settings.TestKeys_CoverAllOptions
    - name: '`scheduler_sync_interval`'
      status: differs
      note: The `cluster-manager-info` metadata is computed on request, so it is never stale.
      tests: TestMetadata_DescribesCluster test_speccluster.py::test_cluster_info
    - name: '`worker_kwargs`'
      status: same
      note: Use `Worker`. An unknown key is reported as an error.
      tests: core/cluster/settings.TestKeys_CoverAllOptions core/cluster.TestJob_ReceivesAllOptions
    - name: '`dashboard`'
      status: same
      note: Deprecated. Use `dashboard_address` or `worker_dashboard_address`.
      tests: core/cluster.TestOptions_Deprecated
    - name: '`start_worker`'
      status: missing
      note: Deprecated in Dask. Use `scale`.

- section: LocalCluster memory limit
  features:
    - name: '`None` or `0`'
      status: same
      note: Disables the limit.
      tests: core/machine.TestMemoryLimit
    - name: '`"auto"`'
      status: same
      note: Divides the available memory evenly.
      tests: core/machine.TestMemoryLimit core/machine.TestMemoryLimit_Threads core/cluster.TestOptions_FitMachine
    - name: Float
      status: same
      note: A value up to 1 is a fraction of the machine's memory.
      tests: core/machine.TestMemoryLimit
    - name: String, such as `"1GiB"`
      status: same
      tests: core/machine.TestMemoryLimit
    - name: Integer
      status: same
      note: A number of bytes. A value above the machine's memory is capped, with a warning. A value below 64 MiB is an error.
      tests: core/machine.TestMemoryLimit
    - name: Detection of available memory
      status: same
      note: Respects cgroup limits and resource limits.
      tests: core/machine.TestCgroup_Memory
    - name: Terminating workers that exceed the limit
      status: same
      note: Applies only to worker processes. In-process workers still spill and pause.
      tests: TestMemoryLimit_ReplacesWorker TestMemoryPolicy

- section: SubprocessCluster
  features:
    - name: Scheduler in a separate process
      status: same
      note: Takes the same options as `cluster.Local`.
      tests: core/cluster.TestSubprocessCluster core/cluster.TestSubprocessCluster_PassesAllOptions
    - name: Startup errors
      status: same
      tests: core/cluster.TestSubprocessCluster_FreezeAtStart core/cluster.TestSubprocessCluster_SchedulerDies
    - name: Waiting for startup
      status: differs
      note: The call returns once the workers are ready.
      tests: core/cluster.TestSubprocessCluster
    - name: Worker names
      status: differs
      note: Each worker is given its name, so scaling down stops the intended workers.
      tests: core/cluster.TestJob_StartsWorkers
    - name: Scaling down with `scale`
      status: differs
      note: Results are preserved.
      tests: TestPools_ScaleDownKeepsResults
    - name: '`adapt`'
      status: differs
      note: Results are preserved.
      tests: core/cluster.TestAdapt_FollowsLoad
    - name: Worker failures
      status: differs
      note: Dead workers are replaced.
      tests: TestPools_ReplaceKilledJob core/cluster/pool.TestPool_WorkerExit
    - name: Cleanup when the program dies
      status: same
      note: All cluster processes exit.
      tests: core/cluster.TestSubprocessCluster_KillLeaksNothing
    - name: Windows
      status: missing
      note: Worker processes require Unix sockets. Use the `threadpool` worker class.

- section: Common cluster methods
  features:
    - name: '`status`'
      status: same
      tests: core/cluster.TestLocalCluster_Lifecycle
    - name: Startup errors
      status: same
      note: The first failure is returned.
      tests: core/cluster.TestStart_CleansUpOnFailure core/cluster.TestStart_PortInUse
    - name: Live worker list in `scheduler_info`
      status: same
      tests: core/scheduler.TestSubscribe_WorkerStatus TestClient_DescribesCluster
    - name: Cluster metadata (`cluster-manager-info`)
      status: same
      tests: TestMetadata_DescribesCluster
    - name: '`wait_for_workers`'
      status: same
      tests: core/cluster.TestWaitForWorkers_ContextDone
    - name: '`get_client`'
      status: differs
      note: In Go, use `gdask.NewClient(ctx, cluster)`.
      tests: TestNewClient_Targets
    - name: '`close`'
      status: same
      tests: core/cluster.TestLocalCluster_Lifecycle core/cluster.TestClose_DuringStart
    - name: '`with` statement'
      status: differs
      note: In Go, use `defer cluster.Close()`.
      tests: Example
    - name: Unclosed clusters
      status: differs
      note: There is no `ResourceWarning`. Worker processes always exit with the program.
      tests: core/cluster.TestJob_ExitsWithScheduler
    - name: Equality
      status: missing
      note: In Go, compare pointers.
    - name: Cluster log
      status: same
      tests: core/cluster.TestLocalCluster_Lifecycle
    - name: Notebook widget
      status: missing
      note: Not available in Go. The dashboard shows the same information.
    - name: '`plan`, `requested`, `observed`'
      status: differs
      note: '`Pools` returns the target number of workers and the state of each worker.'
      tests: TestScale_PoolsFromClient core/cluster/pool.TestPool_ReachesTarget

- section: SpecCluster
  features:
    - name: '`worker_spec`'
      status: differs
      note: Use pools, which are groups of identical workers.
      tests: TestPools_Heterogeneous core/cluster/settings.TestPools_InheritClusterKeys
    - name: Multiple workers per job
      status: missing
      note: Each job runs one worker.
    - name: '`ProcessInterface`'
      status: differs
      note: Implement a cluster manager with `sdk/clustermanager`, optionally as a plugin.
      tests: core/cluster.TestJob_StartsWorkers
    - name: Worker names
      status: same
      tests: core/cluster/pool.TestPool_LowestFreeNames
    - name: Workers that fail to start
      status: same
      note: The pool backs off after consecutive failures.
      tests: core/cluster/pool.TestPool_ReachesTarget core/cluster/pool.TestPool_BacksOffAfterFailures
    - name: '`scale(n, memory, cores)`'
      status: same
      note: Use `ScaleTo`.
      tests: core/cluster/pool.TestTarget_CoresAndMemory
    - name: Scale-down order
      status: differs
      note: Workers that have not joined yet are stopped first, followed by the workers that are cheapest to close.
      tests: core/cluster/pool.TestPool_CancelsQueuedJobsFirst
    - name: Results on stopped workers
      status: differs
      note: Results are moved to other workers first. This also applies to Dask's `SpecCluster`.
      tests: core/cluster.TestScale_RetiresBeforeStopping TestPools_ScaleDownKeepsResults test_speccluster.py::test_scale_down_keeps_results
    - name: Worker failures
      status: differs
      note: Dead workers are replaced.
      tests: core/cluster/pool.TestPool_WorkerExit core/cluster.TestLocalCluster_ReplacesCrashedWorker
    - name: '`scale_down`'
      status: differs
      note: Use `Admin.RetireWorkers` or `gdask retire`.
      tests: TestRetire_KeepsResults core/cluster/pool.TestPool_ClientRetirementLowersTarget
    - name: '`shutdown_on_close=False`'
      status: missing
      note: Use `gdask scheduler` to run a scheduler that outlives its workers.
    - name: Shutdown order
      status: same
      tests: core/cluster.TestClose_LogsWait core/cluster.TestClose_NoBlameWithoutTasks
    - name: Workers retired by a client
      python: true
      status: differs
      note: The cluster lowers its target and does not replace them.
      tests: core/cluster/pool.TestPool_ClientRetirementLowersTarget

- section: Adaptive scaling
  features:
    - name: '`adapt` options'
      status: differs
      note: A minimum above the maximum is an error. An invalid call leaves the settings unchanged.
      tests: core/cluster/adaptive.TestAdaptive_Limits core/cluster/adaptive.TestAdaptive_InvalidOptions core/cluster/settings.TestPools_AdaptSyntax
    - name: Enabling and disabling adaptive scaling
      status: same
      tests: core/cluster.TestAdapt_WithScale
    - name: Periodic scaling decisions
      status: same
      tests: core/cluster/adaptive.TestAdaptive_Decisions
    - name: Scaling up under load
      status: same
      tests: core/cluster/adaptive.TestSimulation_FollowsLoad
    - name: Stable worker count under steady load
      status: same
      tests: core/cluster/adaptive.TestSimulation_SteadyLoadDoesNotFlap
    - name: Scaling down when idle
      status: same
      note: Idle workers are stopped before busy ones.
      tests: core/cluster/adaptive.TestSimulation_FollowsLoad core/scheduler/state.TestPools_ClosableWorkers
    - name: Moving results off workers before they stop
      status: same
      tests: core/cluster.TestAdapt_FollowsLoad test_speccluster.py::test_adaptive_scaling
    - name: Decision log
      status: same
      note: Includes the reason for each decision, which `gdask explain` prints.
      tests: core/cluster/adaptive.TestAdaptive_ReportsChangedReasons
    - name: '`scale` after `adapt`'
      python: true
      status: differs
      note: Calling `scale` disables adaptive scaling.
      tests: core/cluster.TestAdapt_WithScale
    - name: '`adaptive_target`'
      status: same
      tests: core/scheduler/state.TestPools_Load test_speccluster.py::test_adaptive_scaling
    - name: '`workers_to_close`'
      status: same
      tests: core/scheduler.TestRetire_SchedulerSelectsWorkers core/scheduler/state.TestPools_ClosableWorkers

- section: SSHCluster
  features:
    - name: '`hosts`'
      status: differs
      note: Use `--cluster=ssh`. The scheduler runs locally instead of on the first host.
      tests: core/cluster.TestSSH_StartsWorkers
    - name: '`connect_options`'
      status: same
      note: Takes `ssh_config` options. Settings in `~/.ssh/config` also apply.
      tests: builtin/cluster/ssh.TestManager_UserErrors
    - name: '`worker_class`, `worker_options`'
      status: same
      note: Use the same worker options as for any other cluster.
      tests: core/cluster.TestJob_ReceivesAllOptions
    - name: '`remote_python`'
      status: differs
      note: gdask copies the program to the hosts. Set the workers' interpreter with `plugins.worker.python.cmd`.
      tests: builtin/cluster/ssh.TestProgram_MatchesHostPlatform
    - name: '`dask ssh`'
      status: same
      note: Use `gdask ssh`.
      tests: cmd/gdask.TestSSH_StartsWorkersOnHosts
    - name: Cleanup on the hosts when the program dies
      status: same
      tests: core/cluster.TestSSH_KilledProgramLeaksNothing

- section: SLURMCluster (dask-jobqueue)
  features:
    - name: Slurm jobs
      status: same
      note: Use `--cluster=slurm`. Each worker is one job.
      tests: core/cluster.TestSlurm_StartsAndStopsWorkers builtin/cluster/slurm.TestManager_ExitCauses
    - name: '`cores`, `memory`, `walltime`'
      status: same
      note: Use the pool's thread count, memory limit and `time-limit`.
      tests: builtin/cluster/slurm.TestSubmit_Script
    - name: '`queue`, `account`'
      status: same
      note: Use `partition` and `account`.
      tests: builtin/cluster/slurm.TestSubmit_Script
    - name: '`job_extra_directives`, `job_script_prologue`'
      status: same
      note: Use `options` and `prologue`.
      tests: builtin/cluster/slurm.TestSubmit_Script
    - name: '`job_script()`'
      status: differs
      note: The job script is logged at debug level.
      tests: builtin/cluster/slurm.TestSubmit_Script
    - name: Reasons for pending jobs
      status: differs
      note: Shown by `gdask status` and `gdask explain`.
      tests: cmd/gdask.TestSlurm_ShowsPendingWorkers

- section: KubeCluster (dask-kubernetes)
  features:
    - name: Worker pods
      status: same
      note: Use `--cluster=kubernetes`.
      tests: core/cluster.TestKubernetes_StartsAndStopsWorkers
    - name: Image, environment, resources and custom pod spec
      status: same
      note: Use `image` and `pod`.
      tests: builtin/cluster/kubernetes.TestSubmit_PodManifest
    - name: Worker groups
      status: same
      note: Use pools.
      tests: builtin/cluster/kubernetes.TestSubmit_PodManifest
    - name: Reasons for pending pods
      status: differs
      note: Shown by `gdask status` and `gdask explain`.
      tests: core/cluster.TestKubernetes_StartsAndStopsWorkers
    - name: Operator and `DaskCluster` resources
      status: missing
      note: gdask creates the pods directly. For gdask under Dask's operator, see [dask-kubernetes](../use/dask-libraries.md#dask-kubernetes).

- section: Dask cluster bugs that gdask avoids
  features:
    - name: Scaling down with `scale()`
      status: fault of Dask
      note: Dask loses results and scattered data. gdask retires the workers first.
      tests: TestPools_ScaleDownKeepsResults TestScale_KeepsScatteredData
    - name: Worker names in `SubprocessCluster`
      status: fault of Dask
      note: Dask does not pass names to the workers, so it can stop busy ones. gdask names every worker.
      tests: core/cluster.TestJob_StartsWorkers
    - name: Dead workers in `SubprocessCluster`
      status: fault of Dask
      note: Dask does not replace them. gdask does.
      tests: TestPools_ReplaceKilledJob
    - name: '`service_kwargs`'
      status: fault of Dask
      note: Dask ignores it. gdask applies the dashboard prefix everywhere.
      tests: core/scheduler.TestDashboard_URLPrefix
    - name: Dashboard link
      status: fault of Dask
      note: Dask omits the prefix. gdask includes it.
      tests: core/scheduler.TestDashboard_URLPrefix
    - name: Dashboard address `:8787`
      status: fault of Dask
      note: Dask listens on all interfaces. gdask listens on loopback.
      tests: core/scheduler/options.TestDashboardAddress_Defaults
    - name: Disabling the dashboard
      status: fault of Dask
      note: Dask starts an HTTP server even without a dashboard address. With `none`, gdask starts no server.
      tests: core/scheduler.TestDashboard_DisabledByDefault
    - name: Printing a named cluster
      status: fault of Dask
      note: Dask prints the name twice. gdask prints it once.
      tests: core/cluster.TestLocalCluster_Lifecycle
    - name: Negative numbers, zero threads and unknown options
      status: fault of Dask
      note: Dask accepts them or fails without an explanation. gdask reports the option, the value and the fix.
      tests: core/cluster.TestOptions_Invalid core/cluster/settings.TestKeys_InvalidValues
    - name: '`client.retire_workers`'
      status: fault of Dask
      note: In Dask, the cluster and the scheduler disagree afterward. gdask notifies the cluster.
      tests: core/cluster/pool.TestPool_ClientRetirementLowersTarget
    - name: '`adapt(minimum=5, maximum=2)`'
      status: fault of Dask
      note: Dask accepts it, and an invalid call disables adaptive scaling. gdask returns an error and changes nothing.
      tests: core/cluster/adaptive.TestAdaptive_InvalidOptions
    - name: WebSocket host and encryption settings
      status: fault of Dask
      note: Dask ignores them. gdask applies both.
      tests: core/cluster.TestAddress_FromOptions core/scheduler.TestDashboard_SharedPort
