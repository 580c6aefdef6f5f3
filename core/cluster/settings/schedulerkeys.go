package settings

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/tracing"
	"github.com/gdask/gdask/sdk/helper/field"
)

func (s *Settings) schedulerKeys(k *config.Keys) {
	o := &s.Options.Scheduler
	w := &s.Options.Worker.Tuning
	k.Duration("scheduler.client-grace", "how long to keep a disconnected client's results; 0 releases them immediately",
		&o.ClientGrace)
	k.Duration("scheduler.worker-grace", "how long to wait for an unreachable worker before its tasks run elsewhere; "+
		"0 removes it when its connection fails; defaults to distributed.comm.timeouts.tcp if that is set", &o.WorkerGrace)

	k.Text("scheduler.dump-directory",
		`directory where the scheduler writes cluster dumps requested by clients; "" rejects such requests`,
		&o.DumpDirectory).Path()

	k.Text("scheduler.state-directory", `directory for the journal, from which a scheduler or cluster continues after a restart or a crash; `+
		`"" means gdask in the user's state directory for gdask scheduler, and no journal for a whole cluster`, &o.StateDirectory).
		Path()
	config.Var(k, "scheduler.journal",
		"keep a journal in scheduler.state-directory; if not set, gdask scheduler does, and so does a cluster with "+
			"a state directory; clusters that exit with their program, as in gdask run, never do",
		negatedBool, &o.DisableJournal).Default(nil)
	k.Text("scheduler.journal-name", `journal to continue or create in scheduler.state-directory; `+
		`"" means the one with the same scheduler file, cluster name or address, or else the only one`, &o.JournalName)
	k.Bool("scheduler.start-empty",
		"move the journal and the batches aside at every start instead of continuing from them; "+
			"the background cluster of gdask submit always continues", &o.StartEmpty)
	k.Text("scheduler.batch-directory", `directory for the batches of gdask submit and their output; `+
		`"" means next to the journal, or a temporary directory if there is no journal`, &o.BatchDirectory).Path()

	k.Text("scheduler.otlp-endpoint", `OpenTelemetry collector that receives graph and task traces over HTTP, `+
		`such as http://localhost:4318, or none; "" means OTEL_EXPORTER_OTLP_ENDPOINT, if set`, &o.OTLPEndpoint).
		Check(func(v any) string {
			if endpoint := v.(string); endpoint != "" && endpoint != tracing.Off {
				if err := tracing.CheckEndpoint(endpoint); err != nil {
					return err.Error()
				}
			}
			return ""
		})

	k.Duration("distributed.scheduler.idle-timeout",
		"shut down the scheduler after it has been idle for this long; 0 for never",
		&o.IdleTimeout)
	k.Duration("distributed.scheduler.events-cleanup-delay",
		"how long to keep the events of a worker or client after it leaves",
		&o.EventsCleanupDelay)
	k.Duration("distributed.scheduler.locks.lease-validation-interval",
		"time between checks for expired semaphore leases", &o.Coord.CheckInterval).
		Positive("")
	k.Duration("distributed.scheduler.locks.lease-timeout",
		"time after which a Python client's unrefreshed lease expires, for semaphores created by a Go client",
		&o.LeaseTimeout).Positive("")

	config.Var(k, "distributed.scheduler.http.routes",
		"Dask HTTP route modules; only distributed.http.scheduler.api has an effect, which is to enable /api/v1",
		hasAPI, &o.HTTPAPI).Default(nil).Accepts(config.AcceptsList())
	k.Text("distributed.scheduler.dashboard.tls.cert",
		`dashboard certificate, as a PEM file path or PEM text; "" serves unencrypted HTTP`, &o.DashboardTLS.Cert).WorkingPath()
	k.Text("distributed.scheduler.dashboard.tls.key", `private key of the dashboard certificate, `+
		`as a PEM file path or PEM text; "" if the certificate file includes it`, &o.DashboardTLS.Key).WorkingPath()
	k.Text("distributed.scheduler.dashboard.tls.ca-file",
		"CA certificates used to authenticate dashboard users for /api/v1, as a PEM file path or PEM text",
		&o.DashboardTLS.CAFile).WorkingPath()
	k.Int("distributed.scheduler.dashboard.status.task-stream-length",
		"number of task runs to keep for get_task_stream and reports, once a client has requested them",
		&s.taskStreamLengths[0]).AtLeast(1)
	k.Int("distributed.scheduler.dashboard.tasks.task-stream-length", "same as "+
		"distributed.scheduler.dashboard.status.task-stream-length; the larger value applies", &s.taskStreamLengths[1]).
		AtLeast(1)

	k.List("distributed.scheduler.blocked-handlers", "names of the requests that the scheduler rejects",
		&o.BlockedHandlers).Check(knownOperations("Scheduler")).SeparateItems()

	k.List("distributed.scheduler.preload",
		"registered functions, executables and Python modules to run at scheduler startup and shutdown",
		&o.Preload.Names)
	k.List("distributed.scheduler.preload-argv", "arguments to pass to preloads", &o.Preload.Args)

	k.Int("distributed.admin.log-length", "number of log lines that a scheduler or worker keeps for clients",
		&o.LogLength, &w.LogLength).AtLeast(1)
	k.Int("distributed.admin.low-level-log-length", "number of task transitions to keep, and of events to keep per topic",
		&o.EventLength, &o.State.TransitionLogLength, &w.StoryLength).AtLeast(1)
	k.Int("distributed.diagnostics.erred-tasks.max-history",
		"number of failed tasks that the scheduler remembers after their "+
			"programs have exited; 0 disables the error history", &o.State.FailedTasksLength).AtLeast(0)

	config.Var(k, "distributed.comm.default-scheme",
		`connection protocol to use when the protocol key is "": tcp, tls, ws, wss, unix, inproc or a comm plugin name`,
		scheme, &s.defaultProtocol).Matches(protocolPattern, protocolHint)

	k.Duration("distributed.comm.timeouts.connect", "timeout for connecting to a worker, from another worker or from the "+
		"scheduler; if not set, the scheduler uses 5s", &w.ConnectTimeout, &o.ConnectTimeout).Positive("")
	k.Duration("distributed.comm.timeouts.tcp", "how long a peer may leave data unread before the connection is closed",
		&o.Wire.WriteTimeout, &w.PeerTimeout).Positive("")
}

func negatedBool(v any) (bool, error) {
	b, err := config.Bool(v)
	return !b, err
}

// CheckJournal rejects journal settings that would have no effect. isCluster is set for a
// whole cluster, which has no default state directory.
func (s *Settings) CheckJournal(isCluster bool) error {
	const journal, directory field.Name = "scheduler.journal", "scheduler.state-directory"
	const startEmpty, name field.Name = "scheduler.start-empty", "scheduler.journal-name"

	switch o := &s.Options.Scheduler; {
	case o.StartEmpty && s.loaded.IsSetByFlag(string(startEmpty)) &&
		(o.DisableJournal || (isCluster && o.StateDirectory == "")):
		return field.Errorf("%s has no effect, because there is no journal; remove it, or check %s and %s",
			startEmpty, directory, journal)
	case s.loaded.IsSetByFlag(string(name)) && (o.DisableJournal || (isCluster && o.StateDirectory == "")):
		return field.Errorf("%s has no effect, because there is no journal; remove it, or check %s and %s",
			name, directory, journal)
	case o.DisableJournal && s.loaded.IsSetByFlag(string(directory)):
		return field.Errorf("%s has no effect, because %s is false; remove one of them", directory, journal)
	case isCluster && !o.DisableJournal && o.StateDirectory == "" && s.loaded.IsSet(string(journal)):
		return field.Errorf("%s is true, but a cluster needs a directory for its journal; set %s or pass --state-directory",
			journal, directory)
	}

	return nil
}

func (s *Settings) stateKeys(k *config.Keys) {
	o := s.Options.Scheduler.State
	config.Var(k, "scheduler.unsatisfiable",
		"what to do with a task that no worker can run; wait keeps it pending instead of "+
			"returning an error, and always applies to the worker and resource restrictions of Python tasks",
		failFast, &o.FailFast).Default("fail").AcceptsWords("fail", "wait")
	k.Text("scheduler.unsupported-tasks", `what to do with a task whose runtime no worker or pool supports: fail immediately, or wait with a warning; `+
		`"" means that Python tasks wait, and others fail if the cluster starts its own workers or else follow scheduler.unsatisfiable`,
		&s.Options.Scheduler.UnsupportedTasks).OneOf("fail", "wait")
	k.Duration("scheduler.watchdog", "time without progress after which a task is reported in the log; 0 for never",
		&o.Watchdog).
		Check(func(v any) string {
			if d := v.(time.Duration); d != 0 && d < minWatchdog {
				return fmt.Sprintf("must be at least %v, or 0 to turn it off", minWatchdog)
			}
			return ""
		})

	k.Duration("scheduler.interrupt-grace", "how long an interrupted task may continue before its worker is replaced",
		&o.InterruptGrace).Positive("")
	k.Bool("scheduler.replace-after-interrupt", "interrupt a Python task only once its worker has no others, and then replace the worker",
		&o.ReplaceAfterInterrupt)

	const prefix = "distributed.scheduler."
	k.Int(prefix+"allowed-failures", "number of workers that may die while running a task; one more fails the task",
		&o.AllowedFailures).AtLeast(0)
	config.Var(k, prefix+"bandwidth", "assumed bandwidth between workers in bytes per second, until it has been measured",
		bandwidth, &o.Bandwidth).Default(int64(o.Bandwidth)).Accepts(config.AcceptsBytes()).AtLeast(1)
	config.Map(k, prefix+"default-task-durations", "assumed task durations by function name, until the function has run",
		positiveDuration, &o.DefaultTaskDurations)
	k.Bytes(prefix+"default-data-size", "assumed size of a result whose size is unknown", &o.DefaultDataSize)
	k.Duration(prefix+"no-workers-timeout", "time after which a task that no worker can run fails; 0 for never",
		&o.NoWorkersTimeout)

	k.Bool(prefix+"work-stealing", "move tasks that have not started from busy workers to idle ones", &o.WorkStealing)
	k.Duration(prefix+"work-stealing-interval", "time between work stealing rounds", &o.WorkStealingInterval).
		Positive(", or work-stealing: false")
	k.Number(prefix+"worker-saturation", "number of tasks sent to a worker at a time, per thread; inf for no limit",
		&o.WorkerSaturation).Positive(", or inf")
	k.Duration(prefix+"worker-ttl", "time without a heartbeat after which a worker is considered lost; 0 for never",
		&o.WorkerTTL)
	k.Duration(prefix+"unknown-task-duration", "assumed duration of a task whose function has not run yet",
		&o.UnknownTaskDuration)
	k.Bool(prefix+"validate", "validate the scheduler's entire state after every event, for debugging gdask; slow",
		&o.Validate)

	m := &o.MemoryManager
	k.Bool(prefix+"active-memory-manager.start", "start the memory manager with the scheduler", &m.Start)
	k.Duration(prefix+"active-memory-manager.interval", "time between memory manager runs", &m.Interval).
		Positive(", or start: false")
	config.Var(k, prefix+"active-memory-manager.measure", "memory measure that the memory manager uses to choose workers",
		memoryMeasure, &m.Measure).OneOf(memoryMeasures()...)
	config.Var(k, prefix+"active-memory-manager.policies", "memory manager policies, by Dask class name", reducesReplicas,
		&m.ReduceReplicas).Default([]string{reduceReplicas}).Accepts(map[string]any{"type": []string{"array", "null"}})
}

func (s *Settings) programKeys(k *config.Keys) {
	p := &s.Options.Scheduler.Programs
	w := &s.Options.Worker.Programs
	k.Text("programs.senders",
		"which clients may send programs to workers: authenticated (every client that can connect) or nobody",
		&p.Senders).OneOf(scheduler.SendersOfPrograms()...)

	k.Bytes("programs.max-size", "maximum size of an executable, or of a compressed Python package, that the scheduler accepts; "+
		"by default, 1 GiB for an executable and no limit for a package", &p.MaxSize).Default(nil).AtLeast(1)
	k.Text("programs.directory", `private directory where schedulers and workers store client programs; `+
		`"" means gdask/programs in the user's cache directory`, &p.Store.Directory, &w.Directory).Path()

	k.Bytes("programs.store-size",
		"maximum total size of programs.directory; the least recently used programs are removed first; by default, "+
			"programs in use may take 90% of the space that the disk has for them, and others are removed above 50%, "+
			"but neither is less than 4 GiB", &p.Store.Size, &w.Size).Default(nil).AtLeast(1)

	k.Duration("programs.idle-timeout", "how long a worker keeps a program host running after it has no tasks, results, "+
		"actors or plugins", &s.Options.Worker.Tuning.ProgramIdleTimeout).Positive("")
}
