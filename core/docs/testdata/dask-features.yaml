# What Dask does, and what becomes of it in gdask. `make pages` writes core/docs/dask-features.md from this file.
#
# status is same, differs, missing, "only in gdask", or "fault of Dask" for one that gdask does not have. What differs or is missing needs a note. Tests are named by folder and function, those of
# sdk/gdask by function alone, those of Python by file and function; a test checks that all of them exist.

# The most important differences, for somebody who switches. Each fits on a line of the page.
differences:
- Only you can connect, from the same machine. Others need a certificate or the cluster's [token](security.md).
- Python functions run on [workers in Go with a Python process](python-workers.md), or on Dask's own.
- Releases of Dask before 2025.4.0 are refused.
- A Go program [registers its functions](first-program.md) at its start, and travels to the workers as a whole.
- Values of Go travel as MessagePack, not as pickles. One that [would lose data](data.md) is refused.
- '[Scaling](clusters.md) down keeps all results, and every kind of cluster replaces workers that die.'
- 'A scheduler can [restart](restarts.md): programs wait, and go on. Those with Dask''s own client lose their futures.'
- After a lost connection, Go programs keep their futures; Dask cancels them.
- The error of a task whose workers have died says [how each one died](failures.md), with its last log lines.
- A Go task that no worker can run fails, with the reason. One in Python waits, as in Dask.
- A task that waits for a [resource](tasks.md) never keeps others from running.
- Copies made by `replicate` and `scatter(broadcast=True)` stay; Dask removes them after a while.
- Locks, queues and semaphores serve whoever came [first](shared-state.md), and a lock never has two holders.
- Python functions and plugins for the scheduler run beside it. They see a copy of its state and cannot change it.
- The [dashboard](operating.md) has pages of its own, without Bokeh, and `:8787` is for this machine only.
- '`performance_report` writes a page that loads nothing from other sites.'
- '`dump_cluster_state` on the scheduler writes only into `scheduler.dump-directory`.'
- '`adapt(minimum=5, maximum=2)`, negative numbers and unknown options are errors that say what to do.'
- Dask's configuration files and `DASK_*` variables count, below those of [gdask](configuration.md).
- On Windows, workers run only in the program itself (`--worker-class=threadpool`).

sections:

- section: Clients
  features:
    - name: arguments of `Client`
      status: differs
      note: in Go, `NewClient` takes an address, a cluster or options; a scheduler file is `ClientOptions.SchedulerFile`
      tests: TestWhatNewClientConnectsTo
    - name: id of a client
      status: same
      tests: TestDefaultClient
    - name: check of versions
      status: differs
      note: gdask refuses peers whose protocols do not go together, and releases of Dask before 2025.4.0; Dask only warns
      tests: sdk/wire.TestVersionsAgreeOrRefuse sdk/wire.TestPeersOfOtherVersionsAreRefusedInASentence test_versions.py::test_an_old_client_is_refused_with_the_reason
    - name: heartbeats of clients
      status: same
      tests: core/scheduler.TestHeartbeats sdk/internal/client.TestClientReconnectsToASilentScheduler
    - name: lost connections
      status: differs
      note: futures go on when the client is back within 30 s (`scheduler.client-grace`), and what was on its way is sent again, also with `gdask.Client` in Python; Dask's own client cancels them
      tests: TestClientResumesAfterALostConnection TestFuturesFailWhenTheClientCannotReconnect sdk/internal/client.TestUnconfirmedGraphsAreSentAgain test_lost_connections.py::test_whoever_waits_goes_on_after_the_connection_is_back
    - name: restart of the scheduler
      status: differs
      note: when `gdask scheduler` ends by a signal, the next one at its address goes on with tasks, results, queues, locks and datasets. Clients in Go and `gdask.Client` in Python keep their futures, and Dask's own client loses them
      tests: cmd/gdask.TestAPlannedRestartOfTheSchedulerLosesNothing cmd/gdask.TestWorkersEndWhenNoSchedulerFollows core/scheduler/state.TestRestartedSchedulersGoOn test_restarted_schedulers.py::test_nothing_is_lost_when_a_scheduler_restarts
    - name: '`close`'
      status: same
      tests: sdk/internal/client.TestCloseFailsFutures test_interop.py::test_clean_close
    - name: '`shutdown`'
      status: same
      note: '`gdask stop` does the same'
      tests: TestShutdownEndsTheClusterForEverybody core/scheduler.TestTerminateCloses cmd/gdask.TestStopEndsSchedulerAndWorkers
    - name: '`default_client`, `as_current`'
      status: differs
      note: Go programs pass their client on; in a task, `gdask.TaskClient` returns one
      tests: TestDefaultClient
    - name: '`dashboard_link`, `scheduler_info`, the client as text'
      status: same
      tests: TestEndToEnd core/scheduler.TestIdentityHasDasksFields test_interop.py::test_scheduler_info
    - name: '`wait_for_workers`'
      status: same
      tests: core/cluster.TestWaitingForWorkersEndsWithItsContext test_interop.py::test_scheduler_info
    - name: '`write_scheduler_file`'
      status: same
      tests: TestOperations TestMissingSchedulerFileIsAnError test_operations.py::test_scheduler_files

- section: Submitting tasks
  features:
    - name: '`submit`'
      status: same
      tests: TestEndToEnd test_interop.py::test_submit test_interop.py::test_a_future_is_an_argument
    - name: keys of tasks
      status: differs
      note: 'in Go, a key follows from the program, the function and its arguments: after a rebuild, the same call is another task'
      tests: sdk/task.TestHashesAreTheSameInEveryVersion sdk/task.TestHashDependsOnEveryField sdk/task.TestHashDependsOnTheProgram TestTasksNameTheirProgram test_interop.py::test_keys_of_every_type
    - name: '`map`'
      status: same
      tests: TestEndToEnd TestTasks test_interop.py::test_map_of_1000
    - name: '`get`'
      status: same
      tests: TestGraphs test_interop.py::test_delayed
    - name: '`compute`, `persist`'
      status: differs
      note: Go programs build graphs of delayed calls; arrays, bags and data frames are for Python
      tests: TestGraphs test_interop.py::test_dask_array test_interop.py::test_dask_bag
    - name: '`fifo_timeout`'
      status: same
      tests: core/scheduler/state.TestGraphsWithinFifoTimeoutHaveTheSamePriority
    - name: '`retries`'
      status: same
      tests: ExampleFunction_With core/scheduler/state.TestRetriesRunTheTaskAgain TestEndToEnd test_interop.py::test_retries
    - name: '`priority`'
      status: same
      tests: core/scheduler/state.TestUserPriorityComesBeforeTheOrderInTheGraph test_interop.py::test_priorities_and_restrictions
    - name: '`workers`, `allow_other_workers`'
      status: same
      tests: core/scheduler/state.TestWorkersAreNamedByAddressNameOrHost core/scheduler/state.TestAllowOtherWorkersIsAPreference TestTasksRunInTheRightProcesses
    - name: '`resources`'
      status: same
      tests: core/scheduler/state.TestTasksWaitForResources sdk/worker/state.TestTasksWaitForTheirOwnResourcesOnly TestTasksRunInTheRightProcesses
    - name: annotations
      status: same
      tests: ExampleClient_Annotate TestTasks test_annotations.py::test_annotations_nest_and_reach_the_worker test_annotations.py::test_values_that_are_functions_of_the_key
    - name: '`actor=True`'
      status: same
      tests: TestActors TestActorsAreArgumentsOfDelayedCalls test_actors.py::test_an_actor_keeps_its_state
    - name: warning of large graphs
      status: differs
      note: it names the largest argument
      tests: TestLargeGraphsCauseAWarning
    - name: graphs with cycles
      status: differs
      note: they are refused, with the keys on the cycle
      tests: core/scheduler/state.TestTasksThatCanNeverRunAreCancelledWithTheReason core/scheduler/state.TestAKeyWithOtherDependenciesCausesAWarning

- section: Futures
  features:
    - name: '`status`'
      status: same
      tests: TestEndToEnd sdk/internal/client.TestSubmitAndResult
    - name: '`result`, `exception`, `traceback`'
      status: same
      note: in Go, `errors.Is` and `errors.As` find what the function returned
      tests: TestEndToEnd sdk/internal/client.TestErrorsHaveTypes TestErrorsOfTasksAreFoundByErrorsIs test_interop.py::test_errors_arrive_as_they_are
    - name: '`done`, `cancelled`, `cancel`, `retry`, `release`'
      status: same
      tests: TestEndToEnd TestTasks sdk/internal/client.TestCancelAndSubmitAgain
    - name: '`add_done_callback`'
      status: same
      tests: TestEndToEnd
    - name: '`type`, `key`, `client`'
      status: same
      tests: TestTasks
    - name: several futures of one task
      status: same
      tests: sdk/internal/client.TestFuturesOfOneKeyAreReleasedTogether
    - name: futures in arguments, queues and datasets
      status: same
      tests: TestTasks TestCoordination test_coordination.py::test_queue_of_futures
    - name: futures as text
      status: same
      tests: TestEndToEnd
    - name: '`wait`'
      status: same
      note: in Go, `return_when="FIRST_COMPLETED"` is `AsCompleted(…).Next`
      tests: TestTasks sdk/internal/client.TestWaiting
    - name: '`as_completed`'
      status: same
      tests: TestTasks ExampleAsCompleted test_interop.py::test_as_completed
    - name: '`progress`'
      status: same
      tests: ExampleProgress TestTasks test_progress.py::test_the_bar_of_a_persisted_array
    - name: '`fire_and_forget`'
      status: same
      tests: TestTasks
    - name: '`get_client`, `get_worker`, `worker_client`, `secede`, `rejoin`'
      status: same
      tests: ExampleTaskClient TestTasks TestEndToEnd sdk/worker/state.TestSecedeFreesTheSlotAndRejoinWaits
    - name: '`Reschedule`'
      status: same
      tests: sdk/worker/internal/engine.TestTaskCanAskToRunElsewhere core/scheduler/state.TestARescheduledTaskRunsAgain

- section: Data
  features:
    - name: '`gather`'
      status: same
      note: in Go, `errors="skip"` is `Gather` with `SkipErrors`
      tests: TestEndToEnd core/scheduler.TestGatherForwardsFramesAndAsksAgainWhenBusy test_interop.py::test_big_results TestValuesAreLargerThanMessages sdk/internal/client.TestResultThatCannotBeSentIsAnError
    - name: '`direct`'
      status: differs
      note: Go clients always fetch results from the workers themselves, and by the scheduler only if they cannot
      tests: sdk/internal/client.TestResultOfAFrozenWorkerComesFromTheScheduler core/scheduler.TestGatherEndsWhenTheWorkerCannotBeReached
    - name: '`scatter`'
      status: same
      tests: TestEndToEnd core/scheduler.TestScatterDistributesValuesAndKeepsTheirFrames core/scheduler.TestScatterWithoutWorkersTimesOut test_interop.py::test_scatter
    - name: '`scatter(broadcast=True)`'
      status: differs
      note: the copies stay; Dask's memory manager removes them
      tests: TestTheMemoryManagerKeepsRequestedCopies test_data.py::test_broadcast_sticks
    - name: '`replicate`'
      status: differs
      note: the number of copies is kept, also when a worker with one dies; Dask's memory manager removes them
      tests: core/scheduler/state.TestReplicateCopiesFromEachHolderAndSetsTheTarget TestTheMemoryManagerKeepsRequestedCopies core/scheduler/state.TestLostReplicasAreReplaced test_data.py::test_replicate_sticks_until_fewer_are_asked_for
    - name: '`rebalance`'
      status: same
      tests: core/scheduler/state.TestRebalanceMovesToTheMean TestRebalance test_data.py::test_rebalance
    - name: '`who_has`, `has_what`, `nthreads`, `processing`, `nbytes`'
      status: same
      tests: TestInspection core/scheduler.TestLookups test_data.py::test_inspection
    - name: values in arguments and results
      status: differs
      note: those of Go travel as MessagePack, not as pickles. A value that would lose data on the way is refused, also inside one process
      tests: TestValuesThatWouldLoseDataAreRefusedEverywhere sdk/task.TestValuesThatArriveWhole TestRandomValuesPassThroughAWorkerProcess TestTimesAreTheSameInWorkersOfAnotherTimeZone
    - name: published datasets
      status: same
      tests: ExamplePublish TestSharedState core/scheduler.TestPublishedDataStaysWithoutItsClient test_coordination.py::test_datasets
    - name: 'shuffles between workers (P2P): `merge`, `set_index`, `groupby`, `rechunk`'
      status: same
      note: for Python workers
      tests: core/scheduler/state.TestALostWorkerRestartsItsShuffles test_shuffle.py::test_what_shuffles test_shuffle.py::test_a_worker_killed_in_the_middle

- section: Queues, locks, actors and other shared state
  features:
    - name: '`Queue`'
      status: differs
      note: first come, first served. In Go, lists stay lists. When a connection is lost at the wrong moment, an item may come twice, where Dask loses it
      tests: ExampleQueue TestCoordination core/scheduler/coord.TestQueueIsFair core/scheduler.TestQueueOfFutures TestCancelledGetLosesNoItem test_coordination.py::test_queue_of_values
    - name: '`Variable`'
      status: same
      tests: TestCoordination core/scheduler/coord.TestVariable test_coordination.py::test_variable
    - name: '`Lock`'
      status: differs
      note: nobody else gets it while a Go program that holds it lives, or while a Python one is too busy to answer
      tests: ExampleLock TestCoordination TestLockOfAKilledWorkerIsReleased core/scheduler/coord.TestLeaseLivesWithItsHolder core/scheduler/coord.TestLeasesOfSilentHostsDoNotExpire test_coordination.py::test_a_killed_worker_gives_its_lock_on
    - name: '`Semaphore`'
      status: differs
      note: first come, first served
      tests: TestCoordination core/scheduler/coord.TestSemaphoreIsFair core/scheduler.TestSemaphoresUseTheLeaseTimeoutOfTheScheduler test_coordination.py::test_semaphore
    - name: '`Event`'
      status: same
      tests: ExampleNewEvent TestCoordination core/scheduler/coord.TestEvent test_coordination.py::test_event
    - name: '`MultiLock`'
      status: differs
      note: it is released when its holder dies
      tests: TestCoordination core/scheduler/coord.TestMultiLock test_coordination.py::test_multi_lock
    - name: '`Actor`, `ActorFuture`'
      status: differs
      note: each actor in Go has a goroutine of its own; Dask has one thread for all actors of a worker
      tests: TestActors TestLostActors sdk/worker/internal/engine.TestActorsAnswerCalls test_actors.py::test_a_lost_actor_is_an_error

- section: Looking into a cluster and controlling it
  features:
    - name: '`cancel`'
      status: differs
      note: the context of a Go function that runs ends; `force=True` is `Admin.Cancel`
      tests: TestEndToEnd sdk/worker/internal/engine.TestCancelEndsTheTasksContext test_interop.py::test_cancel_and_release
    - name: '`retry`'
      status: same
      tests: core/scheduler/state.TestRetryStartsWithTheTaskThatFailed core/scheduler/state.TestRetryRunsFinishedTasksAgain TestEndToEnd test_annotations.py::test_retries
    - name: '`restart`'
      status: same
      tests: TestRestart TestRestartWithoutNannies core/scheduler.TestRestartNamesWorkersThatAreLate test_lifecycle.py::test_restart
    - name: '`restart_workers`'
      status: same
      tests: ExampleAdmin_RestartWorkers TestRestartWorkersKillsAFrozenOne core/scheduler.TestRestartWorkersReturnsTheResultForEachWorker test_lifecycle.py::test_restart_workers_by_name_and_address
    - name: '`retire_workers`'
      status: differs
      note: a worker that must stay, since no other can take its results, is named with the reason
      tests: TestRetiringWorkersKeepsResults core/scheduler/state.TestAWorkerStaysIfItsDataCannotBeCopied test_data.py::test_retired_workers_leave_their_data_behind
    - name: '`run`'
      status: differs
      note: in Go, it runs registered functions, and returns results together with errors
      tests: ExampleRun TestRunReachesWorkersNanniesAndScheduler TestRunReturnsResultsAndErrors test_lifecycle.py::test_run test_nannies.py::test_functions_run_in_the_nanny
    - name: '`run_on_scheduler`'
      status: differs
      note: Python functions run in a process beside the scheduler. They see a copy of its state, which they cannot change
      tests: TestRunReachesWorkersNanniesAndScheduler test_scheduler_plugins.py::test_a_function_sees_the_scheduler test_scheduler_plugins.py::test_a_function_sees_limits_and_what_workers_run
    - name: '`upload_file`'
      status: differs
      note: for the scheduler, the file goes to the Python process beside it
      tests: TestUploadFileReachesPresentAndFutureWorkers test_operations.py::test_upload_file_reaches_workers_and_the_reader_of_graphs
    - name: '`register_plugin`, `unregister_*`'
      status: differs
      note: plugins in Go are registered functions. Python's scheduler plugins run in a process beside the scheduler; they may add to `handlers`, but not to `stream_handlers` or to the pages of the dashboard
      tests: TestWorkerPlugins TestSchedulerPlugins TestNannyPluginRestartsItsWorker test_interop.py::test_worker_plugins test_interop.py::test_nanny_plugins test_scheduler_plugins.py::test_a_plugin_is_told_what_happens test_scheduler_plugins.py::test_a_plugin_answers_requests
    - name: '`get_versions`'
      status: differs
      note: Python clients are not told of Go workers, which have no packages to compare
      tests: TestOperations test_interop.py::test_versions test_operations.py::test_logs_and_versions test_operations.py::test_everything_works_with_a_go_worker_in_the_cluster
    - name: '`get_scheduler_logs`, `get_worker_logs`'
      status: same
      tests: TestOperations core/scheduler.TestLogsAreNewestFirst test_operations.py::test_logs_and_versions
    - name: '`set_metadata`, `get_metadata`'
      status: same
      tests: TestSharedState core/scheduler.TestMetadata test_coordination.py::test_metadata
    - name: '`log_event`, `get_events`, `subscribe_topic`'
      status: same
      tests: TestSharedState sdk/internal/client.TestSubscriptionsGoOnAfterAReconnect core/scheduler/loop.TestTopicsAreBounded core/scheduler/loop.TestWhoAsksForATopicTooManyGetsAnError test_coordination.py::test_topics
    - name: '`forward_logging`'
      status: same
      tests: TestSharedState test_coordination.py::test_forwarded_logs
    - name: '`story`'
      status: same
      tests: ExampleAdmin_Story TestOperations sdk/worker/state.TestStoryHasEveryTransition test_operations.py::test_story_of_scheduler_and_workers
    - name: '`dump_cluster_state`'
      status: differs
      note: the scheduler writes a dump only into `scheduler.dump-directory`; clients write it anywhere
      tests: TestOperations core/scheduler.TestDumpIsWrittenOnlyWhereAllowed test_operations.py::test_dump_is_read_by_dasks_own_tools
    - name: '`call_stack`'
      status: differs
      note: for a Go task, it shows its goroutines
      tests: TestOperations sdk/worker/internal/engine.TestCallStackShowsTheTaskAndItsGoroutines test_operations.py::test_call_stack_shows_where_a_task_is
    - name: '`get_task_stream`'
      status: same
      tests: TestOperations core/scheduler.TestTaskStream test_operations.py::test_task_stream
    - name: '`performance_report`'
      status: differs
      note: it is a page of gdask's own, which loads nothing from other sites
      tests: TestOperations core/scheduler.TestPerformanceReportStandsAlone test_operations.py::test_performance_report test_progress.py::test_performance_report
    - name: '`amm.start`, `amm.stop`, `amm.run_once`, `amm.running`'
      status: same
      tests: TestMemoryManagerIsControlled test_data.py::test_the_memory_manager_is_controlled_and_drops_what_nobody_asked_for
    - name: '`recreate_task_locally`, `recreate_error_locally`'
      status: same
      tests: TestTasks test_recreate.py::test_recreate_task_locally test_recreate.py::test_recreate_error_locally
    - name: '`profile`'
      status: same
      note: one profile has workers of Go and Python
      tests: TestProfileNamesTheFunctionsOfTasks core/scheduler.TestProfilesOfWorkersAreAddedUp test_measurements.py::test_profile_of_workers
    - name: '`benchmark_hardware`'
      status: differs
      note: it measures Python workers only
      tests: test_measurements.py::test_benchmark_hardware
    - name: '`get_task_metadata`'
      status: same
      tests: test_measurements.py::test_metadata_of_tasks
    - name: '`MemorySampler`'
      status: same
      tests: core/scheduler.TestMemorySamplersKnowAllMeasures test_measurements.py::test_memory_sampler
    - name: what tasks print
      status: differs
      note: whole lines appear on standard error after the name of the worker, also at a client whose cluster is elsewhere
      tests: TestWhatTasksPrintIsShownWhereTheClusterRuns sdk/helper/printer.TestLinesOfWorkersAreWholeAndInOrder sdk/helper/printer.TestATerminalThatTakesNothingHoldsWorkersUpOnlyOnce sdk/worker/internal/engine.TestTheOutputOfTasksIsSentBeforeTheirResults TestClientsOfAClusterElsewhereShowTheOutputOfTheirTasks
    - name: '`print`, `warn`'
      status: same
      tests: TestSharedState test_coordination.py::test_print_and_warn
    - name: '`Environ`, `UploadFile`, `UploadDirectory`, `PipInstall`, `ForwardOutput`'
      status: same
      tests: test_scheduler_plugins.py::test_pip_install test_scheduler_plugins.py::test_upload_directory test_nannies.py::test_variables_are_there_before_the_process_starts test_nannies.py::test_uploaded_directories_can_be_imported test_nannies.py::test_packages_are_installed_before_a_restart TestSetEnviron TestForwardOutput TestUploadFileReachesPresentAndFutureWorkers

- section: Which worker runs a task, and when
  features:
    - name: 'the states of tasks: released, waiting, queued, no-worker, processing, memory, erred, forgotten'
      status: same
      tests: core/scheduler/state.TestTransitionsHaveTheEffectsOfDasks core/scheduler/state.TestEveryTransition
    - name: what is known of each task
      status: same
      tests: core/scheduler/state.TestTaskInfo core/scheduler/state.TestTheEndOfAnEarlierRunOnTheSameWorkerStartsTheTaskAgain core/scheduler/state.TestTypesAreShared
    - name: '`TaskPrefix` and `TaskGroup`'
      status: same
      tests: core/scheduler/state.TestGroupsAndPrefixes sdk/wire.TestNamesOfKeys
    - name: order by priority, then by age of the graph
      status: same
      tests: core/scheduler/state.TestWorkersGetThePriority core/scheduler/state.TestQueuedTasksRunInTheOrderOfTheGraph
    - name: '`fifo_timeout` of graphs that come together'
      status: same
      tests: core/scheduler/state.TestGraphsWithinFifoTimeoutHaveTheSamePriority core/scheduler/state.TestGraphsSubmittedByTasksRunFirst
    - name: order on a worker
      status: differs
      note: tasks with equal priority run in the order in which they came
      tests: sdk/worker/state.TestTasksRunByPriority
    - name: priority of copies for the memory manager
      status: same
      tests: sdk/worker/state.TestTransitionsOfDasksWorkers core/scheduler/state.TestReplicateCopiesFromEachHolderAndSetsTheTarget
    - name: order inside a graph (`dask.order`)
      status: same
      tests: sdk/internal/client.TestPlanOrdersDepthFirst sdk/internal/client.TestPlanKeepsFewResultsInMemory test_reader.py::test_a_chain_is_culled_ordered_and_runs
    - name: graphs are culled, ordered and added in one step
      status: same
      tests: core/scheduler.TestGraphsAreReadInOrderWithoutDelayingOtherClients core/scheduler.TestKeysOfUnreadableGraphsFail test_reader.py::test_an_unreadable_graph_is_a_clear_error
    - name: tasks without inputs ("root-ish")
      status: differs
      note: 'they are not recognised by names: whatever task finds no free thread waits in the queue'
      tests: core/scheduler/state.TestEqualWorkersGetEqualShares
    - name: queue for tasks that no worker has room for
      status: same
      tests: core/scheduler/state.TestTheWorkerWithTheFreeSlotGetsTheNextTask core/scheduler/state.TestANewWorkerGetsQueuedTasks
    - name: '`worker-saturation: inf`'
      status: differs
      note: a worker gets neighbours in the graph, and not a share of a group
      tests: core/scheduler/state.TestEqualWorkersGetEqualShares core/scheduler/state.TestSlotsOfAWorker
    - name: '`worker-saturation`'
      status: same
      tests: core/scheduler/state.TestSlotsOfAWorker
    - name: placement near the inputs
      status: same
      tests: core/scheduler/state.TestTasksRunWhereTheirDependenciesAre core/scheduler/state.TestTheHolderOfInputsIsFoundAmongManyWorkers
    - name: placement on the least busy worker
      status: same
      tests: core/scheduler/state.TestIdleWorkersArePreferred core/scheduler/state.TestManyWorkersShareTheTasks
    - name: inputs that a worker cannot read, such as those of Go in Python
      status: differs
      note: their tasks run where the input is held, or fail with the error if they may not; in Dask they wait for ever
      tests: core/scheduler/state.TestAnInputThatCannotBeReadFailsItsTasks core/scheduler/state.TestTasksRunWhereTheirInputCanBeRead core/scheduler/state.TestGoodInputsOutliveTheFailureOfOthers test_unreadable.py::test_only_the_tasks_fail_that_need_them
    - name: estimate of when a task could start
      status: same
      tests: core/scheduler/state.TestTheWorkerWithMoreBytesOfInputIsChosen core/scheduler/state.TestOfEqualWorkersTheOneWithFewerBytesIsChosen core/scheduler/state.TestActorsGoToTheWorkerWithTheFewest
    - name: measured bandwidth
      status: same
      tests: core/scheduler/state.TestBandwidthIsTheMeanOfMeasurements core/scheduler/state.TestPlacementDependsOnTheBandwidth sdk/worker/internal/engine.TestBandwidthIsMeasuredOnLargeTransfers
    - name: idle and saturated workers
      status: same
      tests: core/scheduler/state.TestIdleAndSaturated
    - name: neighbours in a graph run on one worker
      status: differs
      note: 'also while tasks are queued; Dask does so only with `worker-saturation: inf`'
      tests: core/scheduler/state.TestNeighboursRunOnOneWorker
    - name: work stealing
      status: same
      tests: core/scheduler/state.TestStealLevels core/scheduler/state.TestAnIdleWorkerGetsTheLastTaskOfABusyOne core/scheduler/state.TestTasksThatAreNotStolen
    - name: no task runs twice because it was stolen
      status: same
      tests: core/scheduler/state.TestWhatHappensAfterEachAnswerToAStealRequest core/scheduler/state.TestEventsBetweenStealRequestAndAnswer sdk/worker/state.TestAnswersToStealRequests test_stealing.py::test_an_idle_worker_gets_what_a_busy_one_has_not_begun
    - name: '`workers` and `resources` of a task together'
      status: same
      tests: core/scheduler/state.TestAWorkerMustBeNamedAndHaveTheResources core/scheduler/state.TestOnlyRunningWorkersGetTasks
    - name: tasks that wait for a resource
      status: differs
      note: they never keep others from running
      tests: core/scheduler/state.TestWorkersWithFreeResourcesArePreferred core/scheduler/state.TestOneTaskMayWaitAtTheWorkerForResources sdk/worker/state.TestTasksWaitForTheirOwnResourcesOnly
    - name: '`allow_other_workers`'
      status: same
      tests: core/scheduler/state.TestLooseRestrictionsDoNotApplyToResources
    - name: tasks that no worker can run
      status: differs
      note: those of Go clients fail with the reason, unless `scheduler.unsatisfiable` is `wait`; those of Python clients wait, as in Dask
      tests: core/scheduler/state.TestUnsatisfiableTasksFailWithTheReason cmd/gdask.TestUnsatisfiableTasksFailOrWait
    - name: '`set_resources`'
      status: same
      tests: core/scheduler/state.TestWorkersResourcesMayChange core/scheduler.TestClientsCanChangeRestrictions

- section: Memory
  features:
    - name: '`target`'
      status: same
      tests: sdk/worker/state.TestOldestValuesGoToDiskBeyondTheTarget sdk/worker/internal/engine.TestValuesGoToDiskAndComeBack TestMoreDataThanMemory test_spill.py::test_spilled_values_come_back
    - name: '`spill`'
      status: same
      note: tasks use large values in their files, without a copy. Pages of files do not count, so a worker's memory is a little less than what `top` shows
      tests: sdk/worker/state.TestValuesGoToDiskUntilTheProcessIsSmallEnough sdk/worker/internal/engine.TestValuesGoToDiskWhenTheProcessIsTooLarge sdk/worker/internal/engine.TestUnmanagedMemoryIsLoggedSometimes sdk/worker/internal/engine.TestLargeValueStaysOnDiskWhenATaskHasReadIt
    - name: '`pause`'
      status: differs
      note: before it, tasks with large results wait for the disk, and garbage is collected; the worker goes on a little below the threshold
      tests: sdk/worker/state.TestPausesWhenACollectionDoesNotHelp sdk/worker/internal/engine.TestWorkerPausesWhileMemoryIsShort sdk/worker/state.TestTasksWaitUntilValuesHaveLeftTheMemory
    - name: '`terminate`'
      status: same
      tests: TestWorkerOverItsMemoryLimitIsReplaced TestMemoryPolicy core/memorywatch.TestAProcessOverItsLimitIsAskedToEndAndThenKilled
    - name: '`transfer`'
      status: same
      tests: sdk/worker/internal/engine.TestCopiesTakeATenthOfTheMemory
    - name: values of more than half of the memory limit
      status: only in gdask
      note: tasks read them in shared memory without a copy, or from disk
      tests: core/cluster.TestReadingLargeValuesCostsNoWorker sdk/helper/sharedmemory.TestWithoutRoomForACopyTheValueMoves sdk/helper/sharedmemory.TestWithoutRoomAReceivedValueIsOnDisk sdk/python/gdask_program.TestWithoutRoomAnArrayIsSent
    - name: managed, unmanaged and spilled memory of each worker
      status: same
      tests: core/scheduler/state.TestMemoryUseIsDividedAsInDask
    - name: active memory manager
      status: same
      note: a copy stays when all others are on workers that do not answer
      tests: core/scheduler/state.TestTheMemoryManagerKeepsReplicasThatTasksUse core/scheduler/state.TestActorsAreNeitherCopiedNorDropped core/scheduler/state.TestReplicasThatNeverArriveTimeOut core/scheduler/state.TestTheLastReplicaOnAResponsiveWorkerStays
    - name: '`ReduceReplicas`'
      status: differs
      note: copies that somebody asked for stay
      tests: core/scheduler/state.TestTheMemoryManagerDropsUnneededReplicas core/scheduler/state.TestTheMemoryManagerDropsNothingThatItWouldCopyAgain
    - name: '`RetireWorker`'
      status: same
      tests: core/scheduler/state.TestRetiringMovesDataAndTasksAway core/scheduler/state.TestAWorkerStaysIfTheRecipientsOfItsDataDie
    - name: '`retire_workers` without losing results'
      status: same
      tests: core/scheduler/state.TestTwoWorkersCanRetireAtOnce core/scheduler/state.TestRetiringAFrozenWorkerEnds TestRetiringWorkersKeepsResults
    - name: '`rebalance` by measures of memory'
      status: same
      tests: core/scheduler/state.TestRebalanceLimits core/scheduler/state.TestRebalanceReportsKeysThatDidNotMove
    - name: '`rebalance` and `replicate` at the same time'
      status: same
      tests: core/scheduler/state.TestExclusiveOperationsRunAlone

- section: Failures
  features:
    - name: errors of tasks
      status: same
      tests: core/scheduler/state.TestDependentsBlameTheTaskThatFailed core/scheduler/state.TestRetriesRunTheTaskAgain
    - name: tasks whose workers die (`KilledWorker`)
      status: differs
      note: 'the error tells of each death: worker, host, exit code or signal, memory, last log lines'
      tests: core/scheduler/state.TestATaskFailsAfterItsFourthWorkerDeath core/scheduler/state.TestKilledWorkerErrorsContainTheDeathsAsData TestTaskThatKillsWorkersIsBlamed test_interop.py::test_a_task_that_kills_workers_is_blamed
    - name: workers that leave on purpose
      status: same
      tests: core/scheduler/state.TestExpectedDeathsAreNotHeldAgainstTasks TestStoppingAFrozenWorkerDoesNotCountAgainstItsTask sdk/helper/supervise.TestExpectedExitsAreReportedFirst sdk/helper/supervise.TestExitCodeZeroIsRestarted
    - name: detection of lost workers
      status: same
      tests: TestFrozenWorkerIsReplaced core/scheduler.TestASilentWorkerIsRemovedAndOthersStay core/scheduler.TestASilentWorkerIsReplacedByItsNanny test_busy_workers.py::test_worker_ttl_replaces_a_silent_worker
    - name: workers that are too busy to answer
      status: same
      note: they stay. One is replaced at once only if the system has kept it stopped for 30 s
      tests: test_busy_workers.py::test_busy_and_stopped_workers_keep_their_results sdk/helper/supervise.TestAProcessThatGoesOnIsNotFrozen
    - name: two workers with one name
      status: same
      tests: core/scheduler.TestASecondWorkerOfTheSameNameIsRefused test_lifecycle.py::test_duplicate_names_are_refused
    - name: two workers at one address
      status: same
      tests: core/scheduler/state.TestAddressesAndNamesAreUnique test_lifecycle.py::test_duplicate_addresses_are_refused
    - name: workers that the scheduler does not know
      status: differs
      note: workers of gdask join again, with their data
      tests: core/scheduler.TestHeartbeatOfAnUnknownWorkerAnswersMissing sdk/worker/internal/engine.TestWorkerRejoinsWithItsData
    - name: death of the scheduler
      status: differs
      note: workers and Go clients wait for the next one at its address
      tests: TestWorkerRejoinsWithItsResults sdk/worker/internal/engine.TestWorkerEndsWhenItsSchedulerStaysAway sdk/internal/client.TestFuturesFailWhenTheClientCannotReconnect
    - name: errors inside the scheduler
      status: same
      tests: core/scheduler/state.TestAnImpossibleTransitionIsADefect core/scheduler/loop.TestBrokenInvariantsAreLoggedAndRecordedAsEvents

- section: Timers and limits
  features:
    - name: interval of heartbeats
      status: same
      tests: core/scheduler/loop.TestHeartbeatsGrowRarerWithMorePeers
    - name: '`scheduler.worker-ttl`'
      status: same
      tests: core/scheduler/state.TestSilentWorkersAreClosedOnce core/scheduler.TestASilentWorkerIsReplacedByItsNanny
    - name: '`scheduler.idle-timeout`'
      status: same
      tests: core/scheduler.TestAnIdleSchedulerCloses
    - name: '`scheduler.no-workers-timeout`'
      status: same
      tests: core/scheduler/state.TestNoWorkersTimeout test_lifecycle.py::test_tasks_that_no_worker_can_run_in_time
    - name: '`scheduler.events-cleanup-delay`'
      status: same
      tests: core/scheduler.TestTopicsOfPeersThatLeftAreRemoved
    - name: '`scheduler.allowed-failures`'
      status: same
      tests: core/scheduler/state.TestATaskFailsAfterItsFourthWorkerDeath core/scheduler/state.TestTheNumberOfAllowedFailuresIsLimited
    - name: '`scheduler.unknown-task-duration`'
      status: same
      tests: core/scheduler/state.TestLongerTasksCountMore
    - name: '`scheduler.default-data-size`'
      status: same
      tests: core/scheduler/state.TestQueriesAboutResults
    - name: '`scheduler.validate`'
      status: same
      tests: core/scheduler/state.TestChecksFindDamage
    - name: '`admin.tick.*`'
      status: differs
      note: metrics say how busy the scheduler is; there is no warning of slow ticks
      tests: core/scheduler/loop.TestLoadReportsBusyTime core/scheduler/loop.TestTheLongestBatchIsRememberedForAWhile sdk/worker/internal/engine.TestTicksHaveTheLongestInterval
    - name: '`admin.log-length`, `low-level-log-length`, `max-error-length`'
      status: differs
      note: the length of errors is bounded by that of messages
      tests: core/scheduler.TestLogsAreNewestFirst core/scheduler/loop.TestTopicsAreBounded sdk/worker/state.TestStoryHasAMaximumLength
    - name: '`diagnostics.erred-tasks.max-history`'
      status: same
      note: also bounded in bytes
      tests: core/scheduler/state.TestNumberOfRememberedFailuresCanBeSet core/scheduler/state/failure.TestHistoryIsBoundedInBytes
    - name: failed tasks in the log of the scheduler
      status: differs
      note: many equal ones stand there together
      tests: core/scheduler.TestManyEqualFailuresMakeFewLinesAndAreAllCounted core/scheduler/state/failure.TestEqualFailuresAreLoggedTogether
    - name: messages to workers
      status: differs
      note: none waits for a timer
      tests: sdk/wire.TestStreamCoalescesWhatPilesUpWhileItWrites
    - name: '`admin.system-monitor.*`'
      status: differs
      note: heartbeats and metrics have the present figures; no history is kept
      tests: sdk/worker/internal/engine.TestHostRatesFollowTheCounters sdk/worker/internal/engine.TestDashboardServesHealthAndMetrics

- section: Plugins and preloads
  features:
    - name: '`SchedulerPlugin`'
      status: differs
      note: its methods are called in order, while the scheduler goes on; their errors are in the log and in events
      tests: TestSchedulerPlugins TestSchedulerPluginsAreCalledForEveryEvent core/scheduler/loop.TestAPluginThatHangsDelaysNothingElse core/scheduler.TestPluginsAreInstalledOnConnectedWorkers
    - name: '`WorkerPlugin`'
      status: same
      tests: TestWorkerPlugins sdk/worker/internal/engine.TestPluginsAreSetUpReplacedAndTornDown core/scheduler.TestPluginsTakeAsLongAsTheyNeed sdk/helper/supervise.TestAProcessMayWaitForOthers test_interop.py::test_worker_plugins test_nannies.py::test_other_requests_wait_for_a_plugin_that_holds_the_interpreter
    - name: '`NannyPlugin`'
      status: same
      note: those in Python work for workers of the classes `python` and `dask`
      tests: TestNannyPluginRestartsItsWorker TestUnregisteringANannyPluginUndoesIt core/scheduler.TestAStartingNannyGetsNewPlugins plugins/nanny.TestPluginsChangeTheEnvironmentAndRestart test_interop.py::test_nanny_plugins test_nannies.py::test_plugins_come_and_go test_nannies.py::test_later_workers_get_the_plugins test_nannies.py::test_the_next_python_process_of_a_nanny_has_the_same_plugins
    - name: preloads of the scheduler
      status: same
      note: executables, registered functions and Python modules, which run in a process beside it
      tests: test_graph_reader.py::test_preloads_run_in_each_reader test_graph_reader.py::test_a_preload_that_cannot_be_imported_is_an_error
    - name: figures that workers report of themselves
      status: same
      note: numbers are in `/metrics`, too
      tests: TestMetricsOfTheProgramAreInTheSchedulersInfo sdk/worker/internal/engine.TestHangingMetricDoesNotDelayHeartbeats core/scheduler.TestMetricsOfWorkerClassesAreOnTheSchedulersPage

- section: Dashboard and metrics
  features:
    - name: '`/` leads to the status page'
      status: same
      tests: core/scheduler.TestEveryPageShowsItsSubject
    - name: '`/health`'
      status: same
      tests: core/scheduler.TestEveryPageShowsItsSubject
    - name: what other users of the machine see
      status: only in gdask
      note: they get `/health`, `/ready` and `/metrics` alone; `--dashboard-allow-other-users` opens the rest
      tests: core/scheduler.TestOtherUsersReadNoPages
    - name: '`/metrics`'
      status: same
      tests: core/scheduler.TestAllOfDasksSchedulerMetrics
    - name: '`/json/counts.json`'
      status: same
      tests: core/scheduler.TestJSONPagesCountWorkersAndTasks core/scheduler.TestCountsTellHowManyTasksOthersNeed
    - name: '`/json/identity.json`, `/json/index.html`'
      status: same
      tests: core/scheduler.TestJSONPagesCountWorkersAndTasks
    - name: '`/info/main/workers.html`'
      status: same
      tests: core/scheduler.TestPagesOfWorkersAndTasks
    - name: '`/info/main/exceptions.html`, `/info/main/logs.html`'
      status: same
      note: failed tasks stay there when their program has ended; `/json/exceptions.json` has the same
      tests: core/scheduler.TestPagesOfWorkersAndTasks core/scheduler.TestFailuresLeaveATraceWhenTheirProgramHasEnded
    - name: pages of workers, tasks, logs and call stacks
      status: same
      tests: core/scheduler.TestPagesOfWorkersAndTasks core/scheduler.TestTextsOfUsersAreEscapedOnPages
    - name: '`/tasks`'
      status: same
      note: also on the status page; it is recorded before anybody looks, and has attempts that failed
      tests: core/scheduler.TestTheTaskStreamShowsTheLatestTasks core/scheduler.TestSnapshotsArePushedUntilTheSchedulerCloses
    - name: '`/graph`, `/groups`'
      status: differs
      note: both lead to a graph of the kinds of tasks; single tasks are in lists
      tests: core/scheduler.TestEveryPageShowsItsSubject
    - name: '`/system`, `/hardware`, `/stealing`, `/events`, `/individual-…`'
      status: differs
      note: they lead to the page that comes closest; figures of the scheduler's process over time are in `/metrics`
      tests: core/scheduler.TestEveryPageShowsItsSubject
    - name: why the work is not faster
      status: only in gdask
      tests: core/scheduler/diagnosis.TestASlowWorkerIsNamedWithItsCause core/scheduler/diagnosis.TestOneTaskRunsAlone core/scheduler/diagnosis.TestAHealthyClusterHasOnlyNotes
    - name: history of runs, failures, workers and changes
      status: only in gdask
      tests: core/scheduler.TestWhoComesLateSeesWhatHappened cmd/gdask.TestHistoryErrorsAndCheckOfARunningCluster
    - name: search, `/ready`, traces for OpenTelemetry
      status: only in gdask
      tests: core/scheduler.TestSearchFindsTasksKindsWorkersAndPrograms core/scheduler.TestReadyNeedsWorkers core/scheduler.TestAGraphIsOneTrace
    - name: '`/profile`, `/profile-server`'
      status: same
      tests: core/scheduler.TestProfilesAreShownOnAPage
    - name: '`/eventstream`'
      status: missing
      note: scheduler plugins and topics tell the same events
    - name: '`/individual-plots.json`, `/sitemap.json`'
      status: same
      tests: core/scheduler.TestTheSitemapListsPagesThatExist
    - name: '`/proxy/…`'
      status: same
      tests: core/scheduler.TestDashboardsOfWorkersAreReachedThroughTheScheduler
    - name: '`/statics/*`'
      status: differs
      note: the style and the script of the pages are below `/info/assets`
      tests: core/scheduler.TestEveryPageShowsItsSubject
    - name: '`/api/v1`'
      status: same
      tests: core/scheduler.TestTheHTTPAPIListsAndRetiresWorkers
    - name: '`/health` and `/metrics` of workers'
      status: same
      tests: sdk/worker/internal/engine.TestDashboardServesHealthAndMetrics
    - name: gauges of the scheduler
      status: same
      tests: core/scheduler.TestAllOfDasksSchedulerMetrics core/scheduler.TestMetricsHaveDasksNames
    - name: counters of the scheduler
      status: differs
      note: there is no `gil_contention`, since Go has no such lock
      tests: core/scheduler.TestAllOfDasksSchedulerMetrics core/scheduler.TestMetricsCountFailuresAndDeaths
    - name: metrics of semaphores
      status: same
      tests: core/scheduler.TestSemaphoreMetrics
    - name: metric of workers that have ended unexpectedly
      status: only in gdask
      note: by reason
      tests: core/scheduler.TestUnexpectedEndsOfWorkersAreCounted
    - name: metrics of work stealing
      status: same
      tests: core/scheduler/state.TestStealRequestsAreCountedByLevel core/scheduler.TestAllOfDasksSchedulerMetrics
    - name: gauges of workers
      status: differs
      note: without the optional medians
      tests: sdk/worker/internal/engine.TestDashboardServesHealthAndMetrics
    - name: counters of workers
      status: same
      tests: sdk/worker/internal/engine.TestDashboardServesHealthAndMetrics

- section: Workers
  features:
    - name: what workers tell the scheduler of themselves
      status: same
      tests: sdk/worker/internal/engine.TestRegistrationDescribesTheWorker
    - name: workers that lose the scheduler
      status: differs
      note: they come back with their results
      tests: TestWorkerRejoinsWithItsResults sdk/worker/internal/engine.TestWorkerRejoinsWithItsData
    - name: heartbeats of workers
      status: same
      tests: sdk/worker/internal/engine.TestBusySlotsDoNotDelayHeartbeats sdk/worker/internal/engine.TestHeartbeatsHaveTheMeasuredBandwidth
    - name: '`death_timeout`'
      status: same
      tests: sdk/worker/internal/engine.TestDeathTimeoutLimitsJoining sdk/worker/internal/engine.TestDeathTimeoutLimitsRejoining
    - name: '`lifetime`, `lifetime-stagger`, `lifetime-restart`'
      status: same
      tests: TestLifetimeRestartsAWorker TestWorkerKeepsResultsAtTheEndOfItsLifetime TestLifetimeEndsWorkersInThisProcess plugins.TestLifetimesAreStaggered plugins.TestWorkersWhoseLifetimesEndTogetherAreReplacedOneAfterTheOther
    - name: '`resources` of workers'
      status: same
      tests: TestTasksRunInTheRightProcesses cmd/gdask.TestFlagsOfTheWorkerCommandBecomeOptions
    - name: '`preload`'
      status: differs
      note: an executable or a registered function; for workers of the classes `python` and `dask`, a module
      tests: test_worker_class.py::test_preloads_run_before_the_worker_joins TestPreloads sdk/hook.TestPreloadsThatFailAreLogged
    - name: '`local_directory`'
      status: differs
      note: workers use a folder of their own there, below `gdask-<uid>`
      tests: sdk/worker/internal/localdir.TestDirectoriesOfDeadWorkersAreRemoved sdk/helper/lockeddir.TestDirectoriesCanBeMadeWhileAbandonedOnesAreRemoved
    - name: '`contact_address`, `listen_address`'
      status: same
      tests: cmd/gdask.TestFlagsOfTheWorkerCommandBecomeOptions sdk/comm.TestTCPWildcardContact
    - name: ranges of ports
      status: same
      tests: cmd/gdask.TestWorkersAndNanniesShareRangesOfPorts sdk/comm.TestTCPPortRange
    - name: '`close`'
      status: same
      tests: sdk/worker/internal/engine.TestStopEndsInTime sdk/worker/internal/engine.TestStopReportsTasksThatIgnoreTheirContext
    - name: profiles
      status: differs
      note: Go workers look every 100 ms, and also at goroutines that tasks start; those of Dask every 10 ms
      tests: sdk/worker/internal/engine.TestProfileShowsWhatTasksDo sdk/worker/internal/engine.TestProfileHasTasksOfOtherPrograms sdk/python/gdask_program.TestProfileShowsWhereFunctionsAre sdk/worker/internal/engine.TestProfilesCanBeSwitchedOff
    - name: '`close_gracefully`'
      status: same
      tests: sdk/worker/internal/engine.TestDrainHandsDataOnBeforeTheWorkerLeaves core/scheduler/state.TestAWorkerThatEndsAnywaySavesWhatItCan
    - name: functions of any program
      status: only in gdask
      note: a worker runs them in a child process, which is a copy of the program
      tests: TestFunctionsRunUnderAClassOfOthers TestFunctionsOfARebuiltProgram TestFunctionsOfTheWorkersOwnClass sdk/worker/internal/engine.TestTasksOfAnotherProgram sdk/worker/internal/engine.TestFunctionsOfAnotherProgramAreCalledThere sdk/worker/internal/engine.TestPluginsOfAnotherProgram sdk/worker/internal/programhost/parent.TestMaxRuns sdk/worker/internal/programhost/parent.TestAWorkerClassChangesHowProgramsAreStarted sdk/worker/internal/engine.TestAnIdleProgramEndsAfterTheConfiguredTime
    - name: programs travel to the workers
      status: only in gdask
      note: once to each machine; their hash is checked at every start
      tests: core/scheduler.TestProgramTravelsFromClientToWorker core/scheduler/programs.TestProgramReachesWorkers core/scheduler/programs.TestInterruptedUploadContinues sdk/program.TestLeastRecentlyUsedIsRemovedUnlessInUse
    - name: workers of other platforms than the program
      status: only in gdask
      note: '`ClientOptions.Executables` names builds for them'
      tests: core/scheduler/programs.TestProgramForAnotherPlatform core/scheduler/state.TestTasksRunWhereTheirProgramWasBuiltFor sdk/worker/internal/engine.TestSchedulerSaysWhichProgramsRun
    - name: who may send programs
      status: only in gdask
      note: all who may connect, or nobody
      tests: core/scheduler/programs.TestAConfigurationMayForbidPrograms core/scheduler/programs.TestHostileUploads
    - name: programs that die
      status: only in gdask
      note: they count like deaths of workers
      tests: core/scheduler/state.TestTasksAreBlamedForTheDeathOfTheirProgram sdk/worker/internal/programhost/parent.TestAFrozenProgramHostIsKilled sdk/worker/internal/programhost/parent.TestTheLargestProgramHostIsEndedForMemory sdk/worker/internal/engine.TestGarbageIsCollectedBeforeAProgramIsEndedForMemory core/memorywatch.TestChildrenCountAfterSomeSeconds sdk/worker/internal/programhost/parent.TestManyRunsWhileProgramHostsAreKilled
    - name: functions in Python, called from Go
      status: only in gdask
      note: with libraries such as NumPy, pandas and scikit-learn
      tests: sdk/python/gdask_program.TestConformance sdk/python/gdask_program.TestEachThreadOfAWorkerHasAProcess sdk/python/gdask_program.TestValuesGoFromPythonToGoAndBack sdk/python/gdask_program.TestFailuresInPythonReachTheClient TestPythonProgramsHaveTheFilesThatTheyNeed
    - name: list and removal of programs
      status: only in gdask
      tests: cmd/gdask.TestAnyProgramRunsOnACluster core/scheduler/programs.TestRemove core/scheduler.TestPagesAboutPrograms
    - name: results in the processes of programs
      status: only in gdask
      note: they are not copied until somebody needs them elsewhere
      tests: sdk/worker/internal/engine.TestResultsStayInTheirProgramHost sdk/worker/internal/engine.TestHostedValuesGoToDiskAndComeBack sdk/worker/internal/engine.TestActorInAProgramHost
    - name: workers in Go that run Python tasks
      status: only in gdask
      note: the worker class `python`, also under Dask's scheduler
      tests: test_task_worker.py::test_tasks_and_functions_see_their_worker test_task_faults.py::test_only_the_task_that_crashes_fails test_dask_scheduler.py::test_workers_for_python_tasks_join
    - name: workers of Dask that gdask starts and supervises
      status: only in gdask
      note: the worker class `dask`
      tests: test_worker_class.py::test_the_options_of_workers_reach_them test_worker_class.py::test_killed_workers_are_replaced test_worker_class.py::test_workers_find_a_scheduler_that_has_restarted sdk/python/gdask_worker.TestConformance
    - name: worker classes of others run functions of any program
      status: only in gdask
      note: see `worker.OneCallPerThread`
      tests: sdk/worker/internal/programhost/calls.TestExecuteIsCalledForAGroup TestExecutorSeesTasksOfAnotherProgram
    - name: worker classes that give functions what each thread has, such as a GPU
      status: only in gdask
      note: see `worker.Task.RunWith`
      tests: TestFunctionsGetWhatTheirWorkerClassHasForThem sdk/python/gdask_program.TestFunctionsSeeTheirTaskAndWhatTheWorkerClassHasForIt
    - name: plugins in tests and debuggers
      status: only in gdask
      tests: sdk/worker/workertest.TestFunctionsRunAsIfInAnotherProgram TestAPluginThatRunsInADebuggerIsUsed
    - name: inputs that no worker can send
      status: differs
      note: the tasks that need them fail; in Dask they wait
      tests: sdk/worker/state.TestTransitionsOfDasksWorkers sdk/worker/state.TestTaskFailsWhenNobodyCanSendItsInput sdk/worker/internal/engine.TestInputThatNoPeerCanSendFailsItsTask
    - name: running tasks
      status: same
      tests: sdk/worker/state.TestTransitionsOfDasksWorkers
    - name: tasks that are cancelled while they run
      status: differs
      note: the context of a Go function ends. When the task is needed again, it runs anew unless it has succeeded all the same
      tests: sdk/worker/state.TestTransitionsOfDasksWorkers sdk/worker/state.TestCancelledRunsCanBeNeededAgain
    - name: end of tasks
      status: same
      tests: sdk/worker/state.TestTransitionsOfDasksWorkers
    - name: which task a worker runs next
      status: differs
      note: one that waits for a resource blocks no other
      tests: sdk/worker/state.TestTasksRunByPriority sdk/worker/state.TestTasksWaitForTheirOwnResourcesOnly
    - name: executors
      status: differs
      note: a worker has threads, and a goroutine for each actor; there are no named executors
      tests: sdk/worker/internal/engine.TestNoMoreTasksRunThanThereAreSlots sdk/worker/internal/engine.TestActorsAnswerCalls
    - name: order in which inputs are fetched
      status: same
      tests: sdk/worker/internal/engine.TestLargeInputsComeInSeveralRequests sdk/worker/internal/engine.TestCopiesTakeATenthOfTheMemory sdk/worker/state.TestInputsAreCopiedInBatches
    - name: limit of workers that fetch data at the same time
      status: same
      tests: sdk/worker/internal/engine.TestLimitOfPeersServedAtOnce sdk/worker/internal/engine.TestPeersBeyondTheLimitAreAnsweredBusy
    - name: inputs come from elsewhere when a worker fails
      status: same
      tests: sdk/worker/internal/engine.TestInputComesFromElsewhereWhenAPeerFails sdk/worker/state.TestLostPeerMakesItsKeysMissing
    - name: inputs that cannot be read
      status: same
      tests: sdk/worker/internal/engine.TestInputThatCannotBeDecodedFailsItsTask
    - name: events that a worker does not expect
      status: differs
      note: they are logged and change nothing
      tests: sdk/worker/internal/engine.TestRepeatedAndUnknownMessagesDoNoHarm

- section: Nannies
  features:
    - name: nannies
      status: differs
      note: the process that has started a worker process is its nanny, whatever the class of the worker
      tests: plugins/nanny.TestOperationsReachTheSupervisor test_lifecycle.py::test_both_kinds_have_a_nanny
    - name: errors at the start of a worker
      status: same
      tests: sdk/helper/supervise.TestFirstStartIsNotRetried plugins.TestStartErrorsSayWhatToDo
    - name: workers that end are started again
      status: same
      tests: TestKilledWorkerIsReplaced TestWorkerRestartsAfterExitCodeZero sdk/helper/supervise.TestExitCodeZeroIsRestarted
    - name: number of restarts and their causes
      status: only in gdask
      note: in `gdask status`, `gdask workers`, on the page of workers and in metrics
      tests: core/cluster.TestTheStatusShowsHowOftenWorkersWereStartedAgain core/scheduler/state.TestRestartsAreCountedForEachWorker core/scheduler/state.TestAWorkerThatReconnectsHasNotRestarted
    - name: workers that fail again and again
      status: differs
      note: the pauses between restarts grow, and there is a limit
      tests: sdk/helper/supervise.TestRestartsWithBackOff sdk/helper/supervise.TestGivesUpAfterTooManyExits
    - name: '`kill`'
      status: same
      tests: sdk/helper/supervise.TestEachStepToEndAProcessFollowsOnlyWhenNecessary sdk/helper/supervise.TestKillEndsAFrozenProcessInTime
    - name: environment of workers
      status: same
      tests: TestNannyEnvironment plugins/nanny.TestPluginsChangeTheEnvironmentAndRestart
    - name: configuration of workers
      status: differs
      note: a worker gets its options when it is started, and reads no files
      tests: sdk/proto/gdask/worker/v1.TestEveryOptionOfAWorkerReachesItsProcess cmd/gdask/settings.TestTheDefaultConfigurationHasTheDefaultsOfEachPart TestTuningReachesWorkers sdk/worker/internal/engine.TestTuningHasItsEffects
    - name: configurations of plugins
      status: only in gdask
      note: checked in any language, by the JSON schema of the plugin
      tests: plugins/configjson.TestAValueGetsTheTypeThatTheSchemaWants cmd/gdask.TestConfigurationsOfPluginsAreReadLikeGdasksOwnKeys cmd/gdask.TestAllMistakesInTheConfigurationOfAPluginHaveALine cmd/gdask/settings.TestTheSchemaHasTheConfigurationsOfPlugins
    - name: requests to nannies
      status: same
      tests: plugins/nanny.TestOperationsReachTheSupervisor plugins/nanny.TestBlockedOperationsAreRefusedAsInDask test_lifecycle.py::test_logs_of_nannies

- section: Connections and security
  features:
    - name: '`tcp://`'
      status: same
      tests: sdk/comm.TestTCPConformance
    - name: '`tls://`, certificates of each role'
      status: same
      tests: sdk/comm.TestTLSConformance TestEncryptedClusters cmd/gdask.TestCommandsConnectWithCertificates test_tls.py::test_dask_connects_with_the_same_certificates
    - name: '`ws://`, `wss://`'
      status: same
      tests: sdk/comm/websocket.TestWSConformance sdk/comm/websocket.TestWSSConformance sdk/comm/websocket.TestMessagesOfDaskPeersAreReadAsBytes test_websockets.py::test_client_and_worker_share_the_port_of_the_dashboard
    - name: websockets at the port of the dashboard
      status: same
      tests: cmd/gdask.TestAClusterIsReachableThroughOnePortAndAProxy core/scheduler.TestPagesShareThePortOfTheScheduler
    - name: '`inproc://`'
      status: same
      tests: builtin/comm/inproc.TestConformance
    - name: '`unix://`'
      status: only in gdask
      tests: sdk/comm.TestUnixConformance
    - name: protocols as plugins
      status: only in gdask
      note: executables in any language; those of Dask are Python classes
      tests: TestAClusterOverAProtocolOfOthers cmd/gdask.TestNewPluginsBuildAndConform plugins/commplugin.TestProgramsShareAProcess plugins/commplugin.TestConnectionsOutliveTheProcess core/cluster.TestBuiltinProtocolsInAProcessOfTheirOwn
    - name: checks of plugin files
      status: only in gdask
      tests: plugins.TestAFileThatAnotherUserHasExchangedIsNotExecutedAtARestart plugins.TestAFileWithTheNameOfAnotherPluginIsRefused
    - name: '`Security`'
      status: differs
      note: it also has a token; each part of a cluster gets only its own keys
      tests: sdk/security.TestWrongOptionsAreExplained sdk/security.TestEachPartGetsItsOwnKeysAlone cmd/gdask/settings.TestKeysSetTheCertificates
    - name: '`security=True`, `Security.temporary()`'
      status: same
      note: with an ECDSA key and a certificate for each role; valid for 30 days
      tests: TestEncryptedClustersSendNothingReadable cmd/gdask.TestClientsOfTheSameUserFindTheTemporaryCertificates
    - name: new certificates without a restart
      status: only in gdask
      tests: sdk/security.TestCertificatesFollowTheirFiles
    - name: '`require-encryption`'
      status: differs
      note: holds for websockets, too
      tests: sdk/comm.TestRequiredEncryptionRefusesReadableProtocols cmd/gdask/settings.TestEncryptionMakesTLSTheDefaultProtocol
    - name: errors of certificates
      status: differs
      note: they come at the start, and say what to do
      tests: sdk/comm.TestRefusedConnectionsSayWhatToDo sdk/security.TestCertificatesThatOthersWouldRefuseAreFoundAtTheStart
    - name: who may connect
      status: only in gdask
      note: processes of the same user, and peers with a certificate or the cluster's token
      tests: sdk/wire.TestWhoMayConnect sdk/wire.TestReplayedBytesAreRefused cmd/gdask.TestOtherUsersOfTheMachineCannotUseACluster core/cluster.TestAClusterSurvivesAttacks
    - name: limits of connections
      status: same
      tests: sdk/wire.TestTheLongestIdleConnectionIsClosed
    - name: dashboard with TLS
      status: same
      tests: core/scheduler.TestDashboardWithHTTPS
    - name: protection of pages from other sites
      status: only in gdask
      tests: sdk/helper/httpserver.TestForeignPagesAreRefused core/scheduler.TestActionsByHTTPNeedAuthentication

- section: LocalCluster
  features:
    - name: '`Client()` with no arguments creates a scheduler'
      status: same
      note: '`NewClient`; an address in the environment comes first'
      tests: TestWhatNewClientConnectsTo Example
    - name: the newest client is the default
      status: same
      tests: TestDefaultClient
    - name: the dashboard is at `http://localhost:8787/status`
      status: same
      note: nothing else must be installed; when the port is taken, another one is used and named
      tests: core/scheduler/dashboard.TestAnotherPortIsUsedWhenTheFirstIsTaken core/scheduler.TestEveryPageShowsItsSubject
    - name: a cluster in one line
      status: same
      note: it closes with the client
      tests: TestClosingAClientClosesOnlyItsOwnCluster
    - name: the scheduler is in this process, workers and threads follow the number of cores
      status: same
      tests: TestTasksRunInTheRightProcesses core/machine.TestProcessesShareTheCores
    - name: how many cores there are
      status: same
      note: affinity and control groups count
      tests: core/machine.TestCoresByQuota
    - name: '`Client(processes=False)` keeps workers in the same process'
      status: same
      note: the worker class `threadpool`
      tests: core/cluster.TestAClusterFitsTheMachine TestTasksRunInTheRightProcesses
    - name: values are not copied between tasks then
      status: same
      tests: TestValuesPassByReferenceInProcess
    - name: '`LocalCluster()`, then `Client(cluster)`'
      status: same
      note: any value with a method `SchedulerAddress` is a cluster; one that is closed is refused
      tests: TestWhatNewClientConnectsTo TestClosingAClientClosesOnlyItsOwnCluster
    - name: keywords choose threads, processes and ports
      status: same
      tests: core/machine.TestGivenNumbersOfWorkersAndThreadsAreKept core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions
    - name: '`SubprocessCluster` runs all workers in dedicated subprocesses'
      status: same
      note: '`cluster.Subprocess`, or `gdask --cluster=subprocess`'
      tests: core/cluster.TestSubprocessCluster
    - name: all kinds of clusters have the same methods
      status: same
      note: they are the same for every manager, because the manager only starts and ends jobs
      tests: TestClientsScaleThePoolsOfACluster core/cluster.TestJobsBringWorkers
    - name: '`cluster.dashboard_link`'
      status: same
      note: '`distributed.dashboard.link`; an unknown name in braces is an error at the start'
      tests: core/scheduler.TestTheLinkToTheDashboardFollowsItsTemplate TestAClientByAddressKnowsTheClusterAndItsDashboard
    - name: '`cluster.get_logs()`'
      status: same
      note: '`Logs`, or `gdask logs`'
      tests: core/cluster.TestAClusterStartsScalesAndCloses core/scheduler.TestLogsAreNewestFirst core/scheduler.TestWorkersLogsAreCollected
    - name: clusters are scaled by hand or by load
      status: same
      tests: TestClientsScaleThePoolsOfACluster TestASchedulerAloneSaysWhoStartsWorkers
    - name: '`cluster.scale(10)`'
      status: same
      note: results survive
      tests: core/cluster.TestAClusterStartsScalesAndCloses TestFewerWorkersKeepAllResults TestScalingDownKeepsScatteredData
    - name: '`cluster.adapt(minimum=1, maximum=10)`'
      status: same
      tests: core/cluster.TestAdaptAndScale core/cluster.TestWorkersFollowTheLoad
    - name: a cluster as text
      status: same
      note: the name appears once
      tests: core/cluster.TestAClusterStartsScalesAndCloses
    - name: a client as text
      status: same
      tests: TestAClientByAddressKnowsTheClusterAndItsDashboard

- section: Keywords of LocalCluster
  features:
    - name: '`name`'
      status: same
      tests: core/cluster.TestEachClusterHasAName
    - name: '`n_workers`'
      status: same
      note: '`Workers`; a negative number is an error. In Go, a cluster without workers is `NoWorkers`'
      tests: core/machine.TestGivenNumbersOfWorkersAndThreadsAreKept core/cluster.TestOptionsThatCannotWorkAreRefused cmd/gdask/settings.TestAClusterWithoutWorkersIsWritten0
    - name: '`threads_per_worker`'
      status: same
      note: '`Threads`'
      tests: core/machine.TestGivenNumbersOfWorkersAndThreadsAreKept cmd/gdask/settings.TestWrongValuesAreExplained
    - name: '`processes`'
      status: differs
      note: without it, it follows from `WorkerClass`
      tests: core/cluster.TestAClusterFitsTheMachine core/cluster.TestOptionsThatCannotWorkAreRefused
    - name: '`loop`'
      status: missing
      note: Go has no event loop to choose
    - name: '`start`'
      status: differs
      note: 'deprecated: a cluster always starts'
      tests: core/cluster.TestDeprecatedOptionsWorkAndWarn cmd/gdask.TestDeprecatedKeysWorkAndWarn
    - name: '`host`'
      status: same
      note: for `0.0.0.0`, others are told an address at which they can connect
      tests: core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions sdk/comm.TestTCPWildcardContact
    - name: '`ip`'
      status: same
      note: 'deprecated: use host'
      tests: core/cluster.TestDeprecatedOptionsWorkAndWarn cmd/gdask.TestDeprecatedFlagsWorkAndWarn
    - name: '`scheduler_port`'
      status: same
      tests: core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions TestBusyPortIsAClearError
    - name: '`silence_logs`'
      status: differs
      note: '`Logger`, or the flag `--log-level`: warnings are shown by default, and nothing global is changed'
      tests: TestClosingAClusterLogsNoWarnings
    - name: '`dashboard_address`'
      status: differs
      note: '`Scheduler.DashboardAddress`; a port alone is for this machine only, and `none` is no server at all'
      tests: core/scheduler/options.TestDashboardAddressesAreCompleted core/scheduler.TestThereIsNoDashboardUnlessAskedFor
    - name: '`worker_dashboard_address`'
      status: same
      note: '`Worker.DashboardAddress`'
      tests: sdk/worker/internal/engine.TestDashboardServesHealthAndMetrics
    - name: '`diagnostics_port`'
      status: same
      note: 'deprecated: use dashboard_address'
      tests: core/cluster.TestDeprecatedOptionsWorkAndWarn cmd/gdask.TestDeprecatedFlagsWorkAndWarn
    - name: '`services`'
      status: differs
      note: '`Scheduler.DashboardHandlers` has handlers of HTTP, in Go alone'
      tests: core/scheduler.TestAllPagesAreBelowThePrefix core/scheduler.TestAWrongDashboardKeepsTheSchedulerFromStarting
    - name: '`worker_services`'
      status: differs
      note: a worker plugin or a function of `preload` starts what a worker should serve
      tests: TestPreloads TestWorkerPlugins
    - name: '`service_kwargs`'
      status: same
      note: '`Scheduler.DashboardPrefix` and `distributed.scheduler.http.prefix`: routes and links have the prefix'
      tests: core/scheduler.TestAllPagesAreBelowThePrefix cmd/gdask/settings.TestKeysOfTheDashboardAndTheNetwork
    - name: '`asynchronous`'
      status: differs
      note: every call that waits takes a context; call it in a goroutine to go on meanwhile
      tests: core/cluster.TestWaitingForWorkersEndsWithItsContext
    - name: '`security`'
      status: same
      note: '`True` is the result of `security.Temporary`'
      tests: TestEncryptedClusters cmd/gdask.TestClientsOfTheSameUserFindTheTemporaryCertificates
    - name: '`protocol`'
      status: same
      tests: core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions cmd/gdask/settings.TestEncryptionMakesTLSTheDefaultProtocol
    - name: '`blocked_handlers`'
      status: same
      note: unknown names are errors
      tests: TestBlockedHandlers core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions core/scheduler/requests.TestEveryRequestCanBeBlocked
    - name: '`interface`'
      status: same
      note: an interface without IPv4 gives its IPv6 address
      tests: core/cluster.TestTheNetworkInterfaceGivesTheAddress core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions
    - name: '`worker_class`'
      status: same
      note: the name of a builtin class or a plugin
      tests: TestFunctionsRunUnderAClassOfOthers core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions
    - name: '`scheduler_kwargs`'
      status: differs
      note: '`Scheduler` has the scheduler''s options; an address there and another in `Host` is an error'
      tests: cmd/gdask/settings.TestEveryOptionHasAKey
    - name: '`scheduler_sync_interval`'
      status: differs
      note: the metadata `cluster-manager-info` are made when somebody reads them, so they are never old
      tests: TestMetadataDescribeTheCluster test_speccluster.py::test_what_dask_tells_of_its_cluster
    - name: '`worker_kwargs`'
      status: same
      note: '`Worker`; an unknown key is an error that names it'
      tests: cmd/gdask/settings.TestEveryOptionHasAKey core/cluster.TestEveryOptionOfAWorkerReachesItsJob
    - name: '`dashboard`'
      status: same
      note: 'deprecated: use dashboard_address or worker_dashboard_address'
      tests: core/cluster.TestDeprecatedOptionsWorkAndWarn
    - name: '`start_worker`'
      status: missing
      note: 'deprecated in Dask, too: use scale'

- section: '`memory_limit` of LocalCluster'
  features:
    - name: '`None` or `0`'
      status: same
      note: no limit
      tests: core/machine.TestMemoryLimit
    - name: '`"auto"`'
      status: same
      note: an even share of the memory
      tests: core/machine.TestMemoryLimit core/machine.TestMemoryLimitOfThreads core/cluster.TestAClusterFitsTheMachine
    - name: a number with a point
      status: same
      note: a fraction of the machine up to 1
      tests: core/machine.TestMemoryLimit
    - name: a text such as `"1GiB"`
      status: same
      tests: core/machine.TestMemoryLimit
    - name: a whole number
      status: same
      note: bytes. More than the machine has becomes that, with a warning; less than 64 MiB is an error
      tests: core/machine.TestMemoryLimit
    - name: how much memory there is
      status: same
      note: control groups and resource limits count
      tests: core/machine.TestMemoryOfMachine
    - name: only processes are ended when they take too much
      status: same
      note: workers in the program itself still write results to disk and pause
      tests: TestWorkerOverItsMemoryLimitIsReplaced TestMemoryPolicy

- section: SubprocessCluster
  features:
    - name: the scheduler has a process of its own
      status: same
      note: the options are those of `cluster.Local`
      tests: core/cluster.TestSubprocessCluster core/cluster.TestEveryOptionReachesTheSchedulersProcess
    - name: failures at the start
      status: same
      tests: core/cluster.TestAProcessThatFreezesAsItStarts core/cluster.TestTheSchedulersProcessDies
    - name: when the call returns
      status: differs
      note: when the workers are ready
      tests: core/cluster.TestSubprocessCluster
    - name: names of workers
      status: differs
      note: workers know theirs, so that the right ones end
      tests: core/cluster.TestJobsBringWorkers
    - name: '`scale` down'
      status: differs
      note: results are kept
      tests: TestFewerWorkersKeepAllResults
    - name: '`adapt`'
      status: differs
      note: results are kept
      tests: core/cluster.TestWorkersFollowTheLoad
    - name: workers that die
      status: differs
      note: they are replaced
      tests: TestAKilledJobIsReplaced core/cluster/pool.TestWhatHappensAfterTheEndOfAWorker
    - name: nothing is left when the program dies
      status: same
      note: all processes end
      tests: core/cluster.TestNothingIsLeftWhenTheProgramIsKilled
    - name: Windows
      status: missing
      note: worker processes need unix sockets there; the class `threadpool` works

- section: Methods of every cluster
  features:
    - name: status
      status: same
      tests: core/cluster.TestAClusterStartsScalesAndCloses
    - name: failures at the start
      status: same
      note: the first one is the error
      tests: core/cluster.TestAFailedStartClosesWhatHasStarted core/cluster.TestABusyPortFailsTheStart
    - name: '`scheduler_info` follows the workers'
      status: same
      tests: core/scheduler.TestStatusWatchersFollowWorkers TestClientsDescribeTheirCluster
    - name: metadata of a cluster (`cluster-manager-info`)
      status: same
      tests: TestMetadataDescribeTheCluster
    - name: '`wait_for_workers`'
      status: same
      tests: core/cluster.TestWaitingForWorkersEndsWithItsContext
    - name: '`get_client`'
      status: differs
      note: '`gdask.NewClient(ctx, cluster)`'
      tests: TestWhatNewClientConnectsTo
    - name: close
      status: same
      tests: core/cluster.TestAClusterStartsScalesAndCloses core/cluster.TestClosingDuringTheStartEndsTheStart
    - name: '`with`'
      status: differs
      note: '`defer cluster.Close()`'
      tests: Example
    - name: clusters that are not closed
      status: differs
      note: 'there is no `ResourceWarning`: worker processes end with the program, however it ends'
      tests: core/cluster.TestJobsEndWithTheirScheduler
    - name: equality
      status: missing
      note: Go compares pointers
    - name: log of the cluster
      status: same
      tests: core/cluster.TestAClusterStartsScalesAndCloses
    - name: widget for notebooks
      status: missing
      note: there are no notebooks of Go; the dashboard shows the same
    - name: '`plan`, `requested`, `observed`'
      status: differs
      note: '`Pools` has how many workers there should be, and each worker with its state'
      tests: TestClientsScaleThePoolsOfACluster core/cluster/pool.TestAPoolReachesItsTarget

- section: SpecCluster
  features:
    - name: '`worker_spec`'
      status: differs
      note: pools are groups of workers that are alike
      tests: TestPoolsDiffer cmd/gdask/settings.TestAPoolHasWhatItsKeysLeaveOutFromTheCluster
    - name: several workers from one job
      status: missing
      note: a job brings one worker
    - name: '`ProcessInterface`'
      status: differs
      note: '`sdk/clustermanager`; a manager can be a plugin'
      tests: core/cluster.TestJobsBringWorkers
    - name: names of workers
      status: same
      tests: core/cluster/pool.TestNamesAreTheLowestFreeNumbers
    - name: workers that do not start
      status: same
      note: a pool waits longer after each failure in a row
      tests: core/cluster/pool.TestAPoolReachesItsTarget core/cluster/pool.TestAPoolPausesAfterFailuresInARow
    - name: scale(n, memory, cores)
      status: same
      note: '`ScaleTo`'
      tests: core/cluster/pool.TestTargetsInCoresAndMemory
    - name: which workers end first
      status: differs
      note: those that have not joined, then those that are cheapest to close
      tests: core/cluster/pool.TestQueuedJobsEndFirst
    - name: results of workers that end
      status: differs
      note: they go to others first, also under Dask's own `SpecCluster`
      tests: core/cluster.TestWorkersRetireBeforeTheyEnd TestFewerWorkersKeepAllResults test_speccluster.py::test_scaling_down_keeps_all_results
    - name: workers that die
      status: differs
      note: they are replaced
      tests: core/cluster/pool.TestWhatHappensAfterTheEndOfAWorker core/cluster.TestAWorkerThatCrashesIsReplaced
    - name: '`scale_down`'
      status: differs
      note: '`Admin.RetireWorkers`, or `gdask retire`'
      tests: TestRetiringWorkersKeepsResults core/cluster/pool.TestWorkersRetiredByAClientLowerTheTarget
    - name: '`shutdown_on_close=False`'
      status: missing
      note: use `gdask scheduler` for a scheduler that outlives its workers
    - name: order in which a cluster closes
      status: same
      tests: core/cluster.TestCloseSaysWhatItWaitsFor core/cluster.TestCloseDoesNotBlameTasksThatDoNotExist
    - name: workers that a client retires
      status: differs
      note: the cluster knows, and starts no others in their place
      tests: core/cluster/pool.TestWorkersRetiredByAClientLowerTheTarget

- section: Adaptive scaling
  features:
    - name: options of `adapt`
      status: differs
      note: a minimum above the maximum is an error, and an error changes nothing
      tests: core/cluster/adaptive.TestLimits core/cluster/adaptive.TestWrongOptionsChangeNothing cmd/gdask/settings.TestWaysToWriteAutomaticScaling
    - name: switching it on and off
      status: same
      tests: core/cluster.TestAdaptAndScale
    - name: regular decisions
      status: same
      tests: core/cluster/adaptive.TestDecisions
    - name: more workers when there is work
      status: same
      tests: core/cluster/adaptive.TestWorkersFollowTheWork
    - name: no change while the load is steady
      status: same
      tests: core/cluster/adaptive.TestASteadyLoadDoesNotFlap
    - name: fewer workers when there is none
      status: same
      note: busy workers stay while others are idle
      tests: core/cluster/adaptive.TestWorkersFollowTheWork core/scheduler/state.TestClosableWorkersOfPools
    - name: workers hand their results on before they end
      status: same
      tests: core/cluster.TestWorkersFollowTheLoad test_speccluster.py::test_adaptive_scaling_of_dask
    - name: log of decisions
      status: same
      note: with reasons, which `gdask explain` prints
      tests: core/cluster/adaptive.TestReasonsAreNews
    - name: '`scale` after `adapt`'
      status: differs
      note: it ends automatic scaling
      tests: core/cluster.TestAdaptAndScale
    - name: '`adaptive_target`'
      status: same
      tests: core/scheduler/state.TestLoadOfPools test_speccluster.py::test_adaptive_scaling_of_dask
    - name: '`workers_to_close`'
      status: same
      tests: core/scheduler.TestTheSchedulerChoosesWhichWorkersToRetire core/scheduler/state.TestClosableWorkersOfPools

- section: SSHCluster
  features:
    - name: '`hosts`'
      status: differs
      note: '`--cluster=ssh`; the scheduler runs here, not on the first host'
      tests: core/cluster.TestWorkersRunOnHostsThatAreReachedBySSH
    - name: '`connect_options`'
      status: same
      note: options of ssh_config, and everything in `~/.ssh/config`
      tests: builtin/cluster/ssh.TestMistakesOfUsersAreExplained
    - name: '`worker_class`, `worker_options`'
      status: same
      note: those of every cluster
      tests: core/cluster.TestEveryOptionOfAWorkerReachesItsJob
    - name: '`remote_python`'
      status: differs
      note: the program is copied to the hosts; `plugins.worker.python.cmd` names the Python of the workers
      tests: builtin/cluster/ssh.TestHostsGetTheBuildForTheirPlatform
    - name: '`dask ssh`'
      status: same
      note: '`gdask ssh`'
      tests: cmd/gdask.TestHostsBecomeWorkers
    - name: nothing is left on the hosts when the program dies
      status: same
      tests: core/cluster.TestNothingIsLeftOnHostsWhenTheProgramIsKilled

- section: SLURMCluster of dask-jobqueue
  features:
    - name: jobs
      status: same
      note: '`--cluster=slurm`; each worker is a job'
      tests: core/cluster.TestSlurmStartsAndEndsWorkers builtin/cluster/slurm.TestHowJobsEnd
    - name: '`cores`, `memory`, `walltime`'
      status: same
      note: threads, memory limit and `time-limit` of the pool
      tests: builtin/cluster/slurm.TestWhatIsSubmitted
    - name: '`queue`, `account`'
      status: same
      note: '`partition` and `account`'
      tests: builtin/cluster/slurm.TestWhatIsSubmitted
    - name: '`job_extra_directives`, `job_script_prologue`'
      status: same
      note: '`options` and `prologue`'
      tests: builtin/cluster/slurm.TestWhatIsSubmitted
    - name: '`job_script()`'
      status: differs
      note: it is in the log at the level debug
      tests: builtin/cluster/slurm.TestWhatIsSubmitted
    - name: why jobs wait
      status: differs
      note: in `gdask status` and `gdask explain`
      tests: core/cluster.TestUsersSeeWhyWorkersWaitInSlurm

- section: KubeCluster of dask-kubernetes
  features:
    - name: pods
      status: same
      note: '`--cluster=kubernetes`'
      tests: core/cluster.TestKubernetesStartsAndEndsWorkers
    - name: image, env, resources, custom spec
      status: same
      note: '`image` and `pod`'
      tests: builtin/cluster/kubernetes.TestWhatIsSubmitted
    - name: worker groups
      status: same
      note: pools
      tests: builtin/cluster/kubernetes.TestWhatIsSubmitted
    - name: why pods wait
      status: differs
      note: in `gdask status` and `gdask explain`
      tests: cmd/gdask.TestWorkersThatWaitInKubernetesAreShown
    - name: the operator and its resources `DaskCluster`
      status: missing
      note: gdask creates the pods itself

- section: Faults of Dask's clusters that gdask does not have
  features:
    - name: '`scale()` down loses results and scattered data'
      status: fault of Dask
      note: workers retire first
      tests: TestFewerWorkersKeepAllResults TestScalingDownKeepsScatteredData
    - name: SubprocessCluster does not tell workers their names, and so ends busy ones
      status: fault of Dask
      note: each has its name
      tests: core/cluster.TestJobsBringWorkers
    - name: SubprocessCluster does not replace dead workers
      status: fault of Dask
      note: it does
      tests: TestAKilledJobIsReplaced
    - name: '`service_kwargs` has no effect'
      status: fault of Dask
      note: the prefix holds everywhere
      tests: core/scheduler.TestAllPagesAreBelowThePrefix
    - name: the dashboard's link ignores the prefix
      status: fault of Dask
      note: it has the prefix
      tests: core/scheduler.TestAllPagesAreBelowThePrefix
    - name: '`:8787` listens on all interfaces'
      status: fault of Dask
      note: on loopback
      tests: core/scheduler/options.TestDashboardAddressesAreCompleted
    - name: without a dashboard address there is a server all the same
      status: fault of Dask
      note: '`none` is none'
      tests: core/scheduler.TestThereIsNoDashboardUnlessAskedFor
    - name: a named cluster prints its name twice
      status: fault of Dask
      note: once
      tests: core/cluster.TestAClusterStartsScalesAndCloses
    - name: negative numbers, 0 threads and unknown options are accepted or fail without a reason
      status: fault of Dask
      note: errors name the option, the value and the remedy
      tests: core/cluster.TestOptionsThatCannotWorkAreRefused cmd/gdask/settings.TestWrongValuesAreExplained
    - name: cluster and scheduler disagree after `client.retire_workers`
      status: fault of Dask
      note: the cluster is told
      tests: core/cluster/pool.TestWorkersRetiredByAClientLowerTheTarget
    - name: '`adapt(minimum=5, maximum=2)` is accepted, and a wrong call ends automatic scaling'
      status: fault of Dask
      note: it is an error that changes nothing
      tests: core/cluster/adaptive.TestWrongOptionsChangeNothing
    - name: websockets ignore host and encryption
      status: fault of Dask
      note: they heed both
      tests: core/cluster.TestWhereTheSchedulerListensFollowsFromTheOptions core/scheduler.TestPagesShareThePortOfTheScheduler
